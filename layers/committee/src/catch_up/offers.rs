//! In Byzantine mode, selects the seat from which a lagging member downloads a snapshot.
//!
//! A snapshot is large and can only be verified once it is complete, so seats take turns and a faulty one cannot block
//! catch-up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Instant, NodeId};

/// Time for which an offer remains valid.
const OFFER_TTL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The seats that have sent parts of a newer snapshot, and when.
    offered: BTreeMap<NodeId, Instant>,
    /// The seats that were tried since the last progress. None is retried until an honest seat has had a turn.
    tried: BTreeSet<NodeId>,
}

impl Offers {
    /// Records an offer, and returns the number of seats that have made one.
    pub(super) fn add(&mut self, now: Instant, seat: NodeId) -> usize {
        self.offered.retain(|_, at| now.since(*at) < OFFER_TTL);
        self.offered.insert(seat, now);
        self.offered.len()
    }

    /// Gives a seat its turn, unless it has already had one. Any `honest_threshold` seats include an honest one.
    pub(super) fn take_turn(&mut self, seat: NodeId, honest_threshold: usize) -> bool {
        if self.tried.len() >= honest_threshold {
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
        assert_eq!(offers.add(Instant::ZERO + OFFER_TTL, liar), 1);
        assert_eq!([liar, liar, honest, liar].map(|seat| offers.take_turn(seat, 2)), [true, false, true, true]);
    }
}
