//! The timeouts of a round: how long this seat waits for a proposal, and for further votes.
//!
//! Tendermint is safe whenever a timeout expires, so ending one early can cost a round, but never changes a quorum.

use std::time::Duration;

use arc_malachitebft_core_types::{Round, Timeout, TimeoutKind, VoteType};
use gossip_core::Instant;

use super::Consensus;
use crate::wire::context::SeatIndex;

/// Time for which round 0 waits for its proposal.
const PROPOSE_TIMEOUT_MS: u64 = 250;
/// Time for which round 0 waits for further votes, after a quorum has voted without agreeing.
const VOTE_TIMEOUT_MS: u64 = 100;
/// Growth of the propose and vote timeouts with each round.
const TIMEOUT_INCREMENT_MS: u64 = 100;
/// Upper limit of the propose and vote timeouts, before `timeout_margin`, the extra time for slow disks and links, is
/// added.
const MAX_TIMEOUT_MS: u64 = 3000;

/// A timeout that the Tendermint state machine (the driver) has asked for.
pub(super) struct Timer {
    started_at: Instant,
    duration: Duration,
    pub(super) timeout: Timeout,
}

impl Timer {
    pub(super) fn new(now: Instant, timeout: Timeout, margin: Duration) -> Self {
        Self { started_at: now, duration: base_duration(timeout) + margin, timeout }
    }
}

impl Consensus {
    pub(super) fn start_timer(&mut self, now: Instant, timeout: Timeout) {
        self.timers.push(Timer::new(now, timeout, self.margin(timeout)));
    }

    /// When a timer expires. It is due immediately once it waits only for seats that are down or have left.
    pub(super) fn deadline(&self, timer: &Timer) -> Instant {
        if self.waits_only_for_down_seats(timer.timeout) { timer.started_at } else { timer.started_at + timer.duration }
    }

    fn waits_only_for_down_seats(&self, timeout: Timeout) -> bool {
        match timeout.kind {
            _ if self.down_seats_mask == 0 => false,
            TimeoutKind::Propose => self.is_down(self.proposer(timeout.round)),
            // The failure detector may be wrong. Once each seat has had its turn, rounds wait in full again, so that
            // they cannot fail at the speed of the network.
            _ if timeout.round.as_i64() >= self.seats.len() as i64 => false,
            TimeoutKind::Prevote => self.have_live_seats_voted(VoteType::Prevote, timeout.round),
            _ => self.have_live_seats_voted(VoteType::Precommit, timeout.round),
        }
    }

    fn have_live_seats_voted(&self, kind: VoteType, round: Round) -> bool {
        let Some(votes) = self.driver.votes().per_round(round) else { return false };
        let has_voted =
            |seat: SeatIndex| votes.received_votes().iter().any(|vote| vote.kind == kind && vote.by == seat);
        (0..self.seats.len()).map(|index| SeatIndex(index as u8)).all(|seat| self.is_down(seat) || has_voted(seat))
    }

    /// The extra time of a timeout, for slow disks and links.
    ///
    /// A wait for votes is part of the measured round. With the whole margin, each round would lengthen the next one.
    /// But the wait for prevotes can begin before the proposal has left the proposer's disk, if a seat has voted nil.
    fn margin(&self, timeout: Timeout) -> Duration {
        let vote_margin = self.timeout_margin / 8;
        match timeout.kind {
            TimeoutKind::Propose => self.timeout_margin.max(self.proposal_margin),
            TimeoutKind::Prevote => vote_margin.max(self.proposal_margin),
            _ => vote_margin,
        }
    }
}

/// The duration of a timeout without a margin. It grows with each round, so that some round is long enough for slow
/// links.
fn base_duration(timeout: Timeout) -> Duration {
    let base_ms = if timeout.kind == TimeoutKind::Propose { PROPOSE_TIMEOUT_MS } else { VOTE_TIMEOUT_MS };
    let round = u64::from(timeout.round.as_u32().unwrap_or(0));
    Duration::from_millis((base_ms + TIMEOUT_INCREMENT_MS * round).min(MAX_TIMEOUT_MS))
}
