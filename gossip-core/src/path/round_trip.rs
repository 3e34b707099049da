//! Estimates the round-trip time (RTT) of a path as TCP does (RFC 6298 §2): a smoothed RTT, and its mean deviation,
//! here called *variation*. Timers that wait for a response are based on this estimate.
//!
//! A node keeps one estimate for each member, so it is packed into six bytes.

use core::time::Duration;

/// Resolution of a stored time: one *unit* is this many microseconds.
const MICROS_PER_UNIT: u128 = 2;
/// The longest time that 24 bits can store, in units: about 33 s.
const MAX_UNITS: u32 = (1 << 24) - 1;
/// The reciprocal of the RFC's alpha, which is the weight of a new sample in the smoothed RTT.
const SMOOTHED_GAIN_DIVISOR: u32 = 8;
/// The reciprocal of the RFC's beta, which is the weight of a new sample in the variation.
const VARIATION_GAIN_DIVISOR: u32 = 4;
/// The RFC's clock granularity G. Timers and schedulers may be late by this much, however short the path is.
pub(crate) const TIMER_GRANULARITY: Duration = Duration::from_millis(10);

/// A smoothed round trip and its mean deviation. Both are 0 until the first sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RoundTrip {
    smoothed: PackedDuration,
    variation: PackedDuration,
}

/// A duration in 24 bits, little-endian, in units of [`MICROS_PER_UNIT`]. Longer ones saturate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PackedDuration([u8; 3]);

impl PackedDuration {
    fn new(units: u32) -> Self {
        let [low, middle, high, _] = units.min(MAX_UNITS).to_le_bytes();
        Self([low, middle, high])
    }

    fn from_duration(duration: Duration) -> Self {
        Self::new(u32::try_from(duration.as_micros() / MICROS_PER_UNIT).unwrap_or(MAX_UNITS))
    }

    fn units(self) -> u32 {
        let [low, middle, high] = self.0;
        u32::from_le_bytes([low, middle, high, 0])
    }

    fn duration(self) -> Duration {
        Duration::from_micros(u64::from(self.units()) * MICROS_PER_UNIT as u64)
    }

    /// One step of a moving average: moves towards `sample` by the difference divided by `divisor`. The step is
    /// rounded up, so that a steady value is reached exactly.
    fn move_towards(self, sample: u32, divisor: u32) -> Self {
        let old = self.units();
        let step = old.abs_diff(sample).div_ceil(divisor);
        Self::new(if sample > old { old + step } else { old - step })
    }
}

impl RoundTrip {
    /// Creates an estimate from the first measured RTT. The variation starts at half of that RTT.
    pub(crate) fn new(rtt: Duration) -> Self {
        let rtt = PackedDuration::from_duration(rtt).units().max(1);
        Self { smoothed: PackedDuration::new(rtt), variation: PackedDuration::new(rtt.div_ceil(2)) }
    }

    /// Fills in an unknown variation from `typical`, the estimate for a typical path. The new variation is at least a
    /// sixteenth of the RTT. The RFC's initial variation of half the RTT would give a timeout of three round trips,
    /// which is usually too long.
    pub(crate) fn with_default_variation(self, typical: Self) -> Self {
        if self.variation.units() > 0 {
            return self;
        }
        let variation = typical.variation.units().max(self.smoothed.units().div_ceil(16));
        Self { variation: PackedDuration::new(variation), ..self }
    }

    /// Creates an estimate with this round-trip time and an unknown variation.
    pub(crate) fn with_unknown_variation(rtt: Duration) -> Self {
        Self {
            smoothed: PackedDuration::new(PackedDuration::from_duration(rtt).units().max(1)),
            variation: PackedDuration::default(),
        }
    }

    /// Adds a measured RTT. The caller must know which transmission was acked (Karn's algorithm).
    ///
    /// A sample is capped at the current timeout, so that one outlier cannot delay failure detection for minutes. If
    /// the path has really become slower, the estimate still catches up within a few samples.
    pub(crate) fn sample(&mut self, rtt: Duration) {
        if !self.is_measured() {
            *self = Self::new(rtt);
            return;
        }

        let rtt = PackedDuration::from_duration(rtt.min(self.timeout())).units().max(1);
        let deviation = self.smoothed.units().abs_diff(rtt).max(1);
        self.variation = self.variation.move_towards(deviation, VARIATION_GAIN_DIVISOR);
        self.smoothed = self.smoothed.move_towards(rtt, SMOOTHED_GAIN_DIVISOR);
    }

    /// Adds the RTT of a spuriously retransmitted packet, whose ack was merely late. The variation grows so that the
    /// timeout covers this RTT, up to twice the previous timeout.
    #[cfg_attr(not(feature = "broadcast"), allow(dead_code, reason = "broadcast alone sees answers to both copies"))]
    pub(crate) fn sample_late(&mut self, rtt: Duration) {
        let late_rtt = PackedDuration::from_duration(rtt.min(self.timeout() * 2)).units();
        self.sample(rtt);
        let min_variation = late_rtt.saturating_sub(self.smoothed.units()).div_ceil(4);
        self.variation = PackedDuration::new(self.variation.units().max(min_variation));
    }

    /// Like `timeout`, but adds the variation once instead of four times. This suits lossy paths, where a missing ack
    /// is more likely lost than late.
    #[cfg(feature = "broadcast")]
    pub(crate) fn short_timeout(&self) -> Duration {
        self.smoothed.duration() + self.variation.duration().max(TIMER_GRANULARITY)
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.smoothed.units() > 0
    }

    /// The smoothed round trip; `None` before the first sample.
    pub(crate) fn smoothed(&self) -> Option<Duration> {
        self.is_measured().then(|| self.smoothed.duration())
    }

    /// How long to wait for a response: the RFC's retransmission timeout (RTO), without its minimum of one second.
    pub(crate) fn timeout(&self) -> Duration {
        self.smoothed.duration() + (self.variation.duration() * 4).max(TIMER_GRANULARITY)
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
                assert_eq!(path.timeout(), Duration::from_micros(micros) + TIMER_GRANULARITY);
            }
        }
    }

    #[test]
    fn the_timeout_covers_a_path_that_varies() {
        let path = measured((0..200).map(|n| 20_000 + n * 7919 % 100 * 1000));
        assert!((120..300).contains(&path.timeout().as_millis()), "{path:?}");
    }

    #[test]
    fn initial_timeout_is_three_times_the_first_sample() {
        assert_eq!(measured([100_000].into_iter()).timeout(), Duration::from_millis(300));
    }

    #[test]
    fn timeout_covers_a_late_ack_immediately() {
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
