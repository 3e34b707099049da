//! Rate limits on the claims of single members.

use core::time::Duration;

use crate::time::Instant;

/// Rate limit on the claims of one member: a burst, then one per interval. Members that fail together are reported by
/// many authors, whereas a member that invents failures is soon ignored.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Allowance {
    taken: u8,
    at: Instant,
}

impl Allowance {
    const BURST: u8 = 32;
    /// Interval for verdicts, which are passed on to all members. A suspicion costs only a ping or an answer.
    pub(in crate::membership) const VERDICTS: Duration = Duration::from_secs(10);
    pub(super) const SUSPICIONS: Duration = Duration::from_secs(1);

    pub(in crate::membership) fn take(&mut self, now: Instant, each: Duration) -> bool {
        let earned = now.since(self.at).as_micros() / each.as_micros();
        if earned > 0 {
            self.taken = self.taken.saturating_sub(u8::try_from(earned).unwrap_or(u8::MAX));
            self.at = now;
        }
        let room = self.taken < Self::BURST;
        self.taken += u8::from(room);
        room
    }
}
