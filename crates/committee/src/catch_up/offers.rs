//! Chooses the seat whose state a member takes, if seats may lie. A state is large, and can only be checked when it is whole.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Instant, NodeId};

/// Time for which an offer counts.
const VALID: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The seats that have sent parts of a later state, and when.
    offered: BTreeMap<NodeId, Instant>,
    /// The seats whose states were taken since the last progress. Each waits until an honest one has had its turn.
    tried: BTreeSet<NodeId>,
}

impl Offers {
    /// Notes an offer, and returns the number of seats that have made one.
    pub(super) fn add(&mut self, now: Instant, seat: NodeId) -> usize {
        self.offered.retain(|_, at| now.since(*at) < VALID);
        self.offered.insert(seat, now);
        self.offered.len()
    }

    /// Gives a seat its turn, unless it has had one. Among `believable` seats one is honest.
    pub(super) fn take_turn(&mut self, seat: NodeId, believable: usize) -> bool {
        if self.tried.len() >= believable {
            self.tried.clear();
        }
        self.tried.insert(seat)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_liar_neither_counts_twice_nor_gets_two_turns_in_a_row() {
        let [liar, honest] = ["liar", "honest"].map(NodeId::from_name);
        let mut offers = Offers::default();
        assert_eq!([liar, liar, honest].map(|seat| offers.add(Instant::ZERO, seat)), [1, 1, 2]);
        assert_eq!(offers.add(Instant::ZERO + VALID, liar), 1);
        assert_eq!([liar, liar, honest, liar].map(|seat| offers.take_turn(seat, 2)), [true, false, true, true]);
    }
}
