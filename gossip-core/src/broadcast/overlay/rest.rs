//! The overlay and the tree *rest* after a minute without a message or a change of members. Their periodic work is then rare.

use core::time::Duration;

use crate::time::Instant;

/// Interval between the rounds of the tree, and between measurements of other members.
pub(super) const PERIOD: Duration = Duration::from_secs(10);
/// The same during a rest.
pub(super) const RESTING_PERIOD: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Rest {
    /// The fingerprint of the member table.
    members: u32,
    changed_at: Instant,
}

impl Rest {
    pub(super) fn update(&mut self, now: Instant, members: u32, last_message: Option<Instant>) {
        if core::mem::replace(&mut self.members, members) != members {
            self.changed_at = now;
        }
        self.changed_at = self.changed_at.max(last_message.unwrap_or(Instant::ZERO));
    }

    /// When periodic work is due that was last done at this time.
    pub(crate) fn next_after(&self, last: Instant) -> Instant {
        last + if last < self.changed_at + RESTING_PERIOD { PERIOD } else { RESTING_PERIOD }
    }
}
