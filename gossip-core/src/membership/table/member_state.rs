//! Local per-member state for failure detection, events and anti-entropy. It is stored separately so that the table
//! rows, which are accessed for every packet, stay compact.

use alloc::boxed::Box;

use super::row::{NONE, Verdict};
use super::selection::WEIGHT;
use crate::event::BatchPlace;
use crate::membership::detection::checks;
use crate::membership::detection::minority::state::Recheck;
use crate::membership::detection::rate_limit::ReportLimiter;
use crate::membership::detection::timing::peer_delay::{AckDelay, Refutations};
use crate::membership::paths::coordinates::PackedCoordinate;
use crate::path::{RoundTrip, Stream};
use crate::time::Instant;

/// Metadata, hints and zone of a member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// The newest version that the member has announced.
    pub(in crate::membership) newest: u64,
    /// The version of the stored data, or 0 if none has been received.
    pub(crate) version: u64,
    /// Whether the newest version was received but rejected for exceeding this node's size limits.
    pub(in crate::membership) is_refused: bool,
    pub(crate) metadata: Box<[u8]>,
    pub(crate) hints: Box<[u8]>,
    /// The zone name, or empty if there is none.
    pub(crate) zone: Box<[u8]>,
    /// The hash of the zone name or, if that is empty, of the zone given in the metadata.
    #[cfg(feature = "broadcast")]
    pub(in crate::membership) zone_hash: Option<core::num::NonZeroU32>,
}

#[derive(Debug)]
pub(in crate::membership) struct MemberState {
    /// Allocated once the member announces a profile.
    profile: Option<Box<Profile>>,
    health: Option<Box<Health>>,
    pub(in crate::membership) event: BatchPlace,
    /// When the member last sent a ping.
    last_ping: CoarseInstant,
    pub(in crate::membership) rtt: RoundTrip,
    /// The network coordinate that the member last reported.
    pub(in crate::membership) coordinate: Option<PackedCoordinate>,
    /// Index in the table's list of live or down members.
    pub(super) list_position: u32,
    /// Index of the in-flight probe of this member, or [`checks::NONE`].
    pub(in crate::membership) check: u16,
    /// The sequence number of the last received anti-entropy packet (*page*) that listed this member. Each page covers
    /// a range of id hashes. If a page omits a member in its range, the page's sender is missing that member.
    pub(in crate::membership) page: u16,
    /// The member's relative probability of being selected as a gossip target.
    pub(in crate::membership) weight: u16,
}

const _: () = assert!(size_of::<MemberState>() <= 48);

/// Per-member state that only a few members need, such as those that are slow or have failed. It is allocated on
/// demand.
#[derive(Debug, Default)]
pub(in crate::membership) struct Health {
    pub(in crate::membership) refutations: Refutations,
    pub(in crate::membership) ack_delay: AckDelay,
    /// A shared rate limit for verifying two kinds of reports: this member's declarations that others are down, and
    /// reports that this member has left.
    pub(in crate::membership) claims: ReportLimiter,
    /// Rate limit for acting on this member's suspicion reports.
    pub(in crate::membership) suspicions: ReportLimiter,
    /// When the member last responded after it had been reported down.
    pub(in crate::membership) dismissed: Option<Instant>,
    /// The health of the stream lane to the member, as reported by the protocols that use it.
    pub(in crate::membership) stream: Stream,
    #[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
    pub(in crate::membership) rates: crate::path::link::Rates,
    pub(in crate::membership) recheck: Recheck,
    /// Why the member is down.
    pub(in crate::membership) verdict: Option<Box<Verdict>>,
}

impl MemberState {
    pub(in crate::membership) fn new() -> Self {
        Self {
            profile: None,
            health: None,
            event: BatchPlace::default(),
            last_ping: CoarseInstant::default(),
            rtt: RoundTrip::default(),
            coordinate: None,
            list_position: NONE,
            check: checks::NONE,
            page: 0,
            weight: WEIGHT,
        }
    }

