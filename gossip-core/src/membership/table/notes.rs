//! Local notes on each member, for failure detection, events and the comparison of tables. They are apart from the
//! rows, so that packets need not read past them.

use alloc::boxed::Box;

use super::row::{NONE, Verdict};
use super::selection::WEIGHT;
use crate::event::BatchPlace;
use crate::membership::detection::allowance::Allowance;
use crate::membership::detection::checks;
use crate::membership::detection::minority::state::Recheck;
use crate::membership::detection::timing::peer_delay::{AckDelay, Refutations};
use crate::membership::paths::coordinates::PackedCoordinate;
use crate::path::{RoundTrip, Stream};
use crate::time::Instant;

/// Metadata, hints and zone of a member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// Newest version that was announced.
    pub(in crate::membership) newest: u64,
    /// Version of the data held here; 0 if none has arrived.
    pub(crate) version: u64,
    /// Whether the newest version has arrived, and exceeds this node's limits.
    pub(in crate::membership) is_refused: bool,
    pub(crate) metadata: Box<[u8]>,
    pub(crate) hints: Box<[u8]>,
    /// Name of the zone; empty if there is none.
    pub(crate) zone: Box<[u8]>,
    /// Hash of that name, or else of the zone that the metadata names.
    #[cfg(feature = "broadcast")]
    pub(in crate::membership) zone_hash: Option<core::num::NonZeroU32>,
}

#[derive(Debug)]
pub(in crate::membership) struct Notes {
    /// Present once the member announced a profile.
    profile: Option<Box<Profile>>,
    trouble: Option<Box<Trouble>>,
    pub(in crate::membership) event: BatchPlace,
    /// When the member last sent a ping.
    heard: Coarse,
    pub(in crate::membership) rtt: RoundTrip,
    /// Network coordinate that the member reported.
    pub(in crate::membership) place: Option<PackedCoordinate>,
    /// Index in the table's list of live or down members.
    pub(super) drawn_at: u32,
    /// Index of the member's open check, or [`checks::NONE`].
    pub(in crate::membership) check: u16,
    /// Number of the last received table page that listed the member.
    pub(in crate::membership) page: u16,
    /// How often the member is chosen for gossip, relative to others.
    pub(in crate::membership) weight: u16,
}

const _: () = assert!(size_of::<Notes>() <= 48);

/// Notes that only the few members with some trouble need.
#[derive(Debug, Default)]
pub(in crate::membership) struct Trouble {
    pub(in crate::membership) refutations: Refutations,
    pub(in crate::membership) ack_delay: AckDelay,
    /// Limits how many down verdicts by this member are followed up, and how many claims that it left.
    pub(in crate::membership) claims: Allowance,
    /// Limits how many suspicions reported by this member are followed up.
    pub(in crate::membership) suspicions: Allowance,
    /// When the member last answered although others reported it down.
    pub(in crate::membership) dismissed: Option<Instant>,
    /// The stream lane to the member, once a protocol has reported on it.
    pub(in crate::membership) stream: Stream,
    #[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
    pub(in crate::membership) rates: crate::path::link::Rates,
    pub(in crate::membership) recheck: Recheck,
    /// Why the member is down.
    pub(in crate::membership) verdict: Option<Box<Verdict>>,
}

impl Notes {
    pub(in crate::membership) fn new() -> Self {
        Self {
            profile: None,
            trouble: None,
            event: BatchPlace::default(),
            heard: Coarse::default(),
            rtt: RoundTrip::default(),
            place: None,
            drawn_at: NONE,
            check: checks::NONE,
            page: 0,
            weight: WEIGHT,
        }
    }

