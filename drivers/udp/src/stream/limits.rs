//! Rate limits for inbound data.

use std::time::{Duration, Instant};

use gossip_collections::TokenBucket;

/// Tokens per byte. With this scale, a rate in bytes per second equals the rate in tokens per microsecond.
const BYTE: u64 = 1_000_000;

/// A token bucket with a capacity of one second. A read may overdraw it, which delays the next read.
#[derive(Debug)]
pub(super) struct Bucket {
    /// Bytes per second, at least 1.
    rate: u64,
    tokens: TokenBucket,
    created: Instant,
}

impl Bucket {
    pub(super) fn new(rate: u64, now: Instant) -> Self {
        Self { rate: rate.max(1), tokens: TokenBucket::default(), created: now }
    }

    /// Takes `bytes` from the bucket. Returns the time to wait before the next read.
    pub(super) fn spend(&mut self, now: Instant, bytes: usize) -> Duration {
        let age = now.saturating_duration_since(self.created);
        self.tokens.refill(age.as_micros() as u64, self.rate);
        self.tokens.spend((bytes as u64).saturating_mul(BYTE));

        let until_full = Duration::from_micros(self.tokens.missing() / self.rate);
        until_full.saturating_sub(Duration::from_secs(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_bucket_delays_the_next_read() {
        let start = Instant::now();
        let mut bucket = Bucket::new(1000, start);
        assert_eq!(bucket.spend(start, 1000), Duration::ZERO);
        assert_eq!(bucket.spend(start, 500), Duration::from_millis(500));
        assert_eq!(bucket.spend(start + Duration::from_secs(1), 500), Duration::ZERO);
        assert_eq!(bucket.spend(start + Duration::from_secs(100), 1001), Duration::from_millis(1));
    }
}
