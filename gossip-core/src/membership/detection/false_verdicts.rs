//! Counts the verdicts of other members that prove false. While there are many, a verdict is checked before it is passed
//! on. That limits the traffic that a lying member can cause, and changes no timeout.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct FalseVerdicts {
    count: u8,
    updated_at: Instant,
}

impl FalseVerdicts {
    /// Number of recent false verdicts from which verdicts are verified before they are passed on.
    const THRESHOLD: u8 = 3;
    const MAX_COUNTED: u8 = 12;
    /// Time after which a false verdict is forgotten.
    const FORGET_AFTER: Duration = Duration::from_secs(20);

    /// Counts a false verdict: the accused member answered.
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
    fn three_false_verdicts_are_frequent_for_a_while() {
        let mut verdicts = FalseVerdicts::default();
        (100..102).for_each(|now| verdicts.record(at(now)));
        assert!(!verdicts.are_frequent(at(102)));
        verdicts.record(at(102));
        assert!(verdicts.are_frequent(at(102)) && verdicts.are_frequent(at(121)) && !verdicts.are_frequent(at(122)));
    }
}
