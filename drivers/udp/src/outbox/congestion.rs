//! Decides how long to retry a datagram that the system rejects because a queue is full (`ENOBUFS`).
//!
//! If the uplink is busy, a retry soon succeeds, whereas dropping the datagram could lose a probe and cause a false
//! suspicion. But a filter or a traffic shaper reports the same error, and may reject one peer's datagrams permanently.
//! All peers share the outbox, so the wait must be limited.

use std::time::{Duration, Instant};

/// How long a datagram is retried.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// After a wait has failed, rejected datagrams are dropped immediately for this long.
const DROP_PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Congestion {
    /// When the system first rejected the next datagram.
    waiting_since: Option<Instant>,
    dropping_until: Option<Instant>,
}

impl Congestion {
    /// Records that the system has rejected the next datagram. Returns whether to retry it instead of dropping it.
    pub(super) fn should_retry(&mut self, now: Instant) -> bool {
        if self.dropping_until.is_some_and(|until| now < until) {
            return false;
        }
        if now < *self.waiting_since.get_or_insert(now) + MAX_WAIT {
            return true;
        }
        self.dropping_until = Some(now + DROP_PERIOD);
        false
    }

    /// Records that the next datagram has been sent or dropped.
    pub(super) fn end_wait(&mut self) {
        self.waiting_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a rejection at each of these times leads to a retry.
    fn retries<const N: usize>(congestion: &mut Congestion, start: Instant, millis: [u64; N]) -> [bool; N] {
        millis.map(|millis| congestion.should_retry(start + Duration::from_millis(millis)))
    }

    #[test]
    fn a_queue_that_never_accepts_a_datagram_blocks_the_others_only_briefly() {
        let (mut congestion, start) = (Congestion::default(), Instant::now());
        assert_eq!(retries(&mut congestion, start, [0, 99, 100]), [true, true, false]);
        congestion.end_wait();
        assert_eq!(retries(&mut congestion, start, [101, 2099, 2100]), [false, false, true]);
    }

    #[test]
    fn a_busy_queue_that_keeps_draining_loses_no_datagram() {
        let (mut congestion, start) = (Congestion::default(), Instant::now());
        for first in (0..1000).step_by(90) {
            assert_eq!(retries(&mut congestion, start, [first, first + 89]), [true; 2]);
            congestion.end_wait();
        }
    }
}