    /// Returns the newest announced profile version. The stored profile may be older or missing.
    pub(in crate::membership) fn profile_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.newest)
    }

    /// Records that the member has announced this profile version.
    pub(super) fn expect_profile(&mut self, version: u64) {
        if version > 0 || self.profile.is_some() {
            let profile = self.profile.get_or_insert_default();
            profile.is_refused &= profile.newest == version;
            profile.newest = version;
        }
    }

    /// Stops waiting for the newest version of the profile, because that version exceeds this node's size limits.
    pub(in crate::membership) fn refuse_profile(&mut self) {
        if let Some(profile) = &mut self.profile {
            profile.is_refused = true;
        }
    }

    /// Whether a newer profile was announced than this node has received.
    pub(in crate::membership) fn awaits_profile(&self) -> bool {
        self.profile.as_ref().is_some_and(|profile| profile.newest > profile.version && !profile.is_refused)
    }

    /// Returns the profile, once it has arrived.
    pub(in crate::membership) fn profile(&self) -> Option<&Profile> {
        self.profile.as_deref().filter(|profile| profile.version > 0)
    }

    /// Returns the member's zone, which is empty if it has none or its profile has not arrived yet.
    pub(in crate::membership) fn zone(&self) -> &[u8] {
        self.profile.as_ref().map_or(&[], |profile| &profile.zone)
    }

    /// Returns the version of the stored profile, or 0 if none has been received.
    pub(in crate::membership) fn stored_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.version)
    }

    pub(in crate::membership) fn set_profile(&mut self, profile: Profile) {
        self.profile = Some(Box::new(profile));
    }

    #[cfg(feature = "broadcast")]
    pub(super) fn profile_mut(&mut self) -> Option<&mut Profile> {
        self.profile.as_deref_mut()
    }

    /// Removes and returns the profile, for example because the member has a new generation.
    pub(in crate::membership) fn take_profile(&mut self) -> Option<Box<Profile>> {
        self.profile.take()
    }

    pub(in crate::membership) fn health(&self) -> Option<&Health> {
        self.health.as_deref()
    }

    pub(in crate::membership) fn health_mut(&mut self) -> &mut Health {
        self.health.get_or_insert_default()
    }

    pub(in crate::membership) fn existing_health_mut(&mut self) -> Option<&mut Health> {
        self.health.as_deref_mut()
    }

    pub(in crate::membership) fn refutations(&self) -> Refutations {
        self.health().map_or_else(Refutations::default, |health| health.refutations)
    }

    pub(in crate::membership) fn verdict(&self) -> Option<&Verdict> {
        self.health()?.verdict.as_deref()
    }

    pub(in crate::membership) fn verdict_mut(&mut self) -> Option<&mut Verdict> {
        self.health.as_mut()?.verdict.as_deref_mut()
    }

    pub(super) fn clear_verdict(&mut self) {
        if let Some(health) = &mut self.health {
            health.verdict = None;
        }
    }

    /// Records a ping from the member.
    pub(in crate::membership) fn record_ping(&mut self, now: Instant) {
        self.last_ping = CoarseInstant::at(now);
    }

    /// Returns when the member last sent a ping, with a resolution of 16 ms.
    pub(in crate::membership) fn last_ping(&self, now: Instant) -> Option<Instant> {
        self.last_ping.before(now)
    }

    /// Whether the member sent a ping after `since`.
    pub(in crate::membership) fn was_heard_after(&self, since: Instant, now: Instant) -> bool {
        self.last_ping.is_between(since, now)
    }
}

/// A compact timestamp with a resolution of 16 ms that wraps around after two years. Zero means never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CoarseInstant(u32);

impl CoarseInstant {
    fn at(instant: Instant) -> Self {
        Self(((instant.as_micros() >> 14) as u32).max(1))
    }

    /// Converts the timestamp to an instant, assuming that it is within the two years before `now`.
    fn before(self, now: Instant) -> Option<Instant> {
        let ago = u64::from(Self::at(now).0.wrapping_sub(self.0)) << 14;
        (self.0 > 0).then(|| Instant::from_micros(now.as_micros().saturating_sub(ago)))
    }

    /// Whether the timestamp is after `start`, and not after `end`. Without the upper bound, an old timestamp would
    /// seem to lie in the future for a year at a time.
    fn is_between(self, start: Instant, end: Instant) -> bool {
        let since_start = |time: Self| time.0.wrapping_sub(Self::at(start).0);
        self.0 > 0 && start < end && (1..=since_start(Self::at(end))).contains(&since_start(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coarse_instants_compare_across_wraparound() {
        let end = 1_u64 << (32 + 14);
        for base in [1 << 20, end - (1 << 20), end, 5 * end - 20_000] {
            let (at, later) = (Instant::from_micros(base), Instant::from_micros(base + 40_000));
            assert!(CoarseInstant::at(later).is_between(at, later), "{base}");
            assert!(!CoarseInstant::at(at).is_between(later, at), "{base}");
            assert!(!CoarseInstant::at(at).is_between(at, later), "{base}");
            assert!(!CoarseInstant::default().is_between(at, later), "{base}");
        }
    }

    #[test]
    fn announced_version_does_not_count_as_a_profile() {
        let mut state = MemberState::new();
        state.expect_profile(0);
        assert_eq!(state.profile, None);
        state.expect_profile(3);
        assert_eq!((state.profile(), state.profile_version()), (None, 3));
    }
}
