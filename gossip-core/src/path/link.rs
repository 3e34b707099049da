//! Answers one question for all layers: by when must these bytes to or from a member have arrived?
//!
//! A wait ends on silence, not on slowness. So a caller counts the bytes ahead too, and waits anew after each progress.

use core::num::NonZeroU32;
use core::time::Duration;

use super::RoundTrip;
use super::round_trip::TIMER_GRANULARITY;

/// Bytes per second of a link that was not measured: 200 kbit/s.
const ASSUMED_RATE: u32 = 25_000;
/// An outage lowers an estimate to this at most: 64 kbit/s.
const LOWEST_RATE: u32 = 8000;
/// The time of fewer bytes shows the round trip, and not the rate.
const MIN_SAMPLE_BYTES: usize = 4000;
/// Time in which TCP repairs two losses of a segment. Linux repeats it after 200 and 600 ms.
const REPAIR_TIME: Duration = Duration::from_millis(600);
/// The queue that a sender may build, so that the measured rate can grow.
const QUEUE_TIME: Duration = Duration::from_millis(250);
/// That queue has to fit the 1 MiB that a transport keeps for a peer.
const MAX_QUEUE_BYTES: u64 = 768 << 10;
/// Bytes that may always be in flight to a member.
const MIN_IN_FLIGHT: usize = 16 << 10;
/// Frames to a member may get as little as one part in this many of the measured rate, because others share the link.
const SHARES: u32 = 4;

/// The rate at which bytes have crossed a path in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rate {
    measured: Option<NonZeroU32>,
    /// The shortest time of a sample. The idle round trip is not longer.
    shortest_millis: Option<NonZeroU32>,
}

impl Rate {
    /// Notes that these bytes have arrived within this time. The sender may have had too few to fill the link. So a low
    /// sample counts half, and only if it took long.
    #[cfg_attr(not(any(feature = "direct", feature = "kv")), allow(dead_code, reason = "broadcast measures no rate"))]
    pub(crate) fn sample(&mut self, bytes: usize, took: Duration) {
        if bytes < MIN_SAMPLE_BYTES {
            return;
        }
        let micros = took.max(TIMER_GRANULARITY).as_micros() as u64;
        let sample = u32::try_from(bytes as u64 * 1_000_000 / micros).unwrap_or(u32::MAX);
        let mean = self.bytes_per_second() / 2 + sample / 2;
        if sample > mean || took >= QUEUE_TIME {
            self.measured = NonZeroU32::new(sample.max(mean).max(LOWEST_RATE));
        }
        let millis = NonZeroU32::new((micros / 1000) as u32);
        self.shortest_millis = self.shortest_millis.min(millis).or(millis);
    }

    fn bytes_per_second(self) -> u32 {
        self.measured.map_or(ASSUMED_RATE, NonZeroU32::get)
    }

    pub(crate) fn time_for(self, bytes: usize) -> Duration {
        Duration::from_micros((bytes as u64).saturating_mul(1_000_000) / u64::from(self.bytes_per_second()))
    }
}

/// The rates to and from one member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rates {
    pub(crate) outbound: Rate,
    pub(crate) inbound: Rate,
}

/// The measured round trip and rates between this node and a member, from `Node::link`.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub(crate) round_trip: RoundTrip,
    pub(crate) rates: Rates,
}

impl Link {
    /// The smoothed round trip of a short datagram.
    pub fn round_trip(&self) -> Duration {
        self.round_trip.smoothed().unwrap_or_default()
    }

    /// The time after which the response to a short datagram is late.
    pub fn response_timeout(&self) -> Duration {
        self.round_trip.timeout()
    }

    /// The time that these bytes add to a round trip on their way to the member.
    pub fn send_time(&self, bytes: usize) -> Duration {
        self.rates.outbound.time_for(bytes)
    }

    /// The silence after which frames of this length to the member count as stuck.
    pub fn send_timeout(&self, bytes: usize) -> Duration {
        self.stream_timeout(self.send_time(bytes).saturating_sub(self.round_trip()) * SHARES)
    }

    /// The silence after which frames of this length from the member count as stuck.
    pub fn receive_timeout(&self, bytes: usize) -> Duration {
        self.stream_timeout(self.rates.inbound.time_for(bytes) * 2)
    }

    /// A connection may need a handshake, and lose segments.
    fn stream_timeout(&self, transfer: Duration) -> Duration {
        self.response_timeout() * 2 + transfer + REPAIR_TIME
    }

    /// The number of bytes in flight to the member that keep the link busy. Further ones would only wait.
    pub fn max_in_flight(&self) -> usize {
        let rate = u64::from(self.rates.outbound.bytes_per_second());
        let bytes_in = |time: Duration| rate * time.as_millis() as u64 / 1000;
        // The queue of these bytes lengthens the round trip, which must not allow ever more of them.
        let shortest = Duration::from_millis(self.rates.outbound.shortest_millis.map_or(0, NonZeroU32::get).into());
        let bytes = bytes_in(self.round_trip().min(shortest + QUEUE_TIME)) + bytes_in(QUEUE_TIME).min(MAX_QUEUE_BYTES);
        usize::try_from(bytes).unwrap_or(usize::MAX).max(MIN_IN_FLIGHT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_rises_at_once_falls_by_halves_and_ignores_short_messages() {
        let mut rate = Rate::default();
        let rates = [(100, 1000), (100_000, 100), (100, 1000), (200_000, 1000)].map(|(bytes, millis)| {
            rate.sample(bytes, Duration::from_millis(millis));
            rate.bytes_per_second()
        });
        assert_eq!(rates, [25_000, 1_000_000, 1_000_000, 600_000]);
        (0..30).for_each(|_| rate.sample(5000, Duration::from_secs(60)));
        assert_eq!(rate.time_for(8000), Duration::from_secs(1));
    }
}
