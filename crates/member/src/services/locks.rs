//! The time that the holder of a lock gets to stop.

use std::time::Duration;

use gossip_core::{Instant, Peer};

use super::Services;

/// The holder of a lock is told to stop when this much of its lease is left.
pub const TIME_TO_STOP: Duration = Duration::from_secs(3);

impl<P: Peer> Services<P> {
    /// The time for which the holders of locks at this member may go on working. It grows with each renewal of the
    /// lease. After it they have [`TIME_TO_STOP`], and then another member may get their locks.
    pub fn time_to_work(&self, now: Instant) -> Duration {
        self.committee.valid_until().map_or(Duration::ZERO, |end| end.since(now).saturating_sub(TIME_TO_STOP))
    }
}
