//! A token bucket. It holds a second's worth of `max_bytes_per_second`, but only an eighth of a second's worth under
//! the limit of a full uplink, because all of it may end up in the uplink's queue.

use core::time::Duration;

use crate::time::Instant;

/// Rates above this one, some terabytes per second, count as this one.
const MAX_RATE: u64 = i64::MAX as u64 / (2 * BYTE as u64);
/// The tokens that one byte costs.
const BYTE: i64 = 1_000_000;
const SECOND: i64 = BYTE;

#[derive(Debug)]
pub(crate) struct Pacing {
    /// The configured bytes per second; zero means no limit.
    configured: i64,
    /// The current rate in bytes per second, and the size of the bucket in millionths of a byte.
    rate: i64,
    depth: i64,
    /// Tokens left, in millionths of a byte. A packet may overdraw them, and then the next one waits.
    tokens: i64,
    at: Instant,
}

impl Pacing {
    pub(crate) fn new(now: Instant, rate: u64) -> Self {
        let rate = rate.min(MAX_RATE) as i64;
        Self { configured: rate, rate, depth: rate * SECOND, tokens: rate * SECOND, at: now }
    }

    /// Sets the limit of the uplink, or removes it if there is none.
    #[inline]
    pub(crate) fn limit(&mut self, uplink: Option<u64>) {
        let uplink = uplink.map(|rate| rate.min(MAX_RATE) as i64);
        let uplink = uplink.filter(|rate| self.configured == 0 || *rate < self.configured);
        let rate = uplink.unwrap_or(self.configured);
        if rate != self.rate {
            self.depth = rate * if uplink.is_some() { SECOND / 8 } else { SECOND };
            // Without a limit the bucket was not in use: it starts empty.
            self.tokens = if self.rate == 0 { 0 } else { self.tokens.min(self.depth) };
            self.rate = rate;
        }
    }

    #[inline]
    pub(crate) fn allows(&mut self, now: Instant) -> bool {
        if self.rate == 0 {
            return true;
        }
        let micros = i64::try_from(now.as_micros().saturating_sub(self.at.as_micros())).unwrap_or(i64::MAX);
        self.tokens = self.tokens.saturating_add(micros.saturating_mul(self.rate)).min(self.depth);
        self.at = self.at.max(now);
        self.tokens > 0
    }

    /// Takes the tokens for a packet. Returns true if less urgent packets have to wait from now on.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        let before = self.is_short();
        if self.rate > 0 {
            self.tokens = self.tokens.saturating_sub((bytes as i64).saturating_mul(BYTE));
        }
        !before && self.is_short()
    }

    /// Whether the bucket is less than half full, so that only urgent packets may be sent.
    pub(crate) fn is_short(&self) -> bool {
        self.rate > 0 && self.tokens < self.depth / 2
    }

    /// The time at which sending goes on, if it has to wait.
    pub(crate) fn poll_timeout(&self, urgent: bool) -> Option<Instant> {
        let waits = if urgent { self.rate > 0 && self.tokens <= 0 } else { self.is_short() };
        if !waits {
            return None;
        }
        let enough = if urgent { 0 } else { self.depth / 2 };
        let micros = enough.saturating_sub(self.tokens) / self.rate + 1;
        Some(self.at + Duration::from_micros(micros.unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sending_waits_until_the_rate_has_caught_up() {
        let mut pacing = Pacing::new(Instant::ZERO, 1000);
        assert!(!pacing.is_short());
        assert!(pacing.spend(1500) && pacing.is_short());
        assert!(!pacing.allows(Instant::ZERO));
        let on = pacing.poll_timeout(true).unwrap();
        assert!((500_000..500_010).contains(&on.as_micros()), "{on:?}");
        assert!(pacing.allows(on) && pacing.is_short());
        assert_eq!(pacing.poll_timeout(true), None);
        let rest = pacing.poll_timeout(false).unwrap();
        assert!(pacing.allows(rest) && !pacing.is_short());
    }

    #[test]
    fn no_rate_is_no_limit() {
        let mut pacing = Pacing::new(Instant::ZERO, 0);
        assert!(!pacing.spend(1 << 40) && !pacing.is_short());
        assert!(pacing.allows(Instant::ZERO));
        assert_eq!(pacing.poll_timeout(false), None);
    }
}
