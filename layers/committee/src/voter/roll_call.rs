//! Roll call: asks which seats will keep voting. The member table is not sufficient, because a live member may have
//! lost its log, and a shutdown takes time to propagate.
//!
//! A roll call is a read query with a flag in its counter. It only guides the
//! selection of seats, and neither decisions nor reads depend on it.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::requests::reads::QueryId;
use crate::state::Seat;
use crate::wire::message::Message;

/// Minimum interval between two queries to a member.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The bit in a query's counter that marks a roll call.
const ROLL_CALL_FLAG: u64 = 1 << 48;
/// Sentinel log generation that a retiring member reports.
pub(crate) const RETIRING: u64 = u64::MAX;

/// A member's response to [`Committee::call_roll`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Presence {
    /// It has a seat, and the log of that seat.
    Voting,
    /// It is about to stop.
    Retiring,
    /// It has not responded, or cannot vote.
    Absent,
}

#[derive(Debug, Default)]
pub(crate) struct RollCall {
    number: u64,
    repeat_at: Instant,
    /// The generation in which each responder's log was created.
    responses: BTreeMap<NodeId, u64>,
}

pub(crate) fn is_roll_call((_, counter): QueryId) -> bool {
    counter & ROLL_CALL_FLAG != 0
}

impl<M: Machine> Committee<M> {
    /// Asks the current and designated seats for their [`Self::presence`], and discards their earlier responses.
    pub fn call_roll<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.voter.roll_call.number += 1;
        self.voter.roll_call.responses.clear();
        self.voter.roll_call.repeat_at = now;
        self.repeat_roll_call(node, now);
    }

    /// Repeats the query to members that have not responded, if that is due. They may not have known of this member
    /// yet.
    pub fn repeat_roll_call<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        if now < self.voter.roll_call.repeat_at {
            return;
        }
        self.start_clock(now);
        self.voter.roll_call.repeat_at = now + RETRY_INTERVAL;
        for id in self.others_and_wanted() {
            if !self.voter.roll_call.responses.contains_key(&id) {
                self.outbox.send_without_sync(id, Message::NeedBound(self.roll_call_query()));
            }
        }
        self.make_progress(node, now);
    }

    /// Returns a member's response to the last roll call.
    pub fn presence(&self, id: NodeId) -> Presence {
        let born = match (id == self.me, self.voter.is_retiring) {
            (true, true) => Some(RETIRING),
            (true, false) => self.log_generation,
            (false, _) => self.voter.roll_call.responses.get(&id).copied(),
        };
        let has_seat = |born| self.state.as_ref().is_some_and(|state| state.seat_index(Seat { id, born }).is_some());
        match born {
            Some(RETIRING) => Presence::Retiring,
            _ if self.has_failing_disk(id) => Presence::Absent,
            Some(born) if has_seat(born) => Presence::Voting,
            _ => Presence::Absent,
        }
    }

    pub(crate) fn handle_presence(&mut self, by: Seat, query: QueryId) {
        if query == self.roll_call_query() && self.others_and_wanted().contains(&by.id) {
            self.voter.roll_call.responses.insert(by.id, by.born);
        }
    }

    fn roll_call_query(&self) -> QueryId {
        (self.requests.generation(), ROLL_CALL_FLAG | self.voter.roll_call.number)
    }

    /// The seats and the wanted members, without this one.
    pub(crate) fn others_and_wanted(&self) -> Vec<NodeId> {
        let mut ids = self.other_seats();
        ids.extend(self.wanted().iter().filter(|id| **id != self.me));
        ids.sort_unstable();
        ids.dedup();
        ids
    }
}
