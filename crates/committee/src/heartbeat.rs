//! The heartbeat: the regular work of all roles.

use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::message::Message;

/// Time between two heartbeats of a committee that has nothing to decide.
pub(crate) const BEAT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    /// `None` while this member has nothing to do with the committee.
    at: Option<Instant>,
    /// Selects the seat that this member turns to.
    turn: usize,
}

impl Heartbeat {
    pub(crate) fn schedule(&mut self, at: Instant) {
        self.at = Some(at);
    }

    pub(crate) fn stop(&mut self) {
        self.at = None;
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Turns to the next seat.
    pub(crate) fn rotate(&mut self) {
        self.turn += 1;
    }

    /// The seat whose turn it is, of a list that is not empty.
    pub(crate) fn pick(&self, seats: &[NodeId]) -> NodeId {
        seats[self.turn % seats.len()]
    }
}

impl<M: Machine> Committee<M> {
    /// Does the regular work if it is due. A member with a seat tells one other seat where it is.
    pub(crate) fn beat(&mut self, now: Instant) {
        if self.heartbeat.at.is_none_or(|at| at > now) {
            return;
        }
        self.heartbeat.schedule(now + BEAT);
        self.forget_idle_learners(now);
        self.review_versions(now);
        self.claim_seat(now);
        self.watch_rival(now);
        if self.has_vote() {
            // All members of the cluster may have restarted with an empty map.
            self.discovery.announce();
        }
        self.drop_outdated();

        let others = self.sources();
        if self.is_outdated() && !self.learner.is_receiving() {
            self.heartbeat.schedule(now + BEAT / 4);
            self.send(others, &self.missing());
        } else if !self.has_vote() {
            self.poll_source();
        } else if !others.is_empty() {
            self.heartbeat.rotate();
            self.send([self.heartbeat.pick(&others)], &Message::At(self.next_height()));
        }
    }
}
