//! Counts the *verdicts* (declarations that a member is down) from other members that turn out to be false. While false
//! verdicts are frequent, this node verifies each verdict before forwarding it. This limits the traffic that a
//! malicious member can cause, without affecting any timeout.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct FalseVerdicts {
    count: u8,
    updated_at: Instant,
}

impl FalseVerdicts {
    /// With at least this many recent false failure reports, this node verifies each new report before forwarding it.
    const THRESHOLD: u8 = 3;
    const MAX_COUNTED: u8 = 12;
    /// The count decays by one in each interval of this length.
    const FORGET_AFTER: Duration = Duration::from_secs(20);

    /// Records that a member responded after it had been reported down.
    pub(in crate::membership) fn record(&mut self, now: Instant) {
        *self = Self { count: (self.recent_count(now) + 1).min(Self::MAX_COUNTED), updated_at: now };
    }

    pub(super) fn are_frequent(&self, now: Instant) -> bool {
        self.recent_count(now) >= Self::THRESHOLD
    }

    fn recent_count(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.updated_at).as_secs() / Self::FORGET_AFTER.as_secs();
        self.count.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn three_false_verdicts_count_as_frequent_until_one_decays() {
        let mut verdicts = FalseVerdicts::default();
        (100..102).for_each(|now| verdicts.record(at(now)));
        assert!(!verdicts.are_frequent(at(102)));
        verdicts.record(at(102));
        assert!(verdicts.are_frequent(at(102)) && verdicts.are_frequent(at(121)) && !verdicts.are_frequent(at(122)));
    }
}
