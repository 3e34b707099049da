//! Round-trip time (RTT) estimates for the links to broadcast neighbours.

use core::time::Duration;

use crate::path::RoundTrip;

/// RTT differences below this are treated as noise from processing delays.
const GRANULARITY: Duration = Duration::from_millis(10);

/// The RTT estimate for a link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathEstimate {
    path: RoundTrip,
    /// Minimum recent RTT. The tree uses this as its metric because it is insensitive to transient queues.
    pub(crate) shortest: Duration,
    guessed: bool,
}

impl PathEstimate {
    pub(crate) fn new(rtt: Duration) -> Self {
        Self { path: RoundTrip::new(rtt), shortest: rtt, guessed: false }
    }

    /// Creates an initial estimate for a neighbour whose RTT has not been measured.
    pub(crate) fn guess(rtt: Duration) -> Self {
        Self { guessed: true, ..Self::new(rtt) }
    }

    pub(crate) fn is_guessed(&self) -> bool {
        self.guessed
    }

    /// Adds an RTT sample from a small packet.
    pub(crate) fn sample(&mut self, rtt: Duration) {
        if self.guessed {
            *self = Self::new(rtt);
            return;
        }
        self.shortest = if rtt < self.shortest { rtt } else { (self.shortest * 3 + rtt) / 4 };
        self.path.sample(rtt);
    }

    /// Whether acks take much longer than the minimum RTT, either because messages are large or because the path has
    /// changed.
    pub(crate) fn seems_longer(&self) -> bool {
        self.path.smoothed().is_some_and(|smoothed| smoothed > self.shortest * 2 + GRANULARITY)
    }

    /// Adds an RTT sample from a message. The sample affects the timeout but never raises the minimum RTT. Unlike the
    /// small probes used to compare links, a message incurs transmission and queueing delays.
    pub(crate) fn sample_queue(&mut self, rtt: Duration) {
        self.path.sample(rtt);
        self.shortest = self.shortest.min(rtt);
    }

    /// Adds an RTT sample from a message that was retransmitted spuriously.
    pub(crate) fn sample_late(&mut self, rtt: Duration) {
        self.path.sample_late(rtt);
    }

    /// Returns how far `rtt` exceeds the smoothed RTT, in microseconds.
    pub(crate) fn lateness(&self, rtt: Duration) -> i64 {
        let usual = self.path.smoothed().unwrap_or_default().as_micros();
        rtt.as_micros() as i64 - usual as i64
    }

    /// Returns the retransmission timeout. It is shorter under high loss, because a message then needs a retransmission
    /// on most hops and would otherwise wait for the full timeout, including the jitter margin, each time.
    pub(crate) fn retry_after(&self, is_lossy: bool) -> Duration {
        if is_lossy { self.path.short_timeout() } else { self.timeout() }
    }

    /// Returns the response timeout.
    pub(crate) fn timeout(&self) -> Duration {
        self.path.timeout()
    }
}

/// A snapshot of a link's RTT estimate, for use outside the overlay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Path {
    /// Shortest recent round trip.
    pub(crate) round_trip: Duration,
    /// The response timeout.
    pub(crate) timeout: Duration,
}

impl Path {
    pub(crate) fn of(path: &PathEstimate) -> Self {
        Self { round_trip: path.shortest, timeout: path.timeout() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_packets_raise_the_minimum_rtt() {
        let (short, long) = (Duration::from_millis(4), Duration::from_millis(60));
        let mut path = PathEstimate::new(short);
        assert!(!path.seems_longer());
        (0..50).for_each(|_| path.sample_queue(long));
        assert!(path.shortest == short && path.timeout() > long && path.seems_longer());
        (0..20).for_each(|_| path.sample(long));
        assert!(path.shortest > long * 9 / 10 && !path.seems_longer());
    }
}
