//! Rate-limits one kind of message to one receiver. The minimum interval doubles with each message and decays over
//! time, similar to Trickle (RFC 6206 §4.2). Whatever its input, a node sends at most a short burst followed by one
//! message every [`SUSTAINED`].

use core::time::Duration;

use gossip_collections::backoff;

use crate::time::{Instant, Throttle};

/// Interval between messages once the backoff has reached its maximum.
const SUSTAINED: Duration = Duration::from_secs(2);

/// Tracks when the next message may be sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RateLimit {
    next: Instant,
    /// Tracks the number of recent messages: each one adds [`SUSTAINED`] to the throttle's debt.
    recent: Throttle,
}

impl RateLimit {
    /// Returns when the next message may be sent, or `None` if it may be sent now.
    pub(crate) fn wait(&self, now: Instant) -> Option<Instant> {
        (self.next > now).then_some(self.next)
    }

    /// Records a sent message. `first` is the minimum delay before the next message. That delay keeps the two messages
    /// from being reordered in transit. If `counts` is false, the backoff does not grow, so pass false only for
    /// messages whose total number is bounded.
    pub(crate) fn sent(&mut self, now: Instant, first: Duration, counts: bool) {
        if !counts {
            self.next = now + first;
            return;
        }
        let recent = self.recent.debt(now).as_micros().div_ceil(SUSTAINED.as_micros());
        let doubled = backoff(first, u32::try_from(recent).unwrap_or(u32::MAX), 16_u8);
        self.next = now + doubled.min(SUSTAINED.max(first));
        self.recent.spend(now, SUSTAINED);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Returns the send times, in milliseconds, during one minute of continuous demand.
    fn busy(first: Duration) -> Vec<u64> {
        let (mut limit, mut sent) = (RateLimit::default(), Vec::new());
        for ms in 0..60_000 {
            let now = Instant::from_micros((ms + 1) * 1000);
            if limit.wait(now).is_none() {
                limit.sent(now, first, true);
                sent.push(ms);
            }
        }
        sent
    }

    #[test]
    fn continuous_changes_back_off() {
        let sent = busy(Duration::from_millis(50));
        assert_eq!(sent[..5], [0, 50, 150, 350, 750]);
        assert!(sent.len() <= 6 + 30, "{}", sent.len());
    }

    #[test]
    fn interval_never_falls_below_the_initial_delay() {
        assert_eq!(busy(Duration::from_secs(5)).len(), 12);
    }

    #[test]
    fn backoff_resets_after_an_idle_period() {
        let mut limit = RateLimit::default();
        let start = Instant::from_micros(1);
        (0..9).for_each(|_| limit.sent(start, Duration::from_millis(10), true));
        let later = start + SUSTAINED * 9;
        assert_eq!(limit.wait(later), None);
        limit.sent(later, Duration::from_millis(10), true);
        assert_eq!(limit.wait(later), Some(later + Duration::from_millis(10)));
    }
}
