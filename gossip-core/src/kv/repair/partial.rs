//! Anti-entropy for a *partial replica*: a node that has rejected keys because of its storage limits.
//!
//! Such a node never sees all writes, so it needs two additional repairs, both rate-limited. It explicitly requests the
//! reserved keys used by the task queue and the committee. It also runs a periodic key-by-key comparison, to learn of
//! deletions whose tombstones have been garbage-collected.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Dot;
use gossip_reconcile::{KeyRange, Want};

use super::compare::Intent;
use super::sync::Range;
use crate::identity::Identity;
use crate::kv::data::key::Key;
use crate::kv::{KvState, Scope};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::reserved;
use crate::time::Instant;

/// Maximum number of writers whose rejected writes are remembered.
const MAX_WRITERS: usize = 8;
/// If no member has resent a rejected write for this long, the write may have been lost permanently, so the record of
/// its rejection may be cleared.
const MAX_SILENCE: Duration = Duration::from_secs(3600);
/// The minimum interval between requests for the reserved keys used by the task queue and the committee.
const REQUEST_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of members whose reserved keys one request covers.
const MEMBERS_PER_REQUEST: usize = 16;
/// The minimum interval between key-by-key comparisons, which are expensive because they transfer the rejected keys
/// again.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(120);
/// The time added to the interval between comparisons for each missing write.
const INTERVAL_PER_WRITE: Duration = Duration::from_millis(250);
/// The maximum interval between comparisons.
const MAX_COMPARISON_INTERVAL: Duration = Duration::from_secs(6 * 3600);

#[derive(Debug, Default)]
pub(in crate::kv) struct PartialReplica {
    /// For each of up to `MAX_WRITERS` writers, the counter range from its first to its last rejected write.
    pub(in crate::kv) rejected: Vec<Range>,
    /// Whether `rejected` has changed since the last journal record.
    pub(in crate::kv) is_unsaved: bool,
    refused_at: Instant,
    request_at: Instant,
    compare_at: Instant,
}

impl PartialReplica {
    /// Schedules the next key-by-key comparison after the short `REQUEST_INTERVAL`.
    ///
    /// The store may be full of keys that other members have deleted, and one comparison may find only some of them.
    /// The long `COMPARISON_INTERVAL` therefore applies only after a comparison that removed nothing.
    pub(super) fn compare_soon(&mut self, now: Instant) {
        self.compare_at = now + REQUEST_INTERVAL;
    }
}

fn want(key: &Key) -> Want {
    let range = KeyRange { low: key.as_ref().to_vec(), high: Some([key.as_ref(), &[0]].concat()) };
    Want::Range { range, salt: 0, tags: Vec::new(), is_rest: true }
}

impl<P: Peer> KvState<P> {
    /// Whether this node has rejected writes because of its limits, and is still missing them.
    pub(crate) fn has_refused_keys(&self) -> bool {
        self.partial.rejected.iter().any(|range| !self.unseen(*range).is_empty())
    }

    /// Counts the writes that this node has rejected and is still missing. This is a lower bound if it has rejected
    /// writes from more than `MAX_WRITERS` writers.
    pub(crate) fn refused_writes(&self) -> u64 {
        let gaps = self.partial.rejected.iter().flat_map(|range| self.unseen(*range));
        gaps.fold(0, |count, (first, last)| count.saturating_add(last - first).saturating_add(1))
    }

    /// Records that a write was rejected because it exceeds a limit.
    pub(in crate::kv) fn record_rejection(&mut self, now: Instant, Dot { writer, counter }: Dot<Identity>) {
        let partial = &mut self.partial;
        partial.refused_at = now;
        if let Some(range) = partial.rejected.iter_mut().find(|range| range.0 == writer) {
            partial.is_unsaved |= counter > range.2;
            *range = (writer, range.1.min(counter), range.2.max(counter));
            return;
        }
        match partial.rejected.len() {
            0 => partial.compare_soon(now),
            MAX_WRITERS => _ = partial.rejected.remove(0),
            _ => (),
        }
        partial.is_unsaved = true;
        partial.rejected.push((writer, counter, counter));
    }

    /// Clears the recorded rejections once they no longer apply.
    ///
    /// `is_same` is true if no other member is left, or if a member has just sent a fingerprint equal to this node's.
    /// An equal fingerprint does not prove that nothing is missing, because that member may have rejected the same
    /// keys.
    pub(in crate::kv) fn expire_rejections(&mut self, now: Instant, is_same: bool) {
        if !self.has_refused_keys() || is_same && now >= self.partial.refused_at + MAX_SILENCE {
            self.partial.rejected.clear();
        }
    }

    /// Starts any partial-replica repairs that are due, using the sender of a context page as the source. `lacking` is
    /// the number of writes in the page that this node is missing.
    pub(super) fn repair_partial_view(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, lacking: u64) {
        if lacking == 0 || !self.has_refused_keys() {
            return;
        }
        if cx.now >= self.partial.request_at {
            self.partial.request_at = cx.now + REQUEST_INTERVAL;
            let mut wants = alloc::vec![want(&Key::new(Scope::Shared, reserved::key::COMMITTEE))];
            for index in cx.table.pick(cx.rng, MEMBERS_PER_REQUEST, |_| true).iter() {
                wants.push(want(&Key::new(Scope::Own(cx.table.row(*index).member.id), reserved::key::WORK)));
            }
            self.send(cx, from.addr.clone(), Intent::Wants(wants));
        }

        let interval = COMPARISON_INTERVAL + INTERVAL_PER_WRITE * u32::try_from(lacking).unwrap_or(u32::MAX);
        if cx.now >= self.partial.compare_at {
            self.partial.compare_at = cx.now + interval.min(MAX_COMPARISON_INTERVAL);
            self.compare(cx, from);
        }
    }
}
