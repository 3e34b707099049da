//! A loss-based congestion window like TCP's (RFC 5681), for a bottleneck anywhere on the path.
//!
//! Loss counts as congestion only if it is accompanied by queueing delay. Random loss, however high, therefore never
//! pushes the limit below the delivery rate.

use core::time::Duration;

use crate::time::Instant;

/// The usual length of a datagram, in bytes.
pub(crate) const PACKET: usize = 1200;
const MIN_LIMIT: usize = 3 * PACKET;
/// Delays below this are never treated as queueing.
const MIN_QUEUE_MICROS: u32 = 8000;
/// A delay counts as queueing if it exceeds a margin of twice the jitter. The margin is capped at this value, or at the
/// jitter itself if that is higher.
///
/// The cap is needed on a low-bandwidth link, where each packet changes the queue by tens of milliseconds, which looks
/// like jitter.
const CERTAIN_QUEUE_MICROS: u32 = 50_000;

/// Distinguishes queueing delay, which changes little between consecutive packets, from jitter. Times are in
/// microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueSensor {
    /// The minimum RTT, or 0 before the first sample.
    shortest: u32,
    smoothed: u32,
    last: u32,
    jitter: u32,
}

impl QueueSensor {
    pub(crate) const NEW: Self = Self { shortest: 0, smoothed: 0, last: 0, jitter: 0 };

    /// Adds an RTT sample from a packet that was not retransmitted.
    pub(crate) fn sample(&mut self, rtt: Duration) {
        let rtt = rtt.as_micros().clamp(1, 1 << 26) as u32;
        if self.shortest == 0 {
            *self = Self { shortest: rtt, smoothed: rtt, last: rtt, jitter: 0 };
        }
        self.shortest = self.shortest.min(rtt);
        self.smoothed = (self.smoothed * 3 + rtt) / 4;
        self.jitter = (self.jitter * 7 + rtt.abs_diff(self.last)) / 8;
        self.last = rtt;
    }

    pub(crate) fn has_queue(&self) -> bool {
        self.smoothed > self.shortest + (2 * self.jitter).clamp(MIN_QUEUE_MICROS, CERTAIN_QUEUE_MICROS.max(self.jitter))
    }
}

/// A congestion window in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    bytes: usize,
    /// Time of the last multiplicative decrease. Losing a packet that was sent before this time does not trigger
    /// another such decrease.
    decreased_at: Option<Instant>,
}

impl Limit {
    /// Unlimited until the first congestion loss.
    #[cfg(feature = "broadcast")]
    pub(crate) const NONE: Self = Self::new(usize::MAX);

    pub(crate) const fn new(bytes: usize) -> Self {
        Self { bytes, decreased_at: None }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Grows the window after `len` bytes were delivered. It gains half a packet per round trip. Without queueing, it
    /// also doubles every round trip until the first decrease, and grows by an eighth after that.
    pub(crate) fn on_arrival(&mut self, len: usize, in_flight: usize, has_queue: bool) {
        if in_flight < self.bytes / 2 {
            return;
        }
        let share = match self.decreased_at {
            _ if has_queue => 0,
            None => len,
            Some(_) => len / 8,
        };
        self.bytes = self.bytes.saturating_add(share + (PACKET / 2 * len).div_ceil(self.bytes));
    }

    /// Shrinks the window after `len` bytes were lost. Losses are ignored unless `has_queue` indicates congestion.
    ///
    /// If the lost packet was sent after the last multiplicative decrease, the window is capped at `in_flight` and then
    /// multiplied by 0.7, as in CUBIC (RFC 9438 §4.6). This happens at most once per round trip. If the packet was sent
    /// earlier, the window only shrinks by 0.7 times `len`. The window never falls below `MIN_LIMIT`.
    pub(crate) fn on_loss(&mut self, now: Instant, sent_at: Instant, len: usize, in_flight: usize, has_queue: bool) {
        if !has_queue {
            return;
        }
        let bytes = if self.decreased_at < Some(sent_at) {
            self.decreased_at = Some(now);
            self.bytes.min(in_flight) / 10 * 7
        } else {
            self.bytes.saturating_sub(len / 10 * 7)
        };
        self.bytes = bytes.max(MIN_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Rng;

    #[test]
    fn only_congestion_loss_shrinks_the_window_once_per_round_trip() {
        let mut limit = Limit::new(100_000);
        let limits = [(10, 1, false), (11, 2, true), (12, 3, true), (22, 12, true)].map(|(now, sent_at, has_queue)| {
            limit.on_loss(Instant::from_micros(now), Instant::from_micros(sent_at), 1000, 100_000, has_queue);
            limit.bytes()
        });
        assert_eq!(limits, [100_000, 70_000, 69_300, 48_510]);
    }

    #[test]
    fn sensor_distinguishes_queueing_from_jitter() {
        let mut rng = Rng::new([1; 32]);
        let mut sensor = QueueSensor::NEW;
        let mut shows_queue = |millis: usize| {
            sensor.sample(Duration::from_millis(millis as u64));
            sensor.has_queue()
        };
        assert!((0..1000).filter(|_| shows_queue(20 + rng.below(50))).count() < 300);
        assert!((0..1000).filter(|_| shows_queue(60 + rng.below(10))).count() > 980);
    }
}
