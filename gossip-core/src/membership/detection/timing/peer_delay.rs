//! Tracks delays that are caused by a peer and not by the network. [`AckDelay`] measures a peer that is slow to read
//! its packets. [`Refutations`] counts how often a peer has paused for long enough to be suspected or declared down.

use core::time::Duration;

use gossip_collections::backoff;

use crate::config::SuspicionConfig;
use crate::time::Instant;

/// Counts a member's recent *refutations*: the times that it responded after appearing to fail. Each refutation doubles
/// the member's suspicion timeout, up to a factor of four, so that members that stall or lag are not declared down
/// repeatedly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::membership) struct Refutations {
    count: u8,
    /// Whether the member is flapping and this has not been reported to the application yet.
    is_flapping_unreported: bool,
    updated_at: Instant,
}

impl Refutations {
    /// Number of recent refutations (recoveries from an apparent failure) at which a member counts as flapping. The
    /// count saturates at this value.
    const FLAPPING_THRESHOLD: u8 = 3;
    /// Maximum number of times that the suspicion timeout doubles.
    const MAX_DOUBLINGS: u8 = 2;
    /// Refutations (recoveries from an apparent failure) that are closer together than this count as one.
    const MERGE_WINDOW: Duration = Duration::from_secs(4);
    /// The count decays by one in each interval of this length.
    const FORGET_AFTER: Duration = Duration::from_secs(600);

    /// Records that the member responded after it had appeared to fail.
    pub(in crate::membership) fn record(&mut self, now: Instant) {
        if self.count > 0 && now.since(self.updated_at) < Self::MERGE_WINDOW {
            // The same outage was reported twice.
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

    /// Whether the member has recently responded after appearing to fail.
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

    /// Whether the member is flapping, and this has been reported to the application.
    pub(in crate::membership) fn is_reported_as_flapping(&self, now: Instant) -> bool {
        self.is_flapping(now) && !self.is_flapping_unreported
    }

    /// Returns whether to report to the application that the member is flapping. This is true only once per episode.
    pub(in crate::membership) fn take_flapping_report(&mut self) -> bool {
        core::mem::take(&mut self.is_flapping_unreported)
    }

    fn recent_count(&self, now: Instant) -> u8 {
        let forgotten = now.since(self.updated_at).as_secs() / Self::FORGET_AFTER.as_secs();
        self.count.saturating_sub(u8::try_from(forgotten).unwrap_or(u8::MAX))
    }
}

/// The response delay of a member that is slow to read its packets while others respond promptly. Probes wait this long
/// for the member's ack, because otherwise every probe would escalate to helpers and observers.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct AckDelay {
    round_trip: Duration,
    measured_at: Instant,
}

impl AckDelay {
    /// How long a measurement remains valid.
    const FORGET_AFTER: Duration = Duration::from_secs(60);

    pub(in crate::membership) fn new(now: Instant, round_trip: Duration) -> Self {
        Self { round_trip, measured_at: now }
    }

    /// Returns how long to wait for an ack, or zero if the member is not known to be slow.
    pub(in crate::membership) fn timeout(&self, now: Instant) -> Duration {
        if now.since(self.measured_at) < Self::FORGET_AFTER { self.round_trip * 9 / 8 } else { Duration::ZERO }
    }

    /// Records another ack's round-trip time, and returns whether the member is still slow. A single prompt ack clears
    /// the delay.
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
    fn suspicion_timeout_doubles_at_most_twice_and_decays() {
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
    fn flapping_starts_at_three_refutations_and_ends_after_ten_minutes() {
        let mut refutations = Refutations::default();
        let told: [bool; 5] = core::array::from_fn(|now| {
            refutations.record(at(5000 + 5 * now as u64));
            refutations.take_flapping_report()
        });
        assert_eq!(told, [false, false, true, false, false]);
        assert!(refutations.is_flapping(at(5619)) && !refutations.is_flapping(at(5620)));
        refutations.record(at(5700));
        assert!(refutations.take_flapping_report(), "the member starts flapping again");
    }

    #[test]
    fn suspicions_are_suppressed_only_after_flapping_is_reported() {
        let mut refutations = Refutations::default();
        [5000, 5005, 5010].into_iter().for_each(|now| refutations.record(at(now)));
        assert!(!refutations.is_reported_as_flapping(at(5011)));
        assert!(refutations.take_flapping_report() && refutations.is_reported_as_flapping(at(5011)));
    }
}
