//! Computes how long the holder of a distributed lock may keep working.
//!
//! All locks of a member share one *lease*, which it renews with the committee. Once the lease expires, another member
//! may acquire those locks, so holders are told to stop slightly earlier.

use std::time::Duration;

use gossip_core::{Instant, Peer};

use super::Services;

/// The holder of a lock is told to stop when this much of its lease is left.
pub const TIME_TO_STOP: Duration = Duration::from_secs(3);

impl<P: Peer> Services<P> {
    /// Returns how long lock holders on this member may keep working, or zero without a lease.
    ///
    /// Each lease renewal extends this time. When it reaches zero, the holders have [`TIME_TO_STOP`] to stop, after
    /// which another member may acquire their locks.
    pub fn time_to_work(&self, now: Instant) -> Duration {
        let Some(lease_end) = self.committee.valid_until() else { return Duration::ZERO };
        lease_end.since(now).saturating_sub(TIME_TO_STOP)
    }
}
