//! Computes how long the holder of a distributed lock may go on working.
//!
//! All locks of a member share one time limit, its *lease*. The member renews the lease with the committee (the members
//! that vote). Once the lease ends, another member may get those locks. So a holder is told to stop a little earlier.

use std::time::Duration;

use gossip_core::{Instant, Peer};

use super::Services;

/// The holder of a lock is told to stop when this much of its lease is left.
pub const TIME_TO_STOP: Duration = Duration::from_secs(3);

impl<P: Peer> Services<P> {
    /// The time for which the holders of locks at this member may go on working. It is zero without a lease.
    ///
    /// Each renewal of the lease extends this time. When it reaches zero, the holders have [`TIME_TO_STOP`] to stop.
    /// After that another member may get their locks.
    pub fn time_to_work(&self, now: Instant) -> Duration {
        let Some(lease_end) = self.committee.valid_until() else { return Duration::ZERO };
        lease_end.since(now).saturating_sub(TIME_TO_STOP)
    }
}
