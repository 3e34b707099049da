//! Checks the local result of a write against the state of its key just before the call.

use gossip_core::kv::crdt::Value as _;
use gossip_core::kv::{Completeness, Expect, KvError, Scope, Version, WriteOptions};

use super::Scene;
use super::reading::{Change, Reading};

/// The change of one key that a call requests.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Write {
    pub(in crate::cluster) scope: Scope,
    pub(in crate::cluster) key: Vec<u8>,
    pub(in crate::cluster) change: Change,
    pub(in crate::cluster) options: WriteOptions,
}

/// A write, with the state of its key on the writer just before the call.
pub(in crate::cluster) struct Attempt {
    pub(super) write: Write,
    pub(super) reading: Reading,
    /// The latest write of each writer that the key included, or more.
    seen: Vec<Version>,
    meets_precondition: bool,
    is_complete: bool,
    fingerprint: u64,
}

impl Attempt {
    /// The node must have run the maintenance that is due.
    pub(in crate::cluster) fn new(Scene { now, node, .. }: Scene<'_>, write: Write) -> Self {
        let kv = node.kv();
        let stored = kv.key(write.scope, &write.key);
        let mut seen = kv.versions(write.scope, &write.key);
        let meets_precondition = match write.options.expect {
            None => true,
            Some(Expect::Absent) => stored.is_none(),
            Some(Expect::Version(version)) => stored.is_some() && seen == [version],
        };
        if let Some(stored) = stored {
            stored.with_content(|content| {
                content.dots(&mut |by, counter| seen.push(Version { node: by.id, life: by.generation, counter }));
            });
        }
        Self {
            reading: Reading::read(&kv, write.scope, &write.key),
            write,
            seen,
            meets_precondition,
            is_complete: node.kv_completeness(now) == Completeness::Complete,
            fingerprint: kv.fingerprint(),
        }
    }

    pub(super) fn has_seen(&self, earlier: Version) -> bool {
        // The writes to an own key are sequential, and the owner may have repeated them under new versions.
        self.write.scope != Scope::Shared
            || self.seen.iter().any(|it| (it.node, it.life) == (earlier.node, earlier.life) && *it >= earlier)
    }

    pub(super) fn check_rejection(&self, Scene { at, node, .. }: Scene<'_>, error: KvError, may_be_full: bool) {
        let Self { write, reading, .. } = self;
        let is_justified = match error {
            KvError::Changed { .. } => !self.meets_precondition,
            KvError::NotFound => *reading == Reading::default(),
            KvError::Incomplete => !self.is_complete,
            KvError::NotOwner => write.scope != Scope::Own(node.identity().id),
            KvError::Full { .. } | KvError::TooManyWriters { .. } => may_be_full,
            KvError::Exhausted => false,
            _ => true,
        };
        assert!(is_justified, "m{at} rejects {write:?} with {error:?}");
        let may_evict = matches!(error, KvError::Full { .. } | KvError::OverBudget { .. });
        assert!(may_evict || node.kv().fingerprint() == self.fingerprint, "{error:?} has changed the store of m{at}");
    }

    /// Checks that a write which was skipped would have changed nothing, not even a TTL.
    pub(in crate::cluster) fn check_skip(&self, scene: Scene<'_>) {
        let Write { scope, ref key, options, .. } = self.write;
        let is_renewal = options.expires.is_some_and(|ttl| ttl != WriteOptions::THIS_RUN);
        let is_latest = scene.node.kv().siblings(scope, key).len() == 1 && (self.is_complete || scope != Scope::Shared);
        assert!(is_latest && !is_renewal, "m{} skips {:?}", scene.at, self.write);
        assert_eq!(scene.node.kv().fingerprint(), self.fingerprint, "a skipped write has changed the store");
        self.check_result(scene);
    }

    /// Checks that the writer shows the exact result of the write.
    pub(super) fn check_result(&self, Scene { at, node, .. }: Scene<'_>) {
        let Write { scope, ref key, change, options } = self.write;
        assert!(self.meets_precondition, "m{at} accepts {:?}, whose precondition is false", self.write);
        assert!(scope == Scope::Shared || scope == Scope::Own(node.identity().id), "m{at} writes another's key");
        let may_renew = matches!(options.expect, Some(Expect::Version(_)));
        assert!(self.is_complete || options.expect.is_none() || may_renew, "m{at} tests a key that it may lack");

        let mut expected = self.reading.clone();
        expected.apply(change);
        assert_eq!(Reading::read(&node.kv(), scope, key), expected, "m{at} after {:?}", self.write);
        if let Some(stored) = node.kv().key(scope, key) {
            let ttl = if stored.ends_with_run() { Some(WriteOptions::THIS_RUN) } else { stored.expires_in() };
            assert_eq!(ttl, options.expires, "the TTL on m{at} after {:?}", self.write);
        }
    }
}
