//! The tries of one question about a link. Each has its own token, so an answer shows which try it belongs to. A late
//! answer to an earlier try would otherwise make a long path look short, and the tree would prefer it.

use core::time::Duration;

use crate::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Tries {
    /// Token of the last try.
    pub(crate) token: u16,
    pub(crate) count: u8,
    first: Instant,
    pub(crate) last: Instant,
    /// When the last try counts as lost.
    pub(crate) due: Instant,
}

impl Tries {
    pub(crate) fn new(now: Instant, token: u16, wait: Duration) -> Self {
        Self { token, count: 1, first: now, last: now, due: now + wait }
    }

    /// Counts another try, and returns its token.
    pub(crate) fn repeat(&mut self, now: Instant, wait: Duration) -> u16 {
        *self = Self { token: self.token.wrapping_add(1), count: self.count + 1, last: now, due: now + wait, ..*self };
        self.token
    }

    /// Returns the round trip of an answer, or `None` if no try had its token. All earlier tries count as the first one,
    /// so the result is never too short.
    pub(crate) fn round_trip(&self, now: Instant, token: u16) -> Option<Duration> {
        let later = self.token.wrapping_sub(token);
        (later < u16::from(self.count)).then(|| now.since(if later == 0 { self.last } else { self.first }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_is_timed_from_its_own_try() {
        let ms = Duration::from_millis;
        let mut tries = Tries::new(Instant::ZERO, u16::MAX, ms(90));
        assert_eq!(tries.repeat(Instant::ZERO + ms(90), ms(90)), 0);
        let took = [u16::MAX - 1, u16::MAX, 0, 1].map(|token| tries.round_trip(Instant::ZERO + ms(100), token));
        assert_eq!(took, [None, Some(ms(100)), Some(ms(10)), None]);
    }
}
