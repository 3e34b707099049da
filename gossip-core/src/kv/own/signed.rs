//! Authenticates the keys in a member's own namespace, so that only their owner can write them.
//!
//! Each value is signed together with its key and version. A signature does not prevent other members from hiding or
//! deleting a key, so the owner writes the key again if that happens.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;
use gossip_crdt::{Dot, Value as _};

use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::version::generation_of;
use crate::kv::{Blob, KvState, Scope, WriteOptions, own};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::seal::KeyPair;
use crate::time::Instant;
use crate::wire::ClusterKey;

/// Maximum number of signatures verified per second. Further keys are rejected, and anti-entropy resends them.
const MAX_CHECKS: u32 = 4000;
/// Maximum number of keys rewritten per minute, for example because other members deleted them.
const MAX_REPAIRS: u32 = 1000;
/// The delay before each scan for other members' unsigned keys. It allows time for the owners of such keys to return
/// and sign them.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);

/// The state for signing and verifying member-owned keys. While the cluster accepts members without a key pair, `key`
/// is `None` and nothing is signed or verified.
#[derive(Debug, Default)]
pub(in crate::kv) struct OwnKeys {
    key: Option<KeyPair>,
    /// The first generation whose writes count as made by the current process. This is 0 until the node receives its
    /// key pair. It is then set to the node's current generation, and set again whenever the node restores a snapshot.
    born: u64,
    /// The current second, and the number of signatures verified in it.
    checks: (u64, u32),
    /// The keys that this node owns and that other members have changed, with the values to restore.
    lost: VecDeque<(Key, Item)>,
    /// The keys that this node owns and may need to sign again, because they may be unsigned or written before a
    /// restart. The list holds no values: `next_inherited` looks up each value when it checks the key.
    inherited: Vec<Key>,
    /// Whether `inherited`, the list of keys that may need to be signed again, must be rebuilt.
    relist: bool,
    /// When to scan for other members' unsigned keys, or `None` if none remain. No timer is set for the scan, because
    /// it can wait until the node's next timeout.
    review_at: Option<Instant>,
    /// When the next key is due to be rewritten.
    due: Instant,
    /// The number of rewrites still allowed before the rate limit resets.
    left: u32,
    /// When the rate limit on rewrites resets.
    next: Instant,
}

impl OwnKeys {
    /// Whether the values of member-owned keys must be signed.
    pub(in crate::kv) fn are_signed(&self) -> bool {
        self.key.is_some()
    }

    /// Signs a value if its key is member-owned and signing is enabled.
    pub(in crate::kv) fn sign(&self, hashes: &ClusterKey, name: &Key, dot: &Dot<Identity>, value: Blob) -> Blob {
        match &self.key {
            Some(key) if matches!(name.scope(), Scope::Own(_)) => {
                own::join(&value, &key.sign_for(PROTOCOL, &message(hashes, name, dot, &value)))
            }
            _ => value,
        }
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        (self.relist || !self.lost.is_empty() || !self.inherited.is_empty()).then_some(self.due)
    }

    /// Whether all of an item's latest writes were made by the current process, rather than before a restart.
    fn is_mine(&self, item: &Item) -> bool {
        item.heads().iter().all(|dot| generation_of(dot.writer.generation) >= self.born)
    }

    /// If this node has deleted one of its signed keys, extends the deletion to the writes that it made before a
    /// restart. `known` is the local state of the key, and `other` is the incoming state.
    ///
    /// The previous process may have rewritten the key automatically and stopped before that write reached the disk.
    /// The deletion would not cover such a write, which could then resurrect the key.
    pub(in crate::kv) fn keep_deleted(&self, me: NodeId, key: &Key, known: &mut Item, other: &Item) {
        if self.are_signed() && key.scope() == Scope::Own(me) && known.is_deletion() {
            let last = known.heads().last().map_or(0, |head| head.writer.generation);
            other.dots().iter().filter(|dot| dot.writer.generation < last).for_each(|dot| known.outlived(dot));
        }
    }

    /// Schedules a rewrite if another member has changed a key that this node owns. Does nothing if the node has no key
    /// pair or the key was last written before a restart, because the node then cannot tell who made the change.
    pub(in crate::kv) fn schedule_rewrite_if_changed(
        &mut self,
        (now, me): (Instant, NodeId),
        key: &Key,
        before: &Item,
        after: &Item,
    ) {
        if self.are_signed()
            && key.scope() == Scope::Own(me)
            && before.is_visible()
            && self.is_mine(before)
            && before.heads() != after.heads()
        {
            if self.lost.is_empty() {
                self.due = self.due.max(now);
            }
            self.lost.push_back((key.clone(), before.clone()));
        }
    }
}

const PROTOCOL: &str = "own key";
const MINUTE: Duration = Duration::from_secs(60);

/// Returns the bytes that the owner signs. They depend on the cluster label, so a signature is not valid in another
/// cluster that uses the same key pairs.
fn message(hashes: &ClusterKey, name: &Key, dot: &Dot<Identity>, value: &[u8]) -> Vec<u8> {
    let numbers = [hashes.body(b"sealed"), dot.writer.generation, dot.counter, name.name().len() as u64];
    [numbers.map(u64::to_be_bytes).as_flattened(), name.name(), value].concat()
}

/// Whether an item contains only plain values, each with a signature.
fn has_signatures(item: &Item) -> bool {
    let register = item.content().as_register();
    register.is_some_and(|register| register.values().all(|(_, _, value)| own::split(value).1.is_some()))
}

