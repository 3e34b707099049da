//! Decides when a node that has reached `max_bytes_per_second` offers its keys to joining members.
//!
//! A joiner copies the keys from a member whose fingerprint it receives, and tries another member if none arrives. A
//! throttled member is a slow source, and may have a backlog that other members do not have either. It therefore
//! withholds its fingerprint at first, and sends it once the joiner has had time to find a better source.

use core::time::Duration;

use crate::time::Instant;

/// A join is considered to be over once no joiner has been heard for this long.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(in crate::kv) struct Joiners {
    withhold_until: Instant,
    active_until: Instant,
    /// The generation of the joiner that started last. Only a later one restarts the wait, so two cannot prolong it forever.
    latest: u64,
}

impl Joiners {
    /// Records a probe from a joiner, which waits `patience` for each source.
    pub(super) fn record(&mut self, now: Instant, generation: u64, patience: Duration) {
        if now >= self.active_until || generation > self.latest {
            self.latest = generation;
            self.withhold_until = now + patience.saturating_mul(2);
        }
        self.active_until = now + JOIN_TIMEOUT;
    }

    pub(super) fn may_offer(&self, now: Instant) -> bool {
        now >= self.withhold_until
    }

    /// Whether the member with this generation is the latest joiner, and still has time to find a better source.
    pub(super) fn is_searching(&self, now: Instant, generation: u64) -> bool {
        generation == self.latest && !self.may_offer(now)
    }
}
