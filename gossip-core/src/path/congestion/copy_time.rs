//! Estimates the uplink's transmission time for one copy of a broadcast message.
//!
//! When copies are sent back to back, the later ones queue behind the earlier ones and are acked later. The send order
//! alternates between messages, so that latency and jitter, which are independent of the order, are not mistaken for a
//! slow uplink.

use core::time::Duration;

use crate::time::Instant;

/// Number of samples that an estimate averages over, which is enough to cancel out tens of milliseconds of jitter.
const AVERAGED_SAMPLES: i64 = 256;
/// Period over which messages are counted.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);

/// Estimates the transmission time per copy and the message rate.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CopyTime {
    /// Decaying sum of each copy's ack delay (in microseconds) times its position in the send order. Positions are
    /// centred on zero, and doubled so that they stay integers.
    late: i64,
    /// Decaying sum of the squared positions. Dividing `late` by this sum gives the least-squares slope of delay
    /// against position, which is half the time per copy because positions are doubled.
    position_squares: i64,
    /// Start of the current `COUNT_INTERVAL`.
    since: Instant,
    /// Number of messages forwarded in the current interval.
    count: u32,
    /// Number of messages forwarded in the previous interval.
    before: u32,
}

impl CopyTime {
    /// Records an ack that arrived `late` microseconds later than usual. The message was sent to `copies` neighbours,
    /// and `position` is the acked copy's index in the send order.
    pub(crate) fn sample(&mut self, position: usize, copies: usize, late: i64) {
        let from_middle = 2 * position as i64 + 1 - copies as i64;
        // Clamp outliers, so that one message delayed for another reason cannot dominate the estimate.
        let late = late.clamp(-1_000_000, 1_000_000);
        self.late += late * from_middle - self.late / AVERAGED_SAMPLES;
        self.position_squares += from_middle * from_middle - self.position_squares / AVERAGED_SAMPLES;
    }

    /// Returns the estimated transmission time of one copy.
    pub(crate) fn per_copy(&self) -> Duration {
        // Put a floor on the divisor, so that the estimate stays low until there are enough samples.
        let position_squares = self.position_squares.max(AVERAGED_SAMPLES);
        Duration::from_micros((2 * self.late / position_squares).max(0).unsigned_abs())
    }

    /// Counts a forwarded message.
    pub(crate) fn count(&mut self, now: Instant) {
        if now >= self.since + COUNT_INTERVAL {
            self.before = if now < self.since + COUNT_INTERVAL * 2 { self.count } else { 0 };
            (self.since, self.count) = (now, 0);
        }
        self.count += 1;
    }

    /// Whether the uplink would be busy more than half of the time if this node sent each message `copies` times.
    pub(crate) fn is_saturated(&self, copies: usize) -> bool {
        let messages = self.count.max(self.before);
        self.per_copy() * messages * copies as u32 > COUNT_INTERVAL / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Rng;

    /// Simulates ten messages a second to eight neighbours, where a copy takes `copy` microseconds, and adds jitter.
    fn learn(copy: i64, jitter: usize) -> CopyTime {
        let (mut uplink, mut rng) = (CopyTime::default(), Rng::new([3; 32]));
        for message in 0..200_u64 {
            uplink.count(Instant::from_micros(1_000_000 + message * 100_000));
            for position in 0..8 {
                // `late` is relative to the smoothed RTT, which includes the average queueing delay. The simulated
                // delays are therefore centred on the middle of the send order (position 3.5).
                let late = (2 * position as i64 - 7) * copy / 2 + rng.below(jitter + 1) as i64 - jitter as i64 / 2;
                uplink.sample(position, 8, late);
            }
        }
        uplink
    }

    #[test]
    fn copy_time_is_estimated_from_the_send_order() {
        let uplink = learn(9_000, 0);
        assert!((8_500..9_500).contains(&uplink.per_copy().as_micros()), "{uplink:?}");
        assert!(uplink.is_saturated(8) && !uplink.is_saturated(4));
    }

    #[test]
    fn jitter_does_not_look_like_a_slow_uplink() {
        let uplink = learn(0, 100_000);
        assert!(uplink.per_copy() < Duration::from_millis(4), "{uplink:?}");
        assert!(!uplink.is_saturated(12));
    }
}