impl<P: Peer> KvState<P> {
    /// Sets the key pair that signs this node's own keys, or `None` if the cluster accepts members without one.
    ///
    /// With a key pair, the node accepts keys that other members own only if their values are signed. It also rewrites
    /// any of its own keys that are unsigned or from an earlier run.
    pub(crate) fn set_own_key_pair(&mut self, cx: &Cx<'_, P>, key: Option<KeyPair>) {
        let begins = key.is_some() && !self.own.are_signed();
        if self.own.born == 0 {
            self.own.born = cx.me.generation;
        }
        self.own.key = key;
        if begins {
            self.relist_own_keys(cx);
        }
    }

    /// Runs `restore` with signature checks disabled. The restored writes and deletions come from this node's own
    /// storage, so the node must not undo them as it would undo another member's changes to its keys.
    pub(in crate::kv) fn without_verification(
        &mut self,
        cx: &mut Cx<'_, P>,
        restore: impl FnOnce(&mut Self, &mut Cx<'_, P>),
    ) {
        let key = self.own.key.take();
        restore(self, cx);
        self.own.key = key;
        if self.own.born > 0 {
            self.own.born = cx.me.generation;
        }
        if self.own.are_signed() {
            self.relist_own_keys(cx);
        }
    }

    fn relist_own_keys(&mut self, cx: &Cx<'_, P>) {
        self.own.relist = self.store.range(&Key::range(Scope::Own(cx.me.id), b"")).next().is_some();
        self.own.due = cx.now;
        self.own.review_at = Some(cx.now + REVIEW_INTERVAL);
    }

    /// If a scan is due, returns other members' stored keys that [`Self::verify_owner`] would reject as unsigned.
    pub(crate) fn poll_unsigned_keys(&mut self, now: Instant, me: NodeId) -> Vec<(NodeId, Vec<u8>)> {
        let mut unsigned = Vec::new();
        if !self.own.are_signed() || self.own.review_at.is_none_or(|at| now < at) {
            return unsigned;
        }

        let mut owned = Key::range(Scope::Own(NodeId::from_bytes([0; 16])), b"");
        owned.high = None;
        for (key, _) in self.store.range(&owned) {
            let Some(owner) = key.owner().filter(|owner| *owner != me) else { continue };
            if self.store.open(key).is_some_and(|item| item.is_visible() && !has_signatures(&item)) {
                unsigned.push((owner, key.name().to_vec()));
            }
        }
        self.own.review_at = (!unsigned.is_empty()).then_some(now + REVIEW_INTERVAL);
        unsigned
    }

    /// Returns the next key that this node owns and must rewrite, because another member deleted it, or because it was
    /// written before signing was enabled or before a restart.
    pub(crate) fn next_key_to_rewrite(&mut self, now: Instant, me: NodeId) -> Option<(Vec<u8>, Vec<u8>, WriteOptions)> {
        if core::mem::take(&mut self.own.relist) {
            self.own.inherited =
                self.store.range(&Key::range(Scope::Own(me), b"")).map(|(key, _)| key.clone()).collect();
        }
        loop {
            if now >= self.own.next {
                (self.own.left, self.own.next) = (MAX_REPAIRS, now + MINUTE);
            }
            let Some(left) = self.own.left.checked_sub(1) else {
                self.own.due = self.own.next;
                return None;
            };
            let (key, item) = self.next_lost().or_else(|| self.next_inherited())?;
            let options = WriteOptions { expires: item.expires.map(|at| at.since(now)), expect: None };
            if let Some((_, _, value)) = item.content().siblings().and_then(|register| register.values().last()) {
                self.own.left = left;
                return Some((key.name().to_vec(), own::split(value).0.to_vec(), options));
            }
        }
    }

    fn next_lost(&mut self) -> Option<(Key, Item)> {
        // Skip keys that this node has set again in the meantime.
        let last = |item: &Item| item.heads().iter().map(|head| (head.writer.generation, head.counter)).max();
        core::iter::from_fn(|| self.own.lost.pop_front()).find(|(key, item)| {
            !self.store.open(key).is_some_and(|present| present.is_visible() && last(&present) > last(item))
        })
    }

    fn next_inherited(&mut self) -> Option<(Key, Item)> {
        while let Some(key) = self.own.inherited.pop() {
            let Some(item) = self.store.open(&key).filter(Item::is_visible) else { continue };
            let mut values = item.content().siblings().into_iter().flat_map(|register| register.values());
            let is_signed = values.all(|(_, _, value)| own::split(value).1.is_some());
            drop(values);
            if !(is_signed && self.own.is_mine(&item)) {
                return Some((key, item));
            }
        }
        None
    }

    /// Returns whether the new writes in an item are signed by the key's owner, or need no signature. Also returns
    /// false if the rate limit prevents verification, in which case anti-entropy resends the writes later.
    pub(in crate::kv) fn verify_owner(&mut self, cx: &mut Cx<'_, P>, key: &Key, item: &Item) -> bool {
        let Scope::Own(owner) = key.scope() else { return true };
        if !self.own.are_signed() || item.content().is_empty() {
            return true;
        }
        let Some(register) = item.content().as_register() else { return false };
        let new = register.values().filter(|(dot, ..)| !self.is_resolved(dot)).collect::<Vec<_>>();
        for (dot, _, value) in new {
            let second = cx.now.as_micros() / 1_000_000;
            if self.own.checks.0 != second {
                self.own.checks = (second, 0);
            }
            if self.own.checks.1 == MAX_CHECKS {
                cx.stats.signatures_unchecked += 1;
                return false;
            }
            self.own.checks.1 += 1;
            cx.stats.signatures_checked += 1;
            let (value, signature) = own::split(value);
            let message = message(cx.hashes, key, dot, value);
            if !signature.is_some_and(|signature| KeyPair::has_signed(owner, PROTOCOL, &message, signature)) {
                cx.stats.signatures_wrong += 1;
                return false;
            }
        }
        true
    }
}
