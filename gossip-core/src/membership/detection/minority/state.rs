//! The times that decide whether a verdict is tentative, and whether it is fresh.

use super::write_off::IdSet;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(in crate::membership) struct Minority {
    /// When this node was last in a minority. The verdicts up to then are tentative.
    pub(super) last_at: Option<Instant>,
    /// When a member last answered after a long silence. A cut may have healed then.
    pub(super) returned_at: Instant,
    /// The ping number of a recheck is this random number plus the member's row.
    pub(super) first_number: Option<u32>,
    pub(super) majority_since: Option<Instant>,
    pub(in crate::membership) written_off: IdSet,
    /// The members that this node has first met while it had no majority.
    pub(in crate::membership) newcomers: IdSet,
}

impl Minority {
    pub(in crate::membership) fn returned_at(&self) -> Instant {
        self.returned_at
    }

    pub(in crate::membership) fn note_return(&mut self, now: Instant) {
        self.returned_at = now;
    }
}

/// The recheck of one tentative verdict.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Recheck {
    pub(super) unanswered_pings: u8,
    pub(super) pinged_at: Instant,
    /// When a recheck last found the member silent.
    pub(super) confirmed_at: Instant,
}
