//! Estimates of the paths to neighbours.

use core::time::Duration;

use crate::path::RoundTrip;

/// Differences below this say nothing about a path: answers may wait for other work.
const GRANULARITY: Duration = Duration::from_millis(10);

/// Estimate of the path to a neighbour.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathEstimate {
    path: RoundTrip,
    /// Shortest recent round trip. The tree uses it, because it does not follow every queue on the path.
    pub(crate) shortest: Duration,
    guessed: bool,
}

impl PathEstimate {
    pub(crate) fn new(rtt: Duration) -> Self {
        Self { path: RoundTrip::new(rtt), shortest: rtt, guessed: false }
    }

    /// Creates the estimate for a neighbour that has not been measured.
    pub(crate) fn guess(rtt: Duration) -> Self {
        Self { guessed: true, ..Self::new(rtt) }
    }

    pub(crate) fn is_guessed(&self) -> bool {
        self.guessed
    }

    /// Takes in the round trip of a short packet.
    pub(crate) fn sample(&mut self, rtt: Duration) {
        if self.guessed {
            *self = Self::new(rtt);
            return;
        }
        self.shortest = if rtt < self.shortest { rtt } else { (self.shortest * 3 + rtt) / 4 };
        self.path.sample(rtt);
    }

    /// Whether answers to messages take much longer than the path. They may have to wait for the messages, which are
    /// long, or the path has changed.
    pub(crate) fn seems_longer(&self) -> bool {
        self.path.smoothed().is_some_and(|smoothed| smoothed > self.shortest * 2 + GRANULARITY)
    }

    /// Takes in the round trip of a message. It counts for the timeout, but does not make the path longer: a slow link
    /// takes longer for a message than for the short packets by which paths are compared, and there may be queues.
    pub(crate) fn sample_queue(&mut self, rtt: Duration) {
        self.path.sample(rtt);
        self.shortest = self.shortest.min(rtt);
    }

    /// Takes in the round trip of a message that was needlessly repeated.
    pub(crate) fn sample_late(&mut self, rtt: Duration) {
        self.path.sample_late(rtt);
    }

    /// Returns how much later than usual an answer came, in microseconds.
    pub(crate) fn lateness(&self, rtt: Duration) -> i64 {
        let usual = self.path.smoothed().unwrap_or_default().as_micros();
        rtt.as_micros() as i64 - usual as i64
    }

    /// Returns how long to wait before a packet is sent again. Under high loss the full timeout, which covers all jitter,
    /// would be spent on most hops of a message.
    pub(crate) fn retry_after(&self, is_lossy: bool) -> Duration {
        if is_lossy { self.path.short_timeout() } else { self.timeout() }
    }

    /// Returns how long to wait for an answer.
    pub(crate) fn timeout(&self) -> Duration {
        self.path.timeout()
    }
}

/// Estimate of the path to a neighbour, for other protocols.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Path {
    /// Shortest recent round trip.
    pub(crate) round_trip: Duration,
    /// Time to wait for an answer.
    pub(crate) patience: Duration,
}

impl Path {
    pub(crate) fn of(path: &PathEstimate) -> Self {
        Self { round_trip: path.shortest, patience: path.timeout() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_a_slow_link_delays_do_not_make_the_path_longer_but_short_packets_do() {
        let (short, long) = (Duration::from_millis(4), Duration::from_millis(60));
        let mut path = PathEstimate::new(short);
        assert!(!path.seems_longer());
        (0..50).for_each(|_| path.sample_queue(long));
        assert!(path.shortest == short && path.timeout() > long && path.seems_longer());
        (0..20).for_each(|_| path.sample(long));
        assert!(path.shortest > long * 9 / 10 && !path.seems_longer());
    }
}
