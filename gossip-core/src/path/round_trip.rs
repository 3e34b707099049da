//! Round trips, measured and smoothed as in RFC 6298 section 2. Every timer that waits for an answer is based on them.

use core::time::Duration;

/// Microseconds per unit. An estimate takes six bytes and reaches from 2 µs to 33 s.
const UNIT: u128 = 2;
const MAX_UNITS: u32 = (1 << 24) - 1;
/// The RFC's clock granularity G. Timers and schedulers may be late by this much, however short the path is.
const GRANULARITY: Duration = Duration::from_millis(10);

/// A smoothed round trip and its mean deviation. Both are 0 until the first sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoundTrip {
    smoothed: Units,
    variation: Units,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Units([u8; 3]);

impl Units {
    fn new(units: u32) -> Self {
        let [low, middle, high, _] = units.min(MAX_UNITS).to_le_bytes();
        Self([low, middle, high])
    }

    fn of(duration: Duration) -> Self {
        Self::new(u32::try_from(duration.as_micros() / UNIT).unwrap_or(MAX_UNITS))
    }

    fn get(self) -> u32 {
        let [low, middle, high] = self.0;
        u32::from_le_bytes([low, middle, high, 0])
    }

    fn duration(self) -> Duration {
        Duration::from_micros(u64::from(self.get()) * UNIT as u64)
    }

    /// Moves towards `new` by one part in `parts`. Steps are rounded up, so that a steady value is reached exactly.
    fn approach(self, new: u32, parts: u32) -> Self {
        let old = self.get();
        let step = old.abs_diff(new).div_ceil(parts);
        Self::new(if new > old { old + step } else { old - step })
    }
}

impl RoundTrip {
    /// The estimate after the first sample.
    pub(crate) fn new(rtt: Duration) -> Self {
        let rtt = Units::of(rtt).get().max(1);
        Self { smoothed: Units::new(rtt), variation: Units::new(rtt.div_ceil(2)) }
    }

    /// This estimate, with the variation of `typical` if its own is not known. That is closer than the RFC's guess
    /// after one sample, which gives a timeout of three round trips.
    pub(crate) fn like(self, typical: Self) -> Self {
        let guess = typical.variation.get().max(self.smoothed.get().div_ceil(16));
        if self.variation.get() > 0 { self } else { Self { variation: Units::new(guess), ..self } }
    }

    /// An estimate with this round trip and an unknown variation.
    pub(crate) fn of_length(rtt: Duration) -> Self {
        Self { smoothed: Units::new(Units::of(rtt).get().max(1)), variation: Units::default() }
    }

    /// Adds a sample. The caller must know which packet was answered (Karn's algorithm). A sample above the timeout
    /// counts as the timeout: one outlier must not hide failures for minutes, and a path that really became slower is
    /// followed within a few samples.
    pub(crate) fn sample(&mut self, rtt: Duration) {
        if !self.is_measured() {
            *self = Self::new(rtt);
            return;
        }
        let rtt = Units::of(rtt.min(self.timeout())).get().max(1);
        self.variation = self.variation.approach(self.smoothed.get().abs_diff(rtt).max(1), 4);
        self.smoothed = self.smoothed.approach(rtt, 8);
    }

    /// Adds the round trip of a packet that seemed lost and was answered after all. The timeout grows until it covers it,
    /// but at most doubles at a time.
    #[cfg_attr(not(feature = "broadcast"), allow(dead_code, reason = "broadcast alone sees answers to both copies"))]
    pub(crate) fn sample_late(&mut self, rtt: Duration) {
        let late = Units::of(rtt.min(self.timeout() * 2)).get();
        self.sample(rtt);
        let needed = late.saturating_sub(self.smoothed.get()).div_ceil(4);
        self.variation = Units::new(self.variation.get().max(needed));
    }

    /// The time within which most answers come. Where many packets are lost, silence after it more likely means loss.
    #[cfg(feature = "broadcast")]
    pub(crate) fn short_timeout(&self) -> Duration {
        self.smoothed.duration() + self.variation.duration().max(GRANULARITY)
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.smoothed.get() > 0
    }

    /// The smoothed round trip; `None` before the first sample.
    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.is_measured().then(|| self.smoothed.duration())
    }

    /// How long to wait for an answer: the RFC's retransmission timeout without its minimum of one second.
    pub(crate) fn timeout(&self) -> Duration {
        self.smoothed.duration() + (self.variation.duration() * 4).max(GRANULARITY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(samples: impl Iterator<Item = u64>) -> RoundTrip {
        let mut path = RoundTrip::default();
        samples.for_each(|micros| path.sample(Duration::from_micros(micros)));
        path
    }

    #[test]
    fn a_steady_round_trip_is_reached_exactly_from_both_sides() {
        assert_eq!(RoundTrip::default().smoothed(), None);
        for micros in [50, 300, 32_000, 5_000_000, 30_000_000] {
            for first in [2, 33_000_000] {
                let path = measured([first].into_iter().chain([micros; 200]));
                assert_eq!(path.smoothed(), Some(Duration::from_micros(micros)), "from {first} µs");
                assert_eq!(path.timeout(), Duration::from_micros(micros) + GRANULARITY);
            }
        }
    }

    #[test]
    fn the_timeout_covers_a_path_that_varies() {
        let path = measured((0..200).map(|n| 20_000 + n * 7919 % 100 * 1000));
        assert!((120..300).contains(&path.timeout().as_millis()), "{path:?}");
    }

    #[test]
    fn the_first_sample_gives_three_times_itself() {
        assert_eq!(measured([100_000].into_iter()).timeout(), Duration::from_millis(300));
    }

    #[test]
    fn an_answer_that_seemed_lost_is_covered_at_once() {
        let mut path = measured(core::iter::repeat_n(1000, 100));
        assert_eq!(path.timeout(), Duration::from_millis(11));
        path.sample_late(Duration::from_millis(20));
        assert!((20..30).contains(&path.timeout().as_millis()), "{path:?}");
        path.sample_late(Duration::from_secs(60));
        assert!(path.timeout() < Duration::from_millis(80), "{path:?}");
    }

    #[test]
    fn an_outlier_counts_for_little_and_a_path_that_became_slower_is_followed() {
        let steady = || core::iter::repeat_n(50_000, 100);
        assert!(measured(steady().chain([10_000_000])).timeout() < Duration::from_millis(100));
        assert!(measured(steady().chain([10_000_000; 20])).timeout() > Duration::from_secs(10));
    }

    #[test]
    fn the_longest_round_trip_is_kept_at_the_limit() {
        let path = measured([u64::MAX; 3].into_iter());
        assert!(path.smoothed() > Some(Duration::from_secs(33)) && path.timeout() < Duration::from_secs(170));
    }
}
