//! Estimates packet loss from the first ping of each probe. Retries are excluded, because their target may be down.

use core::time::Duration;

/// Statistics on how often the first ping of a probe is not acknowledged in time.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Loss {
    /// The share of first pings that were not acknowledged in time.
    unanswered: Rate,
    /// The share of answered probes whose first ack was for a retry. Unlike `unanswered`, it does not rise if acks are
    /// merely late, as they are on a machine that is short of CPU time.
    #[cfg(feature = "broadcast")]
    dropped: Rate,
    /// Number of unanswered pings since the last answer.
    streak: u16,
    /// Total number of unanswered pings.
    misses: u64,
}

/// A moving average of how often something happens.
#[derive(Clone, Copy, Debug, Default)]
struct Rate {
    /// In units of 1/1024.
    value: u16,
    samples: u16,
}

impl Rate {
    /// Number of samples in the average. Until there are this many, all have equal weight.
    const WINDOW: u16 = 32;

    fn sample(&mut self, has_happened: bool) {
        self.samples = (self.samples + 1).min(Self::WINDOW);
        let contribution = if has_happened { 1024 / self.samples } else { 0 };
        self.value = (self.value - self.value / self.samples + contribution).min(1024);
    }

    /// Whether the rate is at least about one in eight.
    #[cfg(feature = "broadcast")]
    fn is_high(self) -> bool {
        self.value >= 128
    }
}

impl Loss {
    pub(in crate::membership) fn sample(&mut self, answered: bool) {
        self.streak = if answered { 0 } else { self.streak.saturating_add(1) };
        self.misses += u64::from(!answered);
        self.unanswered.sample(!answered);
    }

    /// Records whether the first ack of a probe, however late, was for a retry instead of the first ping.
    #[cfg(feature = "broadcast")]
    pub(in crate::membership) fn sample_first_ack(&mut self, is_for_retry: bool) {
        self.dropped.sample(is_for_retry);
    }

    /// Returns how many consecutive pings must fail before packet loss is an unlikely explanation. At loss rates of up
    /// to 50 %, such a streak has a probability of at most about 1 in 500.
    pub(crate) fn significant_streak(self) -> u32 {
        4 + 24 * u32::from(self.unanswered.value) * u32::from(self.unanswered.value) / (1024 * 1024)
    }

    /// Whether the loss rate is at least about one in eight.
    #[cfg(feature = "broadcast")]
    pub(crate) fn is_high(self) -> bool {
        self.unanswered.is_high()
    }

    /// Like [`Self::is_high`], but counts only the packets that the network has dropped, and not late ones.
    #[cfg(feature = "broadcast")]
    pub(crate) fn drops_packets(self) -> bool {
        self.dropped.is_high()
    }

    #[cfg(feature = "broadcast")]
    pub(crate) fn misses(self) -> u64 {
        self.misses
    }

    /// Whether the loss rate is at most about one in twenty.
    pub(super) fn is_low(self) -> bool {
        u32::from(self.unanswered.value) <= 1024 / u32::from(Rate::WINDOW) * 3 / 2
    }

    /// Whether enough consecutive pings have failed to suggest that several members are down. If the loss rate is low,
    /// a single failed ping is enough.
    #[cfg(feature = "broadcast")]
    pub(crate) fn suggests_failures(self) -> bool {
        u32::from(self.streak) >= if self.is_low() { 1 } else { self.significant_streak() / 2 }
    }

    /// Extends a timeout by up to a factor of three if the loss rate exceeds 50 %, because missing acks are then weaker
    /// evidence.
    pub(super) fn stretch(self, timeout: Duration) -> Duration {
        timeout * (1024 + 4 * u32::from(self.unanswered.value.saturating_sub(512))) / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn higher_loss_requires_more_pings_and_a_longer_timeout() {
        let timeout = Duration::from_secs(2);
        let needs = |answered: usize| {
            let mut loss = Loss::default();
            (0..400).for_each(|ping| loss.sample(ping % 10 < answered));
            (loss.significant_streak(), loss.stretch(timeout).as_millis() / 100)
        };
        assert_eq!(needs(10), (4, 20));
        let (some, much) = (needs(6), needs(2));
        assert!((6..=9).contains(&some.0) && some.1 == 20, "{some:?}");
        assert!((17..=22).contains(&much.0) && (38..=50).contains(&much.1), "{much:?}");
    }

    #[test]
    fn loss_estimate_converges_after_a_few_samples() {
        let mut loss = Loss::default();
        (0..6).for_each(|_| loss.sample(false));
        assert!(loss.significant_streak() > 24, "{loss:?}");
    }
}
