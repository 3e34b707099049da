//! Decides how long expired counters, sets and other typed keys are retained.
//!
//! An expired entry is the only evidence that such a key has expired. Without it, a member that missed the write with
//! the TTL would resurrect the older value. Expired entries are therefore retained until every member has caught up,
//! including members that have crashed or left. Because such members may never return, the entries are subject to a
//! memory limit, and the oldest are evicted first.

use alloc::vec::Vec;
use core::time::Duration;

use crate::kv::KvMut;
use crate::kv::data::dead_entries::DeadEntries;
use crate::peer::Peer;
use crate::time::Instant;

/// An expired entry is retained for at least this long, because its copies on other members may expire later. It is
/// only evicted sooner if the store is full.
pub(super) const MIN_RETENTION: Duration = Duration::from_secs(10);
/// The memory limit for expired entries, unless a memory budget lowers it.
const MAX_BYTES: usize = 4 << 20;
/// How often to check whether all members have caught up while expired entries are being purged.
const PURGE_INTERVAL: Duration = Duration::from_millis(250);
/// How often to check whether all members have caught up while the purge is waiting for a member.
const WAIT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::kv) struct Retention {
    max_bytes: usize,
    /// The time of the next check that all members have caught up, which allows expired entries to be purged.
    review_at: Instant,
}

impl Retention {
    pub(in crate::kv) fn new(now: Instant) -> Self {
        Self { max_bytes: MAX_BYTES, review_at: now }
    }

    pub(in crate::kv) fn max_bytes(&self) -> usize {
        self.max_bytes
    }

    pub(super) fn limit_to(&mut self, bytes: usize) {
        self.max_bytes = bytes.min(MAX_BYTES);
    }

    fn is_exceeded(&self, dead_entries: &DeadEntries) -> bool {
        dead_entries.expired_bytes() > self.max_bytes
    }

    pub(in crate::kv) fn poll_timeout(&self, dead_entries: &DeadEntries) -> Option<Instant> {
        if !cfg!(feature = "values") {
            return None;
        }
        let (purgeable_at, _) = dead_entries.oldest_expired()?;
        Some(if self.is_exceeded(dead_entries) { purgeable_at } else { purgeable_at.max(self.review_at) })
    }

    pub(in crate::kv) fn is_due(&self, dead_entries: &DeadEntries, now: Instant) -> bool {
        self.poll_timeout(dead_entries).is_some_and(|at| at <= now)
    }
}

impl<P: Peer> KvMut<'_, P> {
    /// Purges expired entries, oldest first, that are no longer needed or that exceed the memory limit.
    pub(in crate::kv) fn purge_expired_entries(&mut self) {
        let now = self.cx.now;
        // Evictions can be frequent, so check whether all members have caught up only once `review_at` has passed. The
        // cost of that check grows with the cluster size.
        let is_review = now >= self.state.retention.review_at;
        let knows_all_members = is_review && self.knows_all_members();
        let Self { state, cx, .. } = self;
        if is_review {
            state.update_stability(cx);
            state.retention.review_at = now + PURGE_INTERVAL;
        }

        let mut dropped = Vec::new();
        while let Some((_, oldest)) = state.store.dead_entries().oldest_expired().filter(|(at, _)| *at <= now) {
            let all_know = knows_all_members && state.stability.have_all_synced_including_absent(oldest.expires);
            let is_needed = !all_know && now.since(oldest.expires) < cx.config.kv.tombstone_ttl;
            if is_needed && !state.retention.is_exceeded(state.store.dead_entries()) {
                if is_review {
                    state.retention.review_at = now + WAIT_INTERVAL;
                }
                break;
            }
            state.drop_key(cx, &oldest.key.clone(), &mut dropped);
        }
        state.doubt_dropped(dropped);
    }

    /// Whether this node knows all members of the cluster. After a restart, this is false until the node has
    /// rediscovered them.
    fn knows_all_members(&self) -> bool {
        !self.state.is_joining && self.membership.absent_members() == 0 && !self.membership.has_former_members()
    }
}
