//! The follower role: a non-voting member (a learner, in Raft's terms) that receives decisions from one seat.

use gossip_core::Instant;

use crate::committee::Committee;
use crate::machine::Machine;

#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// Whether the application has asked to follow the committee without a seat.
    follows: bool,
    /// Whether this member has stopped requesting decisions, so its state may be far behind.
    is_dormant: bool,
}

impl Follower {
    pub(crate) fn follows(&self) -> bool {
        self.follows
    }

    pub(crate) fn is_dormant(&self) -> bool {
        self.is_dormant
    }

    /// Marks the follower as active. Returns whether it was dormant.
    pub(crate) fn wake(&mut self) -> bool {
        std::mem::take(&mut self.is_dormant)
    }
}

impl<M: Machine> Committee<M> {
    /// Starts or stops following the committee without a seat. Submitting a command starts following automatically.
    pub fn follow(&mut self, now: Instant, follows: bool) {
        if follows && !self.follower.follows && !self.has_vote() {
            self.heartbeat.schedule(now);
        }
        self.follower.follows = follows;
    }

    /// Requests missing decisions from the source, which also keeps the feed alive.
    pub(crate) fn poll_source(&mut self) {
        if self.sources().is_empty() {
            // There is no member to ask. Discovering a committee restarts the heartbeat.
            return self.heartbeat.stop();
        }
        if !self.needs_decisions() {
            self.follower.is_dormant = self.state.is_some();
            return self.heartbeat.stop();
        }
        self.source.ask();
    }

    /// Returns whether this non-voting member is waiting for a current state or for a command's result.
    pub(crate) fn awaits_decisions(&self) -> bool {
        let is_lacking = self.state.is_none() || self.follower.is_dormant || !self.requests.is_empty();
        is_lacking && !self.has_vote() && self.heartbeat.poll_timeout().is_some() && self.needs_decisions()
    }

    fn needs_decisions(&self) -> bool {
        let is_wanted = self.wanted().contains(&self.me) || self.log_generation.is_some();
        let is_asking = !self.requests.is_empty() || self.reads.len() > 0;
        // A stale state would hide a newer list of seats, which may include this member.
        is_wanted || self.follower.follows || is_asking || self.newer_notice().is_some()
    }

    /// Polls again immediately, because the seat that sends this member the decisions may have stopped.
    pub(crate) fn recheck_source(&mut self, now: Instant) {
        if !self.has_vote() && !self.receiver.is_receiving() && self.heartbeat.poll_timeout().is_some() {
            self.heartbeat.schedule(now);
        }
    }
}
