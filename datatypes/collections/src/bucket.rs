//! A token bucket.

/// A token bucket that tracks its deficit, so it starts full and can be overdrawn. The caller keeps the capacity and
/// chooses the units of tokens and time. All arithmetic saturates.
#[derive(Clone, Copy, Debug, Default)]
pub struct TokenBucket {
    missing: u64,
    refilled_at: u64,
}

impl TokenBucket {
    /// Adds `rate` tokens for each unit of time since the last refill, until the bucket is full.
    #[inline]
    pub fn refill(&mut self, now: u64, rate: u64) {
        let earned = now.saturating_sub(self.refilled_at).saturating_mul(rate);
        self.missing = self.missing.saturating_sub(earned);
        self.refilled_at = self.refilled_at.max(now);
    }

    /// Takes tokens, even if the bucket has too few.
    #[inline]
    pub fn spend(&mut self, tokens: u64) {
        self.missing = self.missing.saturating_add(tokens);
    }

    /// Returns the number of tokens needed to fill the bucket. If this exceeds the capacity, the bucket is overdrawn.
    #[inline]
    pub fn missing(&self) -> u64 {
        self.missing
    }

    /// Sets the number of missing tokens, for use when the capacity changes.
    pub fn set_missing(&mut self, tokens: u64) {
        self.missing = tokens;
    }

    /// Returns the time of the last refill.
    #[inline]
    pub fn refilled_at(&self) -> u64 {
        self.refilled_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_bucket_earns_nothing_and_time_counts_once() {
        let mut bucket = TokenBucket::default();
        bucket.refill(100, 3);
        bucket.spend(50);
        let missing = [110, 105, 110, 111, u64::MAX].map(|now| {
            bucket.refill(now, 3);
            bucket.missing()
        });
        assert_eq!(missing, [20, 20, 20, 17, 0]);
    }
}
