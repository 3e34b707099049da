//! Limits how often one member may report that others are suspected or down.

use core::time::Duration;

use crate::time::{Instant, Throttle};

/// A token bucket for one member's reports of failures. Real mass failures are reported by many members, so they
/// pass. A single member that invents failures is soon ignored.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Allowance(Throttle);

impl Allowance {
    const BURST: u32 = 32;
    /// Time per token for reports that a member is down. These are costly, because they are gossiped to all members.
    pub(in crate::membership) const VERDICTS: Duration = Duration::from_secs(10);
    /// Time per token for suspicions, each of which costs only a ping or a response.
    pub(super) const SUSPICIONS: Duration = Duration::from_secs(1);

    pub(in crate::membership) fn take(&mut self, now: Instant, interval: Duration) -> bool {
        let has_room = self.0.debt(now) <= interval * (Self::BURST - 1);
        if has_room {
            self.0.spend(now, interval);
        }
        has_room
    }
}
