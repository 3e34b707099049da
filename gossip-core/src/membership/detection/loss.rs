//! Loss of first pings, as a measure of the network.

use core::time::Duration;

/// Statistics of first pings that were not answered in time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    /// Smoothed share of unanswered pings, in 1024ths.
    missing: u16,
    samples: u16,
    /// Number of unanswered pings since the last answer.
    in_row: u16,
    /// Total number of unanswered pings.
    misses: u64,
}

impl Loss {
    /// Number of pings that the smoothed share covers, or all if there were fewer.
    const MEMORY: u16 = 32;

    pub(in crate::membership) fn sample(&mut self, answered: bool) {
        self.in_row = if answered { 0 } else { self.in_row.saturating_add(1) };
        self.misses += u64::from(!answered);
        self.samples = (self.samples + 1).min(Self::MEMORY);
        let missing = if answered { 0 } else { 1024 / self.samples };
        self.missing = (self.missing - self.missing / self.samples + missing).min(1024);
    }

    /// Number of unanswered pings in a row that is hardly chance: about one case in 500 at any loss up to a half.
    pub(crate) fn unlikely(self) -> u32 {
        4 + 24 * u32::from(self.missing) * u32::from(self.missing) / (1024 * 1024)
    }

    /// Whether about one ping in eight or more stays unanswered.
    #[cfg(feature = "broadcast")]
    pub(crate) fn is_high(self) -> bool {
        self.missing >= 128
    }

    #[cfg(feature = "broadcast")]
    pub(crate) fn misses(self) -> u64 {
        self.misses
    }

    /// Whether at most about one ping in twenty stays unanswered.
    pub(super) fn is_low(self) -> bool {
        u32::from(self.missing) <= 1024 / u32::from(Self::MEMORY) * 3 / 2
    }

    /// Whether so many pings in a row stayed unanswered that several members may be gone. If hardly any was missed
    /// before, one is enough.
    #[cfg(feature = "broadcast")]
    pub(crate) fn is_sign(self) -> bool {
        u32::from(self.in_row) >= if self.is_low() { 1 } else { self.unlikely() / 2 }
    }

    /// Extends the patience, up to three times, if more than half of the pings are lost: silence means less then.
    pub(super) fn stretch(self, patience: Duration) -> Duration {
        patience * (1024 + 4 * u32::from(self.missing.saturating_sub(512))) / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_silence_is_needed_where_more_pings_are_lost() {
        let patience = Duration::from_secs(2);
        let needs = |answered: usize| {
            let mut loss = Loss::default();
            (0..400).for_each(|ping| loss.sample(ping % 10 < answered));
            (loss.unlikely(), loss.stretch(patience).as_millis() / 100)
        };
        assert_eq!(needs(10), (4, 20));
        let (some, much) = (needs(6), needs(2));
        assert!((6..=9).contains(&some.0) && some.1 == 20, "{some:?}");
        assert!((17..=22).contains(&much.0) && (38..=50).contains(&much.1), "{much:?}");
    }

    #[test]
    fn a_few_pings_tell_the_loss() {
        let mut loss = Loss::default();
        (0..6).for_each(|_| loss.sample(false));
        assert!(loss.unlikely() > 24, "{loss:?}");
    }
}
