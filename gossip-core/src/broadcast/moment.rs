//! Publication times, which may be earlier than the epoch of this node's clock.

use core::ops::Add;
use core::time::Duration;

use crate::time::Instant;

/// How far a [`Moment`] reaches back beyond the epoch. It exceeds the highest age that a message can have on the wire.
const HEADROOM: Duration = Duration::from_secs(2 * 3600);

/// A point in time that, unlike an [`Instant`], can precede the epoch.
///
/// A node whose clock starts at zero receives messages that are older than its clock. If their publication time
/// saturated at the epoch, every restart would make them new again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(Instant);

impl Moment {
    /// Returns the moment that precedes `now` by `age`.
    pub(crate) fn before(now: Instant, age: Duration) -> Self {
        Self(now + HEADROOM - age)
    }

    /// Returns the time from this moment until `now`, or zero if `now` is earlier.
    pub(crate) fn age(self, now: Instant) -> Duration {
        Self::from(now).0.since(self.0)
    }

    /// Converts the moment to an instant, saturating at the epoch.
    pub(crate) fn to_instant(self) -> Instant {
        self.0 - HEADROOM
    }
}

impl From<Instant> for Moment {
    fn from(instant: Instant) -> Self {
        Self(instant + HEADROOM)
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::accept::AGE_UNIT;

    #[test]
    fn the_highest_age_on_the_wire_is_preserved_at_the_epoch() {
        let age = AGE_UNIT * u32::from(u16::MAX);
        let published_at = Moment::before(Instant::ZERO, age);
        assert_eq!(published_at.age(Instant::ZERO), age);
        assert_eq!(published_at.to_instant(), Instant::ZERO);
        assert!(published_at < Moment::from(Instant::ZERO));
    }
}
