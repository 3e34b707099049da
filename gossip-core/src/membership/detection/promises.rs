//! Tracks expected heartbeats. A ping can *promise* when its sender will next ping this node. If that ping is overdue,
//! the promise is *broken*, and this node probes the sender immediately.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::Identity;
use crate::membership::table::row::MemberIndex;
use crate::time::Instant;

/// Maximum number of pending promises (announced heartbeats). At the limit, promises from additional members are
/// ignored. Members send promises only to their few observers, so a node usually has far fewer.
const MAX_PROMISES: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Promise {
    pub(in crate::membership) index: MemberIndex,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) expected: Instant,
    /// When the promised ping counts as overdue.
    deadline: Instant,
}

/// The heartbeats that members have promised to send to this node. Only the latest promise of each member is kept.
#[derive(Debug, Default)]
pub(in crate::membership) struct Promises {
    open: Vec<Promise>,
    /// A lower bound on the deadlines of all promised pings, used to set the timer.
    next_deadline: Option<Instant>,
}

impl Promises {
    /// Records that the member's next ping is due at `expected`, with a grace period of `grace`.
    pub(super) fn insert(&mut self, index: MemberIndex, member: Identity, expected: Instant, grace: Duration) {
        let deadline = expected + grace;
        let promise = Promise { index, member, expected, deadline };
        match self.open.iter().position(|open| open.index == index) {
            Some(at) => self.open[at] = promise,
            None if self.open.len() < MAX_PROMISES => self.open.push(promise),
            None => return,
        }
        self.next_deadline = self.open.iter().map(|open| open.deadline).min();
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Removes and returns a promise whose ping is overdue.
    pub(in crate::membership) fn pop_broken(&mut self, now: Instant) -> Option<Promise> {
        self.next_deadline.filter(|next| *next <= now)?;
        if let Some(at) = self.open.iter().position(|open| open.deadline <= now) {
            return Some(self.open.swap_remove(at));
        }
        self.next_deadline = self.open.iter().map(|open| open.deadline).min();
        None
    }

    /// Extends all deadlines to at least `until`.
    pub(super) fn postpone(&mut self, until: Instant) {
        for open in self.open.iter_mut().filter(|open| open.deadline < until) {
            open.expected = until;
            open.deadline = until;
        }
        self.next_deadline = self.next_deadline.map(|next| next.max(until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn new_promise_replaces_the_previous_deadline() {
        let member = Identity::new(NodeId::from_name("a"), 1);
        let mut promises = Promises::default();
        promises.insert(MemberIndex(1), member, at(4), Duration::from_secs(1));
        promises.insert(MemberIndex(1), member, at(8), Duration::from_secs(1));
        assert!(promises.pop_broken(at(8)).is_none());
        assert_eq!(promises.pop_broken(at(9)).map(|promise| promise.index), Some(MemberIndex(1)));
        assert!(promises.pop_broken(at(20)).is_none() && promises.poll_timeout().is_none());
    }
}
