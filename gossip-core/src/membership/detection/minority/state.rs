//! The state that determines whether a verdict (a declaration that a member is down) is tentative, and whether it is
//! still recent enough to be gossiped.

use super::write_off::IdSet;
use crate::time::Instant;

#[derive(Debug, Default)]
pub(in crate::membership) struct Minority {
    /// The last time that this node could reach only a minority of the members. All failures declared up to then are
    /// tentative.
    pub(super) last_at: Option<Instant>,
    /// When a member last responded after a long outage, which may mean that a partition healed.
    pub(super) recovered_at: Instant,
    /// A random base for ping numbers. A ping that rechecks a member tentatively declared down uses this base plus the
    /// member's row index.
    pub(super) first_number: Option<u32>,
    pub(super) majority_since: Option<Instant>,
    pub(in crate::membership) written_off: IdSet,
    /// The members that this node first saw while it had no majority. They cannot belong to the other side of a
    /// partition, so even a minority may stop counting them after they fail.
    pub(in crate::membership) newcomers: IdSet,
}

impl Minority {
    pub(in crate::membership) fn recovered_at(&self) -> Instant {
        self.recovered_at
    }

    pub(in crate::membership) fn record_recovery(&mut self, now: Instant) {
        self.recovered_at = now;
    }
}

/// The progress of a *recheck*: the pings that test whether a member tentatively declared down is still unresponsive.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Recheck {
    pub(super) unanswered_pings: u8,
    pub(super) pinged_at: Instant,
    /// When a recheck last confirmed that the member is unresponsive.
    pub(super) confirmed_at: Instant,
}
