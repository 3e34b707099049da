//! Slows down overlay and tree maintenance when the cluster is idle, after a minute without messages or membership
//! changes.

use core::time::Duration;

use crate::time::Instant;

/// Interval between the root's periodic refreshes of the tree (*rounds*), and between RTT probes of other members.
pub(super) const PERIOD: Duration = Duration::from_secs(10);
/// Replaces [`PERIOD`] while the cluster is idle.
pub(super) const IDLE_PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct IdleTimer {
    /// The hash of the member table, used to detect membership changes.
    members: u32,
    changed_at: Instant,
}

impl IdleTimer {
    pub(super) fn update(&mut self, now: Instant, members: u32, last_message: Option<Instant>) {
        if core::mem::replace(&mut self.members, members) != members {
            self.changed_at = now;
        }
        self.changed_at = self.changed_at.max(last_message.unwrap_or(Instant::ZERO));
    }

    /// Returns when a periodic task that last ran at `last` is due again.
    pub(crate) fn next_after(&self, last: Instant) -> Instant {
        last + if last < self.changed_at + IDLE_PERIOD { PERIOD } else { IDLE_PERIOD }
    }
}
