//! Consensus metrics: decision counts and latencies, each seat's participation, and the remaining fault tolerance.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::context::SeatIndex;
use crate::wire::decision::Decision;

/// Counters since this member started, from [`Committee::stats`]. They only advance while it has a seat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Number of decisions.
    pub decisions: u64,
    /// Total number of rounds. A decision takes one, unless a proposer or a link fails.
    pub rounds: u64,
    /// Total latency, measured from when this seat first learns of a height until its decision.
    pub time: Duration,
    /// Number of decisions that took at most each of [`Self::LIMITS`].
    pub within: [u64; 6],
}

impl Stats {
    /// The limits of [`Self::within`], in milliseconds.
    pub const LIMITS: [u64; 6] = [2, 10, 50, 250, 1000, 5000];
}

/// For each seat, bitmaps of the recent heights at which its vote was expected and received. Bit 0 is the next height.
#[derive(Debug, Default)]
pub(crate) struct Participation(BTreeMap<NodeId, (u64, u64)>);

impl Participation {
    /// Records a vote for the height that is `age` before the next one.
    pub(crate) fn voted(&mut self, seat: NodeId, age: u64) {
        if let Some((_, received)) = self.0.get_mut(&seat).filter(|_| age < 64) {
            *received |= 1 << age;
        }
    }
}

impl<M: Machine> Committee<M> {
    /// The counters of decisions.
    pub fn stats(&self) -> &Stats {
        &self.voter.stats
    }

    /// Returns the fraction of the last 63 decisions for which this member received a seat's vote, excluding those that
    /// did not need it. Returns `None` if no decision remains, or if this member has no seat.
    pub fn participation(&self, seat: NodeId) -> Option<f64> {
        let (expected, received) = self.voter.participation.0.get(&seat).filter(|_| self.has_vote())?;
        let (expected, received) = (((expected | received) >> 1).count_ones(), (received >> 1).count_ones());
        (expected > 0).then(|| f64::from(received) / f64::from(expected))
    }

    /// Returns how many more seats can fail before the committee becomes read-only, or `None` if it already is or does
    /// not exist.
    ///
    /// A seat that has lost its log counts as failed. A seat with a failing disk, or one that is not catching up, also
    /// lowers the number, but does not make the committee read-only because it may resume voting at any moment.
    pub fn spare<P: Peer>(&self, node: &Node<P>) -> Option<usize> {
        let seats = self.seats();
        let takes_part =
            |id: NodeId| self.reaches(node, id) && !self.history.has_diverged(id) && !self.has_lost_vote(id);
        let counts = |id: NodeId| if id == self.me { self.has_vote() } else { takes_part(id) };
        let spare =
            seats.iter().filter(|id| counts(**id)).count().checked_sub(self.faults().quorum(seats.len()).max(1))?;
        let is_impaired = |id: NodeId| self.has_failing_disk(id) || self.seats_behind().any(|(behind, _)| behind == id);
        let impaired = seats.iter().filter(|id| is_impaired(**id) && counts(**id)).count();
        (!self.is_outvoted()).then_some(spare.saturating_sub(impaired))
    }

    /// Counts a decision, before it is applied.
    pub(crate) fn record_stats(&mut self, now: Instant, decision: &Decision) {
        let (Some(state), Some(consensus)) = (&self.state, &self.voter.consensus) else { return };
        let Some(began) = consensus.started_at else { return };
        let (stats, time) = (&mut self.voter.stats, now.since(began));
        stats.decisions += 1;
        stats.rounds += u64::from(decision.round.as_u32().unwrap_or(0)) + 1;
        stats.time += time;
        for (count, limit) in stats.within.iter_mut().zip(Stats::LIMITS) {
            *count += u64::from(time <= Duration::from_millis(limit));
        }
        self.voter.participation.0.retain(|id, _| state.seats.iter().any(|seat| seat.id == *id));
        for (seat, index) in state.seats.iter().zip(0..) {
            let is_known = self.voter.participation.0.contains_key(&seat.id);
            let (expected, received) = self.voter.participation.0.entry(seat.id).or_default();
            *expected = (*expected | u64::from(is_known && consensus.expects_prevote_from(SeatIndex(index)))) << 1;
            *received <<= 1;
        }
    }
}
