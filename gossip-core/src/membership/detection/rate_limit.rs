//! Rate-limits each member's reports that other members are suspected or down.

use core::time::Duration;

use crate::time::{Instant, Throttle};

/// A token bucket for one member's failure reports. A real mass failure is reported by many members and is therefore
/// unaffected, whereas a single member that fabricates failures is soon ignored.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct ReportLimiter(Throttle);

impl ReportLimiter {
    const BURST: u32 = 32;
    /// Refill interval for reports that a member is down. These are expensive, because they are gossiped to all
    /// members.
    pub(in crate::membership) const VERDICTS: Duration = Duration::from_secs(10);
    /// Refill interval for suspicions, each of which costs only a ping or a response.
    pub(super) const SUSPICIONS: Duration = Duration::from_secs(1);

    pub(in crate::membership) fn take(&mut self, now: Instant, interval: Duration) -> bool {
        let has_capacity = self.0.debt(now) <= interval * (Self::BURST - 1);
        if has_capacity {
            self.0.spend(now, interval);
        }
        has_capacity
    }
}
