//! Pings that other members promised. If one does not arrive, this node pings the member at once.

use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::Identity;
use crate::membership::table::row::MemberIndex;
use crate::time::Instant;

/// Maximum number of open promises; further ones are ignored. A member promises pings to its observers alone, so a node
/// holds about as many promises as a member has observers.
const MAX_PROMISES: usize = 256;

#[derive(Clone, Copy, Debug)]
pub(in crate::membership) struct Promise {
    pub(in crate::membership) index: MemberIndex,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) expected: Instant,
    /// When the promise counts as broken.
    due: Instant,
}

/// The open promises, the last one of each member.
#[derive(Debug, Default)]
pub(in crate::membership) struct Promises {
    open: Vec<Promise>,
    /// No promise is broken before this time.
    next: Option<Instant>,
}

impl Promises {
    /// Notes that the member will send its next ping at `expected`. The ping may take up to `grace` longer.
    pub(super) fn note(&mut self, index: MemberIndex, member: Identity, expected: Instant, grace: Duration) {
        let due = expected + grace;
        let promise = Promise { index, member, expected, due };
        match self.open.iter().position(|open| open.index == index) {
            Some(at) => self.open[at] = promise,
            None if self.open.len() < MAX_PROMISES => self.open.push(promise),
            None => return,
        }
        self.next = self.open.iter().map(|open| open.due).min();
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    /// Removes and returns a broken promise.
    pub(in crate::membership) fn broken(&mut self, now: Instant) -> Option<Promise> {
        self.next.filter(|next| *next <= now)?;
        if let Some(at) = self.open.iter().position(|open| open.due <= now) {
            return Some(self.open.swap_remove(at));
        }
        self.next = self.open.iter().map(|open| open.due).min();
        None
    }

    /// Postpones all promises that would be broken before `until`.
    pub(super) fn put_off(&mut self, until: Instant) {
        for open in self.open.iter_mut().filter(|open| open.due < until) {
            (open.expected, open.due) = (until, until);
        }
        self.next = self.next.map(|next| next.max(until));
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
    fn a_promise_that_is_kept_is_replaced_by_the_next() {
        let member = Identity::new(NodeId::from_name("a"), 1);
        let mut promises = Promises::default();
        promises.note(MemberIndex(1), member, at(4), Duration::from_secs(1));
        promises.note(MemberIndex(1), member, at(8), Duration::from_secs(1));
        assert!(promises.broken(at(8)).is_none());
        assert_eq!(promises.broken(at(9)).map(|promise| promise.index), Some(MemberIndex(1)));
        assert!(promises.broken(at(20)).is_none() && promises.poll_timeout().is_none());
    }
}
