//! The committee's periodic timer, which runs maintenance for all roles and lets members detect that they are behind.

use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::message::Message;

/// Heartbeat interval of an idle committee.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Heartbeat {
    /// The next heartbeat, or `None` while this member is not involved with the committee.
    at: Option<Instant>,
    /// Round-robin counter that selects the seat to contact.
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

    /// Advances to the next seat.
    pub(crate) fn rotate(&mut self) {
        self.turn += 1;
    }

    /// Returns the seat whose turn it is. `seats` must not be empty.
    pub(crate) fn pick(&self, seats: &[NodeId]) -> NodeId {
        seats[self.turn % seats.len()]
    }
}

impl<M: Machine> Committee<M> {
    /// Runs periodic maintenance if it is due. A seat also reports its height to one other seat.
    pub(crate) fn handle_heartbeat(&mut self, now: Instant) {
        if self.heartbeat.at.is_none_or(|at| at > now) {
            return;
        }
        self.heartbeat.schedule(now + HEARTBEAT_INTERVAL);
        self.remove_idle_feeds(now);
        self.outbox.outdated.take_if(|outdated| now.since(outdated.heard_at) >= 4 * HEARTBEAT_INTERVAL);
        self.claim_seat(now);
        if self.has_vote() {
            // The whole cluster may have restarted with an empty key-value store.
            self.discovery.announce();
        }
        self.drop_outdated();

        let others = self.sources();
        if self.is_outdated() && !self.receiver.is_receiving() {
            self.heartbeat.schedule(now + HEARTBEAT_INTERVAL / 4);
            self.send(others, &self.next_request());
        } else if !self.has_vote() {
            self.poll_source();
        } else if !others.is_empty() {
            self.heartbeat.rotate();
            self.send([self.heartbeat.pick(&others)], &Message::At(self.next_height()));
        }
    }
}
