//! Rate limits on the claims of single members.

use core::time::Duration;

use crate::time::{Instant, Throttle};

/// Rate limit on the claims of one member: a burst, then one per interval. Members that fail together are reported by
/// many authors, whereas a member that invents failures is soon ignored.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Allowance(Throttle);

impl Allowance {
    const BURST: u32 = 32;
    /// Interval for verdicts, which are passed on to all members. A suspicion costs only a ping or an answer.
    pub(in crate::membership) const VERDICTS: Duration = Duration::from_secs(10);
    pub(super) const SUSPICIONS: Duration = Duration::from_secs(1);

    pub(in crate::membership) fn take(&mut self, now: Instant, each: Duration) -> bool {
        let has_room = self.0.debt(now) <= each * (Self::BURST - 1);
        if has_room {
            self.0.spend(now, each);
        }
        has_room
    }
}
