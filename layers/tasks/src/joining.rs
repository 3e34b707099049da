//! Briefly delays task submissions and lookups while a member is joining, so that it does not mistake itself for a
//! single-member cluster.

use gossip_core::{Instant, Node, Peer};

use crate::owner::recovery::JOIN_WAIT;
use crate::tasks::Tasks;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Joining {
    /// Calls wait until this time.
    Until(Instant),
    /// The wait has timed out, and calls use only local state.
    Overdue,
    Done,
}

impl Joining {
    pub(crate) fn waits_until(self) -> Option<Instant> {
        if let Self::Until(end) = self { Some(end) } else { None }
    }
}

impl Tasks {
    /// Reports that this member does not know its cluster yet.
    ///
    /// Until [`Tasks::end_joining`], but for at most five seconds, no task is reported as replicated or as unknown.
    /// After that, new tasks are [under-replicated](crate::Copies::is_short).
    pub fn begin_joining(&mut self, now: Instant) {
        self.joining = Joining::Until(now + JOIN_WAIT);
    }

    /// Reports that this member knows its cluster.
    pub fn end_joining<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.run_command(node, now, |tasks| tasks.stop_waiting(Joining::Done));
    }

    /// Returns whether [`Tasks::end_joining`] has yet to be called.
    pub fn is_joining(&self) -> bool {
        self.joining != Joining::Done
    }

    /// Returns whether this member has accepted tasks but has not met the members that should replicate them.
    pub(crate) fn has_unshared_submits(&self) -> bool {
        self.is_joining() && self.counters.submitted > 0 && self.is_alone()
    }

    /// Whether no other member is live.
    pub fn is_alone(&self) -> bool {
        self.cluster.live().all(|member| member == self.me.id)
    }

    pub(crate) fn handle_joining(&mut self) {
        if self.joining.waits_until().is_some_and(|end| end <= self.now) {
            self.stop_waiting(Joining::Overdue);
        }
    }

    fn stop_waiting(&mut self, joining: Joining) {
        self.joining = joining;
        self.check_pending_submits();
        self.continue_lookups();
    }
}
