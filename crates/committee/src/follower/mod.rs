//! The follower: a member without a vote, to which one seat sends the decisions.

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::BEAT;
use crate::machine::Machine;

#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// Whether the application wants to follow the committee without a seat.
    follows: bool,
    /// Whether this member has stopped asking for decisions, so that its state may be far behind.
    is_dormant: bool,
    /// When the seat that this member turns to was heard last.
    heard_at: Instant,
}

impl Follower {
    pub(crate) fn follows(&self) -> bool {
        self.follows
    }

    pub(crate) fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    /// Notes that the state is kept current again. Returns whether it was not.
    pub(crate) fn wake(&mut self) -> bool {
        std::mem::take(&mut self.is_dormant)
    }

    pub(crate) fn hear(&mut self, now: Instant) {
        self.heard_at = now;
    }
}

impl<M: Machine> Committee<M> {
    /// Follows the committee without a seat, or no longer. A member that asks for a decision follows by itself.
    pub fn follow(&mut self, now: Instant, follows: bool) {
        if follows && !self.follower.follows && !self.has_vote() {
            self.heartbeat.schedule(now);
        }
        self.follower.follows = follows;
    }

    /// Asks one of these seats for what is missing. It is the same seat as long as that answers.
    pub(crate) fn poll_source(&mut self, now: Instant, mut seats: Vec<NodeId>) {
        if seats.iter().any(|id| !self.links.is_down(*id)) {
            seats.retain(|id| !self.links.is_down(*id));
        }
        if seats.is_empty() {
            // There is nobody to ask. News of a committee wake this member.
            return self.heartbeat.stop();
        }
        if !self.needs_decisions() {
            self.follower.is_dormant = self.state.is_some();
            return self.heartbeat.stop();
        }

        // The seat that was asked may have restarted, and lack the state too.
        let silence = now.since(self.follower.heard_at);
        let is_unanswered = self.state.is_none() && !self.learner.is_receiving() && silence >= BEAT / 4;
        if is_unanswered || silence > 2 * BEAT || self.is_answer_overdue(now) {
            self.heartbeat.rotate();
            self.learner.drop_transfer();
        }
        if self.state.is_none() || self.follower.is_dormant {
            self.heartbeat.schedule(now + BEAT / 4);
        }
        self.send([self.heartbeat.pick(&seats)], &self.missing());
    }

    fn needs_decisions(&self) -> bool {
        let is_wanted = self.wanted().contains(&self.me) || self.log_generation.is_some();
        let is_asking = !self.requests.is_empty() || self.reads.len() > 0;
        // A state that nobody keeps current would hide a later list of seats, which may name this member.
        is_wanted || self.follower.follows || is_asking || self.later_notice().is_some()
    }

    /// Asks again at once, because the seat that sends this member the decisions may have stopped.
    pub(crate) fn doubt_source(&mut self, now: Instant) {
        if !self.has_vote() && !self.learner.is_receiving() && self.heartbeat.poll_timeout().is_some() {
            self.heartbeat.schedule(now);
        }
    }
}
