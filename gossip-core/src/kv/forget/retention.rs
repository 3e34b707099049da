//! Decides how long hidden keys are retained.
//!
//! A hidden key is the only evidence that a typed key has expired. Without it, a member that missed the write with the TTL
//! resurrects the older value. Hidden keys therefore wait until every member has caught up, including members that have
//! crashed or left. Because those may never return, the keys wait within a memory limit, and the oldest are evicted first.

use alloc::vec::Vec;
use core::time::Duration;

use crate::kv::KvMut;
use crate::kv::data::remains::Remains;
use crate::peer::Peer;
use crate::time::Instant;

/// A hidden key is retained at least this long, because its copies on other members may expire later. Only a full store
/// evicts it earlier.
pub(super) const MIN_RETENTION: Duration = Duration::from_secs(10);
/// The memory limit for hidden keys, unless a budget lowers it.
const MAX_BYTES: usize = 4 << 20;
/// The interval between reviews while keys are being purged, and while they wait for a member.
const PURGE_INTERVAL: Duration = Duration::from_millis(250);
const WAIT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::kv) struct Retention {
    max_bytes: usize,
    /// The time of the next review, which checks whether all members have caught up.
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

    fn is_exceeded(&self, remains: &Remains) -> bool {
        remains.hidden_bytes() > self.max_bytes
    }

    pub(in crate::kv) fn poll_timeout(&self, remains: &Remains) -> Option<Instant> {
        if !cfg!(feature = "values") {
            return None;
        }
        let (purgeable_at, _) = remains.oldest_hidden()?;
        Some(if self.is_exceeded(remains) { purgeable_at } else { purgeable_at.max(self.review_at) })
    }

    pub(in crate::kv) fn is_due(&self, remains: &Remains, now: Instant) -> bool {
        self.poll_timeout(remains).is_some_and(|at| at <= now)
    }
}

impl<P: Peer> KvMut<'_, P> {
    /// Purges the oldest hidden keys, until the rest fit the memory limit and may still be needed.
    pub(in crate::kv) fn purge_hidden_keys(&mut self) {
        let now = self.cx.now;
        // Evictions can be frequent, so they skip the review, whose cost grows with the cluster.
        let is_review = now >= self.state.retention.review_at;
        let knows_all_members = is_review && self.knows_all_members();
        let Self { state, cx, .. } = self;
        if is_review {
            state.update_stability(cx);
            state.retention.review_at = now + PURGE_INTERVAL;
        }

        let mut dropped = Vec::new();
        while let Some((_, oldest)) = state.store.remains().oldest_hidden().filter(|(at, _)| *at <= now) {
            let all_know = knows_all_members && state.stability.has_heard_everyone_since(oldest.expires);
            let is_needed = !all_know && now.since(oldest.expires) < cx.config.kv.tombstone_ttl;
            if is_needed && !state.retention.is_exceeded(state.store.remains()) {
                if is_review {
                    state.retention.review_at = now + WAIT_INTERVAL;
                }
                break;
            }
            state.drop_key(cx, &oldest.key.clone(), &mut dropped);
        }
        state.doubt_dropped(dropped);
    }

    /// Whether the member table is complete. After a restart, it lacks the members that have not turned up again.
    fn knows_all_members(&self) -> bool {
        !self.state.is_joining && self.membership.absent_members() == 0 && !self.membership.has_former_members()
    }
}
