//! Links that carry one packet at a time, with a limited queue in front of each.

use std::time::Duration;

use gossip_core::{Instant, Lane};

use crate::trace::Uplinks;

/// Maximum number of bytes queued in front of a link. Further datagrams are dropped.
const LIMIT_BYTES: u64 = 256_000;

/// Links with the same rate.
#[derive(Debug)]
pub(super) struct Pipes {
    bits_per_second: u128,
    /// By link: time at which it becomes idle, in nanoseconds.
    idle: Vec<u128>,
    queues: Uplinks,
}

impl Pipes {
    pub(super) fn new(bits_per_second: u64, links: usize) -> Self {
        let queues = Uplinks { peak_bytes: 0, limit_bytes: LIMIT_BYTES, dropped: 0 };
        Self { bits_per_second: bits_per_second.into(), idle: vec![0; links], queues }
    }

    pub(super) fn with_limit(mut self, bytes: u64) -> Self {
        self.queues.limit_bytes = bytes;
        self
    }

    /// Queues a packet, and returns when it has left the link. `None` if there is no room. Streams always have room.
    pub(super) fn carry(&mut self, now: Instant, link: usize, len: usize, lane: Lane) -> Option<Instant> {
        let now_ns = u128::from(now.as_micros()) * 1000;
        let idle = self.idle[link].max(now_ns);
        let waiting = (idle - now_ns) * self.bits_per_second / 8_000_000_000;
        if lane == Lane::Datagram && waiting + len as u128 > u128::from(self.queues.limit_bytes) {
            self.queues.dropped += 1;
            return None;
        }
        let waits = u64::try_from(waiting).unwrap_or(u64::MAX) + len as u64;
        self.queues.peak_bytes = self.queues.peak_bytes.max(waits);
        self.idle[link] = idle + len as u128 * 8_000_000_000 / self.bits_per_second;
        let micros = u64::try_from(self.idle[link].div_ceil(1000)).unwrap_or(u64::MAX);
        Some(Instant::from_micros(micros))
    }

    /// Time until fewer than `bytes` bytes are queued in front of a link. `None` if that is so now.
    pub(super) fn wait(&self, now: Instant, link: usize, bytes: u64) -> Option<Duration> {
        let nanos = self.idle[link].saturating_sub(u128::from(now.as_micros()) * 1000);
        let free = u128::from(bytes) * 8_000_000_000 / self.bits_per_second;
        let wait = nanos.saturating_sub(free).div_ceil(1000);
        (wait > 0).then(|| Duration::from_micros(u64::try_from(wait).unwrap_or(u64::MAX)))
    }

    pub(super) fn queues(&self) -> Uplinks {
        self.queues
    }
}
