//! Which seats have been sent which of this member's undecided commands. The node repeats them, so each goes once.

use std::collections::BTreeMap;
use std::ops::Range;

use gossip_core::{Instant, NodeId};

/// By the number of the command and the seat: when it was sent.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<(u64, NodeId), Instant>);

impl Copies {
    pub(super) fn insert(&mut self, now: Instant, seat: NodeId, numbers: Range<u64>) {
        self.0.extend(numbers.map(|number| ((number, seat), now)));
    }

    pub(super) fn sent_at(&self, seat: NodeId, number: u64) -> Option<Instant> {
        self.0.get(&(number, seat)).copied()
    }

    pub(super) fn remove_below(&mut self, number: u64) {
        while let Some(first) = self.0.first_entry().filter(|first| first.key().0 < number) {
            first.remove();
        }
    }

    /// Forgets the copies for a seat, because some were lost.
    pub(crate) fn forget(&mut self, seat: NodeId) {
        self.0.retain(|(_, other), _| *other != seat);
    }
}
