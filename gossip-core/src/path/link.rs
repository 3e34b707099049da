//! Estimates transfer times and timeouts to and from a member, for use by all layers.
//!
//! The timeouts should detect a stalled transfer, not a slow one. Callers must therefore include any bytes queued
//! ahead, and restart the timer on progress.

use core::num::NonZeroU32;
use core::time::Duration;

use super::RoundTrip;
use super::round_trip::TIMER_GRANULARITY;

/// Assumed rate of an unmeasured link, in bytes per second (200 kbit/s).
const ASSUMED_RATE: u32 = 25_000;
/// Lower bound on the estimated rate, in bytes per second (64 kbit/s). It applies even after an outage.
const LOWEST_RATE: u32 = 8000;
/// Minimum transfer size for a rate sample. Smaller transfers are dominated by the RTT, and say little about
/// throughput.
const MIN_SAMPLE_BYTES: usize = 4000;
/// Time for TCP to recover a segment that is lost twice. Linux retransmits after 200 and 600 ms.
const REPAIR_TIME: Duration = Duration::from_millis(600);
/// The queueing delay that a sender may cause in order to probe for more bandwidth.
const QUEUE_TIME: Duration = Duration::from_millis(250);
/// Cap on the bytes that a sender may queue during `QUEUE_TIME`. It fits within the 1 MiB that a transport buffers per
/// peer.
const MAX_QUEUE_BYTES: u64 = 768 << 10;
/// Bytes that may always be in flight to a member.
const MIN_IN_FLIGHT: usize = 16 << 10;
/// Stream transfers to a member may get as little as `1 / SHARES` of the measured rate, because other traffic shares
/// the link.
const SHARES: u32 = 4;

/// The measured throughput of a path in one direction.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rate {
    measured: Option<NonZeroU32>,
    /// The shortest sample duration, which is an upper bound on the idle RTT.
    shortest_millis: Option<NonZeroU32>,
}

impl Rate {
    /// Records a transfer of `bytes` whose duration was `took`. A sample below the current estimate may only mean that
    /// the sender had little to send. It therefore gets half weight, and is ignored if the transfer was brief.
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

/// The measured RTT and rates between this node and a member. Returned by `Node::link`.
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

    /// The response timeout for a small datagram.
    pub fn response_timeout(&self) -> Duration {
        self.round_trip.timeout()
    }

    /// The time needed to transmit `bytes` to the member, in addition to the RTT.
    pub fn send_time(&self, bytes: usize) -> Duration {
        self.rates.outbound.time_for(bytes)
    }

    /// Returns the stall timeout for sending `bytes` to the member on the stream lane.
    pub fn send_timeout(&self, bytes: usize) -> Duration {
        self.stream_timeout(self.send_time(bytes).saturating_sub(self.round_trip()) * SHARES)
    }

    /// Returns the stall timeout for receiving `bytes` from the member on the stream lane.
    pub fn receive_timeout(&self, bytes: usize) -> Duration {
        self.stream_timeout(self.rates.inbound.time_for(bytes) * 2)
    }

    /// Adds time for a connection handshake and for TCP retransmissions.
    fn stream_timeout(&self, transfer: Duration) -> Duration {
        self.response_timeout() * 2 + transfer + REPAIR_TIME
    }

    /// Returns how many bytes must be in flight to saturate the link. Sending more would only add queueing delay.
    pub fn max_in_flight(&self) -> usize {
        let rate = u64::from(self.rates.outbound.bytes_per_second());
        let bytes_in = |time: Duration| rate * time.as_millis() as u64 / 1000;
        // Cap the RTT to avoid a feedback loop, in which queueing raises the RTT and thereby this limit.
        let shortest = Duration::from_millis(self.rates.outbound.shortest_millis.map_or(0, NonZeroU32::get).into());
        let bytes = bytes_in(self.round_trip().min(shortest + QUEUE_TIME)) + bytes_in(QUEUE_TIME).min(MAX_QUEUE_BYTES);
        usize::try_from(bytes).unwrap_or(usize::MAX).max(MIN_IN_FLIGHT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_rises_immediately_falls_gradually_and_ignores_small_samples() {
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
