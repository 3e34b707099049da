//! Local notes on each member, for failure detection, events and the comparison of tables. They are apart from the
//! rows, so that packets need not read past them.

use alloc::boxed::Box;

use super::allowance::Allowance;
use super::checks;
use super::coordinates::PackedCoordinate;
use super::lenience::Lenience;
use super::row::{NONE, Verdict};
use super::selection::WEIGHT;
use crate::event::BatchPlace;
use crate::path::RoundTrip;
use crate::time::Instant;

/// Metadata, hints and zone of a member.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Profile {
    /// Newest version that was announced.
    pub(super) newest: u64,
    /// Version of the data held here; 0 if none has arrived.
    pub(crate) version: u64,
    pub(crate) metadata: Box<[u8]>,
    pub(crate) hints: Box<[u8]>,
    /// Name of the zone; empty if there is none.
    pub(crate) zone: Box<[u8]>,
}

#[derive(Debug)]
pub(super) struct Notes {
    /// Present once the member announced a profile.
    profile: Option<Box<Profile>>,
    trouble: Option<Box<Trouble>>,
    pub(super) event: BatchPlace,
    /// When the member last sent a ping.
    heard: Coarse,
    pub(super) rtt: RoundTrip,
    /// Network coordinate that the member reported.
    pub(super) place: Option<PackedCoordinate>,
    /// Index in the table's list of live or down members.
    pub(super) drawn_at: u32,
    /// Index of the member's open check, or [`checks::NONE`].
    pub(super) check: u16,
    /// Number of the last received table page that listed the member.
    pub(super) page: u16,
    /// How often the member is chosen for gossip, relative to others.
    pub(super) weight: u16,
}

const _: () = assert!(size_of::<Notes>() <= 48);

/// Notes that only the few members with some trouble need.
#[derive(Debug, Default)]
pub(super) struct Trouble {
    pub(super) lenience: Lenience,
    /// Limits how many down verdicts by this member are followed up, and how many claims that it left.
    pub(super) claims: Allowance,
    /// Limits how many suspicions reported by this member are followed up.
    pub(super) suspicions: Allowance,
    /// When the member last answered although others reported it down.
    pub(super) dismissed: Option<Instant>,
    /// When frames are sent to the member again.
    pub(super) frames_again: Instant,
    /// Why the member is down.
    pub(super) verdict: Option<Box<Verdict>>,
}

impl Notes {
    pub(super) fn new() -> Self {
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
    pub(super) fn profile_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.newest)
    }

    /// Notes that a version was announced.
    pub(super) fn expect_profile(&mut self, version: u64) {
        if version > 0 || self.profile.is_some() {
            self.profile.get_or_insert_default().newest = version;
        }
    }

    /// Returns the profile, once it has arrived.
    pub(super) fn profile(&self) -> Option<&Profile> {
        self.profile.as_deref().filter(|profile| profile.version > 0)
    }

    /// Returns the zone that the member reported; empty if there is none, or none has arrived yet.
    pub(super) fn zone(&self) -> &[u8] {
        self.profile.as_ref().map_or(&[], |profile| &profile.zone)
    }

    /// Version of the profile held here; 0 if none has arrived.
    pub(super) fn held_version(&self) -> u64 {
        self.profile.as_ref().map_or(0, |profile| profile.version)
    }

    pub(super) fn set_profile(&mut self, profile: Profile) {
        self.profile = Some(Box::new(profile));
    }

    /// Removes the profile. Another generation of the member has its own.
    pub(super) fn drop_profile(&mut self) -> Option<Box<Profile>> {
        self.profile.take()
    }

    pub(super) fn trouble(&self) -> Option<&Trouble> {
        self.trouble.as_deref()
    }

    pub(super) fn trouble_mut(&mut self) -> &mut Trouble {
        self.trouble.get_or_insert_default()
    }

    pub(super) fn trouble_mut_if(&mut self) -> Option<&mut Trouble> {
        self.trouble.as_deref_mut()
    }

    pub(super) fn lenience(&self) -> Lenience {
        self.trouble().map_or_else(Lenience::default, |trouble| trouble.lenience)
    }

    pub(super) fn verdict(&self) -> Option<&Verdict> {
        self.trouble()?.verdict.as_deref()
    }

    pub(super) fn verdict_mut(&mut self) -> Option<&mut Verdict> {
        self.trouble.as_mut()?.verdict.as_deref_mut()
    }

    pub(super) fn clear_verdict(&mut self) {
        if let Some(trouble) = &mut self.trouble {
            trouble.verdict = None;
        }
    }

    /// Notes that the member sent a ping.
    pub(super) fn hear(&mut self, now: Instant) {
        self.heard = Coarse::at(now);
    }

    /// When the member last sent a ping, to 16 ms.
    pub(super) fn heard(&self, now: Instant) -> Option<Instant> {
        self.heard.before(now)
    }

    /// Whether the member sent a ping after `since`.
    pub(super) fn was_heard_after(&self, since: Instant) -> bool {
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
