//! Messages from before this node's start, whose payloads it fetches only when they are needed.
//!
//! They are needed when the application asks for them, and when their holders become fewer. A member that is off may
//! still be owed them, and a joiner does not hear of such members.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::membership::Table;
use crate::peer::Peer;
use crate::time::Instant;

/// A message has to be older by this time, because its age is not exact.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);
/// Number of other members that this node relies on. When one departs, the next still has the payloads.
const MIN_HOLDERS: usize = 2;

#[derive(Debug, Default)]
pub(in crate::broadcast) struct Skipped {
    /// Messages from before this time are skipped. It is `None` once their fetches have begun.
    pub(super) before: Option<Instant>,
    /// Their places in the history, which limits their number.
    pub(super) places: VecDeque<u64>,
}

impl Skipped {
    pub(in crate::broadcast) fn sent_before(time: Instant) -> Self {
        Self { before: Some(time), ..Self::default() }
    }

    pub(super) fn covers<P: Peer>(&self, table: &Table<P>, born: Instant) -> bool {
        self.before.is_some_and(|before| born + AGE_TOLERANCE < before) && table.live().len() > MIN_HOLDERS
    }

    /// Whether this node has to take the place of a holder now.
    #[inline]
    pub(super) fn is_due<P: Peer>(&self, table: &Table<P>) -> bool {
        self.before.is_some() && table.has_seen_departure
    }

    /// Adds a place, and forgets those that have left the history.
    pub(super) fn insert(&mut self, place: u64, first_kept: u64) {
        while self.places.front().is_some_and(|oldest| *oldest < first_kept) {
            self.places.pop_front();
        }
        self.places.push_back(place);
    }
}
