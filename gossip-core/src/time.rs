//! Time types. The state machines never read a clock, so the caller passes the current time to each call.

use core::ops::{Add, AddAssign, Sub, SubAssign};
use core::time::Duration;

use gossip_collections::TokenBucket;

/// A point in time, in microseconds since an epoch chosen by the caller. All calls to a node must use the same epoch.
///
/// It has the operators of `std::time::Instant`, but they saturate at [`ZERO`](Self::ZERO) and
/// [`FAR_FUTURE`](Self::FAR_FUTURE), so values from the network or the configuration cannot cause an overflow.
///
/// ```
/// use core::time::Duration;
/// use gossip_core::Instant;
///
/// let mut now = Instant::ZERO;
/// let deadline = now + Duration::from_secs(3);
/// now += Duration::from_secs(1);
/// assert_eq!(deadline - now, Duration::from_secs(2));
/// assert_eq!(now - deadline, Duration::ZERO);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(u64);

impl Instant {
    /// The epoch.
    pub const ZERO: Self = Self(0);
    /// A sentinel for a deadline that never expires.
    pub const FAR_FUTURE: Self = Self(u64::MAX);

    /// The latest valid time. Any later deadline never expires.
    pub(crate) const LAST: Self = Self(u64::MAX - 1);

    /// The instant `micros` microseconds after the epoch.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Microseconds since the epoch.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The time that has passed since `earlier`, or zero if `earlier` is later.
    #[cfg_attr(not(feature = "fast"), inline(never))]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    /// Subtracts a duration, saturating at [`Self::ZERO`]. A clock may start at zero, so do not use this to date
    /// something that may be older than the node.
    #[cfg_attr(not(feature = "fast"), inline(never))]
    pub(crate) fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(micros(duration)))
    }
}

/// Converts a duration to microseconds, saturating at `u64::MAX`. Use this instead of `u128` arithmetic, because each
/// `u128` division costs 800 bytes of flash on a 32-bit target.
#[cfg_attr(feature = "fast", inline)]
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Like [`micros`], but in whole milliseconds.
#[cfg_attr(feature = "fast", inline)]
pub(crate) fn millis(duration: Duration) -> u64 {
    micros(duration) / 1000
}

/// The earliest of several deadlines.
#[cfg_attr(feature = "fast", inline)]
pub(crate) fn earliest<const N: usize>(deadlines: [Option<Instant>; N]) -> Option<Instant> {
    earliest_of(&deadlines)
}

#[cfg_attr(feature = "fast", inline)]
#[cfg_attr(not(feature = "fast"), inline(never))]
fn earliest_of(deadlines: &[Option<Instant>]) -> Option<Instant> {
    let first = deadlines.iter().fold(Instant::FAR_FUTURE, |first, at| first.min(at.unwrap_or(Instant::FAR_FUTURE)));
    (first < Instant::FAR_FUTURE).then_some(first)
}

/// A token bucket measured in time. The cost of an operation is the time needed to refill its tokens at the configured
/// rate.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Throttle(TokenBucket);

impl Throttle {
    /// Returns the time until the bucket is full again. Callers allow an operation while this time is below their burst
    /// size, which is also expressed as a duration.
    pub(crate) fn debt(mut self, now: Instant) -> Duration {
        self.0.refill(now.0, 1);
        Duration::from_micros(self.0.missing())
    }

    pub(crate) fn spend(&mut self, now: Instant, cost: Duration) {
        self.0.refill(now.0, 1);
        self.0.spend(micros(cost));
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    #[cfg_attr(not(feature = "fast"), inline(never))]
    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(micros(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        self.saturating_sub(duration)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.since(earlier)
    }
}

/// Adapts the system's monotonic clock to [`Instant`].
#[cfg(feature = "std")]
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: std::time::Instant,
    /// The [`Instant`] that corresponds to `origin`.
    start: Instant,
}

#[cfg(feature = "std")]
impl Clock {
    /// Creates a clock whose epoch is now.
    #[allow(clippy::new_without_default, reason = "reading the clock is not a default value")]
    pub fn new() -> Self {
        Self::starting_at(Instant::ZERO)
    }

    /// Creates a clock whose current time is `start`. A node works with any start, but a later one lets
    /// `Broadcasts::sent_at` express times before the node started.
    pub fn starting_at(start: Instant) -> Self {
        Self { origin: std::time::Instant::now(), start }
    }

    /// The current instant.
    pub fn now(&self) -> Instant {
        self.start + self.origin.elapsed()
    }

    /// Converts `instant` to the standard library's type, for timers.
    pub fn to_std(&self, instant: Instant) -> std::time::Instant {
        self.origin.checked_add(instant.since(self.start)).unwrap_or_else(|| self.origin + Duration::from_secs(1 << 32))
    }
}

#[cfg(all(test, feature = "std"))]
mod tests {
    use super::*;

    #[test]
    fn operators_saturate_at_both_ends() {
        let second = Duration::from_secs(1);
        let mut at = Instant::ZERO + second * 3;
        at -= second;
        assert_eq!(at - Instant::ZERO, second * 2);
        assert_eq!(at - second * 3, Instant::ZERO);
        assert_eq!(Instant::ZERO - at, Duration::ZERO);
        at += Duration::MAX;
        assert_eq!(at, Instant::FAR_FUTURE);
        at -= Duration::MAX;
        assert_eq!(at, Instant::ZERO);
    }

    #[test]
    fn to_std_accounts_for_the_start_offset() {
        let (start, second) = (Instant::from_micros(7_000_000), Duration::from_secs(1));
        let clock = Clock::starting_at(start);
        assert!(clock.now() >= start);
        assert_eq!(clock.to_std(start + second), clock.origin + second);
    }
}
