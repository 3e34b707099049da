//! The delay of a peer, as its path does not explain it. A peer that reads late has an [`AckDelay`]. One that pauses has
//! [`Refutations`]: it has proved alive after a suspicion or a verdict.

use core::time::Duration;

use gossip_collections::backoff;

use crate::config::SuspicionConfig;
use crate::time::Instant;

/// The recent refutations of a member. It may be silent for twice as long after each of them,
/// up to four times. So members that stall or read late are not declared down again and again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::membership) struct Refutations {
    count: u8,
    /// Whether the application has yet to be told that the member keeps failing and coming back.
    is_flapping_unreported: bool,
    updated_at: Instant,
}

impl Refutations {
    /// Number of recent refutations at which a member counts as flapping. No more are counted.
    const FLAPPING_THRESHOLD: u8 = 3;
    /// Maximum number of times that the allowed silence doubles.
    const MAX_DOUBLINGS: u8 = 2;
    /// Refutations closer together than this count as one.
    const MERGE_WINDOW: Duration = Duration::from_secs(4);
    /// Time after which a refutation is forgotten.
    const FORGET_AFTER: Duration = Duration::from_secs(600);

    /// Notes that the member answered after it had seemed to fail.
    pub(in crate::membership) fn record(&mut self, now: Instant) {
        if self.count > 0 && now.since(self.updated_at) < Self::MERGE_WINDOW {
            // The same silence was reported twice.
            return;
        }
        let is_flapping_unreported =
            self.is_flapping_unreported || self.recent_count(now) + 1 == Self::FLAPPING_THRESHOLD;
        *self = Self {
            count: (self.recent_count(now) + 1).min(Self::FLAPPING_THRESHOLD),
            updated_at: now,
            is_flapping_unreported,
        };
    }

    pub(in crate::membership) fn suspicion_timeout(&self, now: Instant, config: &SuspicionConfig) -> Duration {
        backoff(config.patience, self.recent_count(now), Self::MAX_DOUBLINGS)
    }

    /// Whether the member recently seemed to fail and then answered.
    pub(in crate::membership) fn was_refuted(&self, now: Instant) -> bool {
        self.recent_count(now) > 0
    }

    pub(in crate::membership) fn was_refuted_after(&self, time: Instant) -> bool {
        self.count > 0 && self.updated_at > time
    }

    /// Whether the member keeps failing and coming back.
    pub(in crate::membership) fn is_flapping(&self, now: Instant) -> bool {
        self.recent_count(now) == Self::FLAPPING_THRESHOLD
    }

    /// Whether the member flaps, and the application has been told so.
    pub(in crate::membership) fn is_reported_as_flapping(&self, now: Instant) -> bool {
        self.is_flapping(now) && !self.is_flapping_unreported
    }

    /// Returns true once after the member has begun to flap.
    pub(in crate::membership) fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.is_flapping_unreported)
    }

    fn recent_count(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.updated_at).as_secs() / Self::FORGET_AFTER.as_secs();
        self.count.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
    }
}

/// The delay of a member that reads its packets late, while others answer in time. Probes wait that long for it.
/// Otherwise each of them would call helpers and observers, for as long as the member lags.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct AckDelay {
    round_trip: Duration,
    measured_at: Instant,
}

impl AckDelay {
    /// Time for which a measurement counts.
    const FORGET_AFTER: Duration = Duration::from_secs(60);

    pub(in crate::membership) fn new(now: Instant, round_trip: Duration) -> Self {
        Self { round_trip, measured_at: now }
    }

    /// How long to wait for an ack. Zero if the member is not known to be late.
    pub(in crate::membership) fn timeout(&self, now: Instant) -> Duration {
        if now.since(self.measured_at) < Self::FORGET_AFTER { self.round_trip * 9 / 8 } else { Duration::ZERO }
    }

    /// Takes the round trip of another ack. Returns whether the member is still late. One prompt ack ends that.
    pub(in crate::membership) fn renew(&mut self, now: Instant, round_trip: Duration) -> bool {
        let is_still_late = !self.timeout(now).is_zero() && round_trip * 2 >= self.round_trip;
        *self = if is_still_late { Self::new(now, round_trip) } else { Self::default() };
        is_still_late
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MembershipConfig;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn patience_doubles_twice_with_refutations_and_comes_back() {
        let config = MembershipConfig::default().suspicion;
        let mut refutations = Refutations::default();
        let times = |refutations: &Refutations, now| {
            refutations.suspicion_timeout(at(now), &config).as_millis() / config.patience.as_millis()
        };
        assert_eq!(times(&refutations, 5000), 1);
        for (now, expected) in [(5000, 2), (5003, 2), (5005, 4), (5010, 4)] {
            refutations.record(at(now));
            assert_eq!(times(&refutations, now), expected);
        }
        assert_eq!([5609, 5611, 6211, 6811].map(|now| times(&refutations, now)), [4, 4, 2, 1]);
    }

    #[test]
    fn a_member_flaps_from_its_third_refutation_on_until_it_was_well_for_ten_minutes() {
        let mut refutations = Refutations::default();
        let told: [bool; 5] = core::array::from_fn(|now| {
            refutations.record(at(5000 + 5 * now as u64));
            refutations.take_news()
        });
        assert_eq!(told, [false, false, true, false, false]);
        assert!(refutations.is_flapping(at(5619)) && !refutations.is_flapping(at(5620)));
        refutations.record(at(5700));
        assert!(refutations.take_news(), "it flaps anew");
    }

    #[test]
    fn suspicions_are_hidden_only_after_the_report_of_flapping() {
        let mut refutations = Refutations::default();
        [5000, 5005, 5010].into_iter().for_each(|now| refutations.record(at(now)));
        assert!(!refutations.is_reported_as_flapping(at(5011)));
        assert!(refutations.take_news() && refutations.is_reported_as_flapping(at(5011)));
    }
}
