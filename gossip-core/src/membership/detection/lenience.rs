//! Makes failure detection more cautious after false alarms. A member *refutes* a suspicion, or a verdict that it is
//! down, by proving alive. [`Lenience`] gives one such member more time. [`Wariness`] slows the gossip of all verdicts.

use core::time::Duration;

use gossip_collections::backoff;

use crate::config::SuspicionConfig;
use crate::time::Instant;

/// Leniency towards a member that refuted suspicions. It may be silent for twice as long after each recent refutation,
/// up to four times. So members that stall or read late are not declared down again and again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::membership) struct Lenience {
    refutations: u8,
    /// Whether the application has yet to be told that the member keeps failing and coming back.
    is_flapping_unreported: bool,
    updated_at: Instant,
}

impl Lenience {
    /// Number of recent refutations at which a member counts as flapping. No more are counted.
    const FLAPPING_THRESHOLD: u8 = 3;
    /// Maximum number of times that the allowed silence doubles.
    const MAX_DOUBLINGS: u8 = 2;
    /// Refutations closer together than this count as one.
    const MERGE_WINDOW: Duration = Duration::from_secs(4);
    /// Time after which a refutation is forgotten.
    const FORGET_AFTER: Duration = Duration::from_secs(600);

    /// Notes that the member answered after it had seemed to fail.
    pub(in crate::membership) fn refuted(&mut self, now: Instant) {
        if self.refutations > 0 && now.since(self.updated_at) < Self::MERGE_WINDOW {
            // The same silence was reported twice.
            return;
        }
        let is_flapping_unreported =
            self.is_flapping_unreported || self.recent_count(now) + 1 == Self::FLAPPING_THRESHOLD;
        *self = Self {
            refutations: (self.recent_count(now) + 1).min(Self::FLAPPING_THRESHOLD),
            updated_at: now,
            is_flapping_unreported,
        };
    }

    pub(in crate::membership) fn patience(&self, now: Instant, config: &SuspicionConfig) -> Duration {
        backoff(config.patience, self.recent_count(now), Self::MAX_DOUBLINGS)
    }

    /// Whether the member recently seemed to fail and then answered.
    pub(in crate::membership) fn was_refuted(&self, now: Instant) -> bool {
        self.recent_count(now) > 0
    }

    pub(in crate::membership) fn was_refuted_after(&self, time: Instant) -> bool {
        self.refutations > 0 && self.updated_at > time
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
        self.refutations.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
    }
}

/// The delay of a member that reads its packets late, while others answer in time. Probes wait that long for it.
/// Otherwise each of them would call helpers and observers, for as long as the member lags.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Lateness {
    round_trip: Duration,
    measured_at: Instant,
}

impl Lateness {
    /// Time for which a measurement counts.
    const FORGET_AFTER: Duration = Duration::from_secs(60);

    pub(super) fn new(now: Instant, round_trip: Duration) -> Self {
        Self { round_trip, measured_at: now }
    }

    /// How long to wait for an ack. Zero if the member is not known to be late.
    pub(in crate::membership) fn timeout(&self, now: Instant) -> Duration {
        if now.since(self.measured_at) < Self::FORGET_AFTER { self.round_trip * 9 / 8 } else { Duration::ZERO }
    }

    /// Takes the round trip of another ack. Returns whether the member is still late. One prompt ack ends that.
    pub(super) fn renew(&mut self, now: Instant, round_trip: Duration) -> bool {
        let is_still_late = !self.timeout(now).is_zero() && round_trip * 2 >= self.round_trip;
        *self = if is_still_late { Self::new(now, round_trip) } else { Self::default() };
        is_still_late
    }
}

/// Distrust of other members' verdicts. While many prove false, they are passed on only after a check.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Wariness {
    false_verdicts: u8,
    updated_at: Instant,
}

impl Wariness {
    /// Number of recent false verdicts from which verdicts are verified before they are passed on.
    const THRESHOLD: u8 = 3;
    const MAX_COUNTED: u8 = 12;
    /// Time after which a false verdict is forgotten.
    const FORGET_AFTER: Duration = Duration::from_secs(20);

    /// Counts a false verdict: the accused member answered.
    pub(in crate::membership) fn dismissed(&mut self, now: Instant) {
        *self = Self { false_verdicts: (self.recent_count(now) + 1).min(Self::MAX_COUNTED), updated_at: now };
    }

    pub(super) fn is_wary(&self, now: Instant) -> bool {
        self.recent_count(now) >= Self::THRESHOLD
    }

    fn recent_count(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.updated_at).as_secs() / Self::FORGET_AFTER.as_secs();
        self.false_verdicts.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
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
        let mut lenience = Lenience::default();
        let times =
            |lenience: &Lenience, now| lenience.patience(at(now), &config).as_millis() / config.patience.as_millis();
        assert_eq!(times(&lenience, 5000), 1);
        for (now, expected) in [(5000, 2), (5003, 2), (5005, 4), (5010, 4)] {
            lenience.refuted(at(now));
            assert_eq!(times(&lenience, now), expected);
        }
        assert_eq!([5609, 5611, 6211, 6811].map(|now| times(&lenience, now)), [4, 4, 2, 1]);
    }

    #[test]
    fn a_member_flaps_from_its_third_refutation_on_until_it_was_well_for_ten_minutes() {
        let mut lenience = Lenience::default();
        let told: [bool; 5] = core::array::from_fn(|now| {
            lenience.refuted(at(5000 + 5 * now as u64));
            lenience.take_news()
        });
        assert_eq!(told, [false, false, true, false, false]);
        assert!(lenience.is_flapping(at(5619)) && !lenience.is_flapping(at(5620)));
        lenience.refuted(at(5700));
        assert!(lenience.take_news(), "it flaps anew");
    }

    #[test]
    fn suspicions_are_hidden_only_after_the_report_of_flapping() {
        let mut lenience = Lenience::default();
        [5000, 5005, 5010].into_iter().for_each(|now| lenience.refuted(at(now)));
        assert!(!lenience.is_reported_as_flapping(at(5011)));
        assert!(lenience.take_news() && lenience.is_reported_as_flapping(at(5011)));
    }

    #[test]
    fn idle_verdicts_make_wary_for_a_while() {
        let mut wariness = Wariness::default();
        (100..102).for_each(|now| wariness.dismissed(at(now)));
        assert!(!wariness.is_wary(at(102)));
        wariness.dismissed(at(102));
        assert!(wariness.is_wary(at(102)) && wariness.is_wary(at(121)) && !wariness.is_wary(at(122)));
    }
}
