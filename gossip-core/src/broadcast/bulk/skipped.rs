//! Old messages whose payloads are fetched only if the application asks for them.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::time::Instant;

/// A message has to be older by this time, because its age is not exact.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(in crate::broadcast) struct Skipped {
    /// Messages from before this time are skipped.
    pub(in crate::broadcast) before: Option<Instant>,
    /// Their places in the history, which limits their number.
    pub(super) places: VecDeque<u64>,
}

impl Skipped {
    pub(super) fn covers(&self, born: Instant) -> bool {
        self.before.is_some_and(|before| born + AGE_TOLERANCE < before)
    }

    /// Adds a place, and forgets those that have left the history.
    pub(super) fn insert(&mut self, place: u64, first_kept: u64) {
        while self.places.front().is_some_and(|oldest| *oldest < first_kept) {
            self.places.pop_front();
        }
        self.places.push_back(place);
    }
}
