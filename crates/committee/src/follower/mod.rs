//! The follower: a member without a vote, to which one seat sends the decisions.

use gossip_core::Instant;

use crate::committee::Committee;
use crate::machine::Machine;

#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// Whether the application wants to follow the committee without a seat.
    follows: bool,
    /// Whether this member has stopped asking for decisions, so that its state may be far behind.
    is_dormant: bool,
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
}

impl<M: Machine> Committee<M> {
    /// Follows the committee without a seat, or no longer. A member that asks for a decision follows by itself.
    pub fn follow(&mut self, now: Instant, follows: bool) {
        if follows && !self.follower.follows && !self.has_vote() {
            self.heartbeat.schedule(now);
        }
        self.follower.follows = follows;
    }

    /// Asks the source for what is missing, which also keeps its feed going.
    pub(crate) fn poll_source(&mut self) {
        if self.sources().is_empty() {
            // There is nobody to ask. News of a committee wake this member.
            return self.heartbeat.stop();
        }
        if !self.needs_decisions() {
            self.follower.is_dormant = self.state.is_some();
            return self.heartbeat.stop();
        }
        self.source.ask();
    }

    /// Whether this member has no seat, and waits for a current state or for the result of a command.
    pub(crate) fn awaits_decisions(&self) -> bool {
        let is_lacking = self.state.is_none() || self.follower.is_dormant || !self.requests.is_empty();
        is_lacking && !self.has_vote() && self.heartbeat.poll_timeout().is_some() && self.needs_decisions()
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
