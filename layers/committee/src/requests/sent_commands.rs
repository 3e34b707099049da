//! Tracks which of this member's undecided commands were sent to which seats.
//!
//! The node retransmits direct messages, so each command is normally sent to a seat only once.

use std::collections::BTreeMap;
use std::ops::Range;

use gossip_core::{Instant, NodeId};

/// The send time, by command number and seat.
#[derive(Debug, Default)]
pub(crate) struct SentCommands(BTreeMap<(u64, NodeId), Instant>);

impl SentCommands {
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

    /// Clears the records for a seat after a message to it was lost.
    pub(crate) fn forget(&mut self, seat: NodeId) {
        self.0.retain(|(_, other), _| *other != seat);
    }
}
