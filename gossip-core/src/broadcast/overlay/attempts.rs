//! Retry state for a link request or check. Each attempt has its own token, so that responses can be matched to
//! attempts. Otherwise a late response to an earlier attempt would make a slow link appear fast, and the tree would
//! prefer it.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempts {
    /// Token of the latest attempt.
    pub(crate) token: u16,
    pub(crate) count: u8,
    first: Instant,
    pub(crate) last: Instant,
    /// When the latest attempt times out.
    pub(crate) due: Instant,
}

impl Attempts {
    pub(crate) fn new(now: Instant, token: u16, wait: Duration) -> Self {
        Self { token, count: 1, first: now, last: now, due: now + wait }
    }

    /// Records another attempt and returns its token.
    pub(crate) fn retry(&mut self, now: Instant, wait: Duration) -> u16 {
        *self = Self { token: self.token.wrapping_add(1), count: self.count + 1, last: now, due: now + wait, ..*self };
        self.token
    }

    /// Returns the RTT of a response, or `None` if its token is unknown. Responses to earlier attempts are timed from
    /// the first attempt, so the result is never an underestimate.
    pub(crate) fn round_trip(&self, now: Instant, token: u16) -> Option<Duration> {
        let later = self.token.wrapping_sub(token);
        (later < u16::from(self.count)).then(|| now.since(if later == 0 { self.last } else { self.first }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_is_timed_from_the_matching_attempt() {
        let ms = Duration::from_millis;
        let mut attempts = Attempts::new(Instant::ZERO, u16::MAX, ms(90));
        assert_eq!(attempts.retry(Instant::ZERO + ms(90), ms(90)), 0);
        let took = [u16::MAX - 1, u16::MAX, 0, 1].map(|token| attempts.round_trip(Instant::ZERO + ms(100), token));
        assert_eq!(took, [None, Some(ms(100)), Some(ms(10)), None]);
    }
}
