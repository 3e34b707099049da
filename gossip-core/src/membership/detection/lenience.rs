//! Memory of suspicions and verdicts that proved false.

use core::time::Duration;

use gossip_collections::backoff;

use crate::config::SuspicionConfig;
use crate::time::Instant;

/// Leniency towards a member that refuted suspicions. It may be silent for twice as long after each recent refutation,
/// up to four times. So members that stall or read late are not declared down again and again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::membership) struct Lenience {
    refuted: u8,
    /// Whether it still has to be reported that the member flaps.
    news: bool,
    at: Instant,
}

impl Lenience {
    const MOST: u8 = 3;
    /// Maximum number of times that the patience doubles.
    const DOUBLINGS: u8 = 2;
    /// Refutations closer together than this count as one.
    const ONE: Duration = Duration::from_secs(4);
    /// Time after which a refutation is forgotten.
    const MEMORY: Duration = Duration::from_secs(600);

    /// Notes that the member answered after it had seemed to fail.
    pub(in crate::membership) fn refuted(&mut self, now: Instant) {
        if self.refuted > 0 && now.since(self.at) < Self::ONE {
            // The same silence was reported twice.
            return;
        }
        let news = self.news || self.level(now) + 1 == Self::MOST;
        *self = Self { refuted: (self.level(now) + 1).min(Self::MOST), at: now, news };
    }

    pub(in crate::membership) fn patience(&self, now: Instant, config: &SuspicionConfig) -> Duration {
        backoff(config.patience, self.level(now), Self::DOUBLINGS)
    }

    /// Whether the member recently seemed to fail and then answered.
    pub(in crate::membership) fn was_refuted(&self, now: Instant) -> bool {
        self.level(now) > 0
    }

    pub(in crate::membership) fn was_refuted_after(&self, time: Instant) -> bool {
        self.refuted > 0 && self.at > time
    }

    /// Whether the member keeps failing and coming back.
    pub(in crate::membership) fn is_flapping(&self, now: Instant) -> bool {
        self.level(now) == Self::MOST
    }

    /// Returns true once after the member has begun to flap.
    pub(in crate::membership) fn take_news(&mut self) -> bool {
        core::mem::take(&mut self.news)
    }

    fn level(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.at).as_secs() / Self::MEMORY.as_secs();
        self.refuted.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
    }
}

/// Distrust of other members' verdicts. While many prove false, they are passed on only after a check.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Wariness {
    idle: u8,
    at: Instant,
}

impl Wariness {
    const WARY: u8 = 3;
    const MOST: u8 = 12;
    /// Time after which a false verdict is forgotten.
    const EACH: Duration = Duration::from_secs(20);

    /// Counts a false verdict: the accused member answered.
    pub(in crate::membership) fn dismissed(&mut self, now: Instant) {
        *self = Self { idle: (self.level(now) + 1).min(Self::MOST), at: now };
    }

    pub(super) fn is_wary(&self, now: Instant) -> bool {
        self.level(now) >= Self::WARY
    }

    fn level(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.at).as_secs() / Self::EACH.as_secs();
        self.idle.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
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
    fn idle_verdicts_make_wary_for_a_while() {
        let mut wariness = Wariness::default();
        (100..102).for_each(|now| wariness.dismissed(at(now)));
        assert!(!wariness.is_wary(at(102)));
        wariness.dismissed(at(102));
        assert!(wariness.is_wary(at(102)) && wariness.is_wary(at(121)) && !wariness.is_wary(at(122)));
    }
}
