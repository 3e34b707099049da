//! Detects seats that are alive but cannot vote, because they have lost their log or cannot write to it.
//!
//! A log can only be lost across a restart, so each member queries a seat once per generation of that seat, and a
//! stable cluster sends nothing. A member whose disk fails notifies the seats itself. This *census* is advisory:
//! neither decisions nor reads depend on it.

pub(crate) mod table;

use gossip_core::{Instant, Node, NodeId, Peer};

use self::table::{CENSUS, FAILING_DISK, NO_VOTE, VOTING};
use crate::committee::Committee;
use crate::machine::Machine;
use crate::signing::Signature;
use crate::state::Seat;
use crate::wire::message::Message;

impl<M: Machine> Committee<M> {
    /// Returns whether a seat is known to have restarted without its log. Only a majority can restore its vote.
    pub fn has_lost_vote(&self, id: NodeId) -> bool {
        self.census.has_lost_vote(id)
    }

    /// Returns whether a member's log writes fail or hang. Only that member and the seats know this.
    pub fn has_failing_disk(&self, id: NodeId) -> bool {
        if id == self.me { self.log.stall.has_failed() } else { self.census.has_failing_disk(id) }
    }

    /// Asks all seats whether they can vote. [`Self::unconfirmed_seats`] has the result.
    pub fn take_census<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.start_clock(now);
        self.request_bounds(CENSUS, self.other_seats().into_iter());
        self.make_progress(node, now);
    }

    /// Returns the seats that have not confirmed their ability to vote since [`Self::take_census`] was called at
    /// `since`.
    pub fn unconfirmed_seats(&self, since: Instant) -> Vec<NodeId> {
        let has_confirmed = |id| id == self.me && self.has_vote() || self.census.has_confirmed_vote(id, since);
        self.seats().into_iter().filter(|id| !has_confirmed(*id) || self.has_failing_disk(*id)).collect()
    }

    /// Returns whether `members` would have a quorum without the [`Self::unconfirmed_seats`]. A member without a seat
    /// counts as a voter, because the current seats remain until it has joined.
    pub fn would_have_quorum(&self, members: &[NodeId], since: Instant) -> bool {
        let unconfirmed = self.unconfirmed_seats(since);
        members.iter().filter(|id| !unconfirmed.contains(id)).count() >= self.faults().quorum(members.len())
    }

    /// Detects restarted seats, and sends the queries that are due.
    pub(crate) fn review_census<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let seats = self.seats();
        let announced = self.discovery.notice().map_or(0, |notice| notice.height);
        let changed = self.state.as_ref().map_or(announced, |state| state.changed.max(announced));
        self.census.prune(now, &seats, changed);
        for member in seats.iter().filter_map(|id| node.members().get(*id)) {
            let began_log = self.seat_generation(member.id) == Some(member.generation);
            self.census.record_generation(now, member.id, member.generation, began_log);
        }

        while let Some(id) = self.census.take_due(now) {
            if id == self.me {
                self.census.record_vote(now, id, self.own_index().is_some());
            } else {
                self.outbox.send_without_sync(id, Message::NeedBound(CENSUS));
            }
        }
    }

    /// Notifies all seats that this member's disk has failed or recovered.
    pub(crate) fn broadcast_vote_status(&mut self) {
        self.other_seats().into_iter().for_each(|seat| self.send_vote_status(seat));
    }

    pub(crate) fn send_vote_status(&mut self, to: NodeId) {
        let height = match self.own_index() {
            _ if self.log.stall.has_failed() => FAILING_DISK,
            None => NO_VOTE,
            Some(_) if self.can_sign() => VOTING,
            // The seat cannot vote now, but will again once it is started with its key pair.
            Some(_) => return,
        };
        let born = self.log_generation.unwrap_or(0);
        self.outbox
            .send_without_sync(to, Message::Bound { query: CENSUS, born, height, signature: Signature::default() });
    }

    pub(crate) fn handle_vote_status(&mut self, now: Instant, by: Seat, height: u64) {
        let seat_generation = self.seat_generation(by.id);
        let has_vote = match height {
            FAILING_DISK => {
                if !self.census.has_failing_disk(by.id) && self.seats().contains(&by.id) {
                    // A report that the disk has recovered may have overtaken this one.
                    self.outbox.send_without_sync(by.id, Message::NeedBound(CENSUS));
                }
                return self.census.record_disk_status(now, by.id, true);
            }
            VOTING => true,
            // A new seat may not know yet that its request was decided.
            NO_VOTE => by.born > 0 && seat_generation == Some(by.born),
            _ => return,
        };
        self.census.record_disk_status(now, by.id, false);
        self.census.record_vote(now, by.id, has_vote);
    }

    /// Returns the generation in which a seat's log was created, or `None` if that member has no seat or this one has
    /// no state.
    pub fn seat_generation(&self, id: NodeId) -> Option<u64> {
        self.state.as_ref()?.seats.iter().find(|seat| seat.id == id).map(|seat| seat.born)
    }
}