    /// Newest version of the profile that was announced. The profile held here may be older or missing.
    pub(in crate::membership) fn profile_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.newest)
    }

    /// Notes that a version was announced.
    pub(super) fn expect_profile(&mut self, version: u64) {
        if version > 0 || self.profile.is_some() {
            let profile = self.profile.get_or_insert_default();
            profile.is_refused &= profile.newest == version;
            profile.newest = version;
        }
    }

    /// Stops waiting for the newest version of the profile.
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

    /// Returns the zone that the member reported; empty if there is none, or none has arrived yet.
    pub(in crate::membership) fn zone(&self) -> &[u8] {
        self.profile.as_ref().map_or(&[], |profile| &profile.zone)
    }

    /// Version of the profile held here; 0 if none has arrived.
    pub(in crate::membership) fn held_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.version)
    }

    pub(in crate::membership) fn set_profile(&mut self, profile: Profile) {
        self.profile = Some(Box::new(profile));
    }

    #[cfg(feature = "broadcast")]
    pub(super) fn profile_mut(&mut self) -> Option<&mut Profile> {
        self.profile.as_deref_mut()
    }

    /// Removes the profile. Another generation of the member has its own.
    pub(in crate::membership) fn drop_profile(&mut self) -> Option<Box<Profile>> {
        self.profile.take()
    }

    pub(in crate::membership) fn trouble(&self) -> Option<&Trouble> {
        self.trouble.as_deref()
    }

    pub(in crate::membership) fn trouble_mut(&mut self) -> &mut Trouble {
        self.trouble.get_or_insert_default()
    }

    pub(in crate::membership) fn trouble_mut_if(&mut self) -> Option<&mut Trouble> {
        self.trouble.as_deref_mut()
    }

    pub(in crate::membership) fn refutations(&self) -> Refutations {
        self.trouble().map_or_else(Refutations::default, |trouble| trouble.refutations)
    }

    pub(in crate::membership) fn verdict(&self) -> Option<&Verdict> {
        self.trouble()?.verdict.as_deref()
    }

    pub(in crate::membership) fn verdict_mut(&mut self) -> Option<&mut Verdict> {
        self.trouble.as_mut()?.verdict.as_deref_mut()
    }

    pub(super) fn clear_verdict(&mut self) {
        if let Some(trouble) = &mut self.trouble {
            trouble.verdict = None;
        }
    }

    /// Notes that the member sent a ping.
    pub(in crate::membership) fn hear(&mut self, now: Instant) {
        self.heard = Coarse::at(now);
    }

    /// When the member last sent a ping, to 16 ms.
    pub(in crate::membership) fn heard(&self, now: Instant) -> Option<Instant> {
        self.heard.before(now)
    }

    /// Whether the member sent a ping after `since`.
    pub(in crate::membership) fn was_heard_after(&self, since: Instant) -> bool {
        self.heard.is_after(Coarse::at(since))
    }
}

/// A time in steps of 16 ms that wraps around after two years. It can order two times less than a year apart. 0 means
/// never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Coarse(u32);

impl Coarse {
    fn at(instant: Instant) -> Self {
        Self(((instant.as_micros() >> 14) as u32).max(1))
    }

    /// Returns the time, taken to be within the two years before `now`.
    fn before(self, now: Instant) -> Option<Instant> {
        let ago = u64::from(Self::at(now).0.wrapping_sub(self.0)) << 14;
        (self.0 > 0).then(|| Instant::from_micros(now.as_micros().saturating_sub(ago)))
    }

    fn is_after(self, other: Self) -> bool {
        self.0 > 0 && self.0.wrapping_sub(other.0) as i32 > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_of_two_moments_is_told_over_the_end_of_the_circle() {
        let end = 1_u64 << (32 + 14);
        for base in [1 << 20, end - (1 << 20), end, 5 * end - 20_000] {
            let (at, later) = (Instant::from_micros(base), Instant::from_micros(base + 40_000));
            assert!(Coarse::at(later).is_after(Coarse::at(at)), "{base}");
            assert!(!Coarse::at(at).is_after(Coarse::at(later)), "{base}");
            assert!(!Coarse::at(at).is_after(Coarse::at(at)), "{base}");
            assert!(!Coarse::default().is_after(Coarse::at(at)), "{base}");
        }
    }

    #[test]
    fn a_version_that_was_heard_of_is_no_profile_yet() {
        let mut notes = Notes::new();
        notes.expect_profile(0);
        assert_eq!(notes.profile, None);
        notes.expect_profile(3);
        assert_eq!((notes.profile(), notes.profile_version()), (None, 3));
    }
}
