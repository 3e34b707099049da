//! A token bucket that limits the sending rate. It normally allows a burst of one second's worth of
//! `max_bytes_per_second`. When the uplink is congested, the burst is limited to an eighth of a second at the reduced
//! rate, because all of it may end up in the uplink's queue.
//!
//! Under `max_bytes_per_second`, each kind of traffic also has a guaranteed *share* of the rate, so that a busy
//! protocol cannot starve those of lower priority. Whatever the shares leave unused is sent in order of priority.

use core::time::Duration;

use gossip_collections::TokenBucket;

use crate::time::Instant;

/// Rates are capped at this value, a few terabytes per second, to prevent overflow.
const MAX_RATE: u64 = u64::MAX / (4 * BYTE);
/// Tokens per byte. With this value, a rate in bytes per second is also the number of tokens gained per microsecond.
const BYTE: u64 = 1_000_000;
/// A second in microseconds.
const SECOND: u64 = 1_000_000;
/// Number of shares: one for each protocol and lane.
pub(crate) const SHARES: usize = 12;
/// How long a share can save up unused rate, which makes up for a driver that polls late.
const SHARE_BURST: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct Pacing {
    /// The configured bytes per second; zero means no limit.
    configured: u64,
    /// The current rate in bytes per second.
    rate: u64,
    /// The size of the bucket in tokens.
    depth: u64,
    /// The available tokens. A packet may overdraw the bucket, in which case the next packet waits.
    bucket: TokenBucket,
    /// For each share, the time from which it may send its next packet.
    share_due_at: [Instant; SHARES],
}

impl Pacing {
    pub(crate) fn new(now: Instant, rate: u64) -> Self {
        let rate = rate.min(MAX_RATE);
        let mut bucket = TokenBucket::default();
        bucket.refill(now.as_micros(), rate);
        Self { configured: rate, rate, depth: rate * SECOND, bucket, share_due_at: [Instant::ZERO; SHARES] }
    }

    /// Sets or clears the rate limit imposed by uplink congestion.
    #[inline]
    pub(crate) fn limit(&mut self, uplink: Option<u64>) {
        let uplink = uplink.map(|rate| rate.min(MAX_RATE));
        let uplink = uplink.filter(|rate| self.configured == 0 || *rate < self.configured);
        let rate = uplink.unwrap_or(self.configured);
        if rate == self.rate {
            return;
        }

        // Keep the available tokens, up to the new bucket size. If there was no limit before, start with an empty
        // bucket.
        let depth = rate * if uplink.is_some() { SECOND / 8 } else { SECOND };
        let missing = self.bucket.missing().saturating_add(depth).saturating_sub(self.depth);
        self.bucket.set_missing(if self.rate == 0 { depth } else { missing });
        self.depth = depth;
        self.rate = rate;
    }

    #[inline]
    pub(crate) fn allows(&mut self, now: Instant) -> bool {
        if self.rate == 0 {
            return true;
        }
        self.bucket.refill(now.as_micros(), self.rate);
        self.bucket.missing() < self.depth
    }

    /// Spends the tokens for a packet. Returns true if non-urgent packets become blocked as a result.
    pub(crate) fn spend(&mut self, bytes: usize) -> bool {
        let before = self.is_short();
        if self.rate > 0 {
            self.bucket.spend((bytes as u64).saturating_mul(BYTE));
        }
        !before && self.is_short()
    }

    /// Whether the bucket is less than half full, so that only urgent packets may be sent.
    pub(crate) fn is_short(&self) -> bool {
        self.rate > 0 && self.bucket.missing() > self.depth / 2
    }

    /// Whether traffic saturates the configured rate. The bucket then stays about half full, so [`Self::is_short`] is
    /// false whenever a non-urgent packet is about to be sent.
    #[cfg(feature = "kv")]
    pub(crate) fn is_saturated(&self) -> bool {
        self.configured > 0 && self.rate == self.configured && self.bucket.missing() > self.depth / 8 * 3
    }

    /// Whether packets that are within their shares go first. That is so once the configured rate becomes scarce.
    ///
    /// They may overdraw the non-urgent half of the bucket by one datagram of `mtu` bytes. Otherwise, the lane that the
    /// driver polls first would take every token.
    #[inline]
    pub(crate) fn serves_shares(&self, mtu: usize) -> bool {
        if self.configured == 0 {
            return false;
        }
        let overdraft = Some((mtu as u64).saturating_mul(BYTE)).filter(|tokens| *tokens <= self.depth / 4);
        (self.depth / 4..=self.depth / 2 + overdraft.unwrap_or(0)).contains(&self.bucket.missing())
    }

    pub(crate) fn is_within_share(&self, now: Instant, share: usize) -> bool {
        self.share_due_at[share] <= now
    }

    /// Charges a packet to a share that is worth `percent` of the rate. [`Self::spend`] must be called as well.
    pub(crate) fn spend_share(&mut self, now: Instant, share: usize, percent: u64, bytes: usize) {
        let time = Duration::from_micros((bytes as u64).saturating_mul(100 * BYTE) / (self.rate * percent).max(1));
        let due_at = &mut self.share_due_at[share];
        *due_at = (*due_at).max(now.saturating_sub(SHARE_BURST)) + time;
    }

    /// Returns when sending can resume, if it is currently blocked.
    pub(crate) fn poll_timeout(&self, urgent: bool) -> Option<Instant> {
        let waits = if urgent { self.rate > 0 && self.bucket.missing() >= self.depth } else { self.is_short() };
        if !waits {
            return None;
        }
        let may_miss = if urgent { self.depth } else { self.depth / 2 };
        let wait = Duration::from_micros((self.bucket.missing() - may_miss) / self.rate + 1);
        Some(Instant::from_micros(self.bucket.refilled_at()) + wait)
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
    fn zero_rate_is_unlimited() {
        let mut pacing = Pacing::new(Instant::ZERO, 0);
        assert!(!pacing.spend(1 << 40) && !pacing.is_short());
        assert!(pacing.allows(Instant::ZERO));
        assert_eq!(pacing.poll_timeout(false), None);
    }
}
