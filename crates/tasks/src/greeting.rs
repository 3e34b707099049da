//! Greetings: members that do not know this protocol can keep no tasks. A member greets another one before it relies on
//! it for the first time. One that gets the greeting and does not return it is passed over from then on.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::outbox::Sent;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Time to return a greeting.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Greetings {
    /// Members that have sent anything.
    heard: BTreeSet<NodeId>,
    /// Members that were greeted, and when their time is over. The time begins once the greeting has arrived.
    greeted: BTreeMap<NodeId, Option<Instant>>,
    /// Members whose greeting could not be returned, because this member considered them down.
    owed: BTreeSet<NodeId>,
}

impl Greetings {
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.heard.remove(&member);
        self.greeted.remove(&member);
    }

    pub(crate) fn has_heard(&self, member: NodeId) -> bool {
        self.heard.contains(&member)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.greeted.values().flatten().min().copied()
    }
}

impl Tasks {
    /// Greets a member, unless it was heard before. Returns whether it was.
    pub(crate) fn greet(&mut self, to: NodeId) -> bool {
        let is_known = self.greetings.has_heard(to);
        if !is_known && !self.greetings.greeted.contains_key(&to) {
            self.greetings.greeted.insert(to, None);
            self.say(to, &Message::Hello { asks: true }, Sent::Hello);
        }
        is_known
    }

    /// Returns a greeting.
    pub(crate) fn greet_back(&mut self, to: NodeId) {
        self.greetings.owed.remove(&to);
        self.say(to, &Message::Hello { asks: false }, Sent::Answer);
    }

    /// A greeting could not be returned. It is, once the member is back.
    pub(crate) fn owe_greeting(&mut self, to: NodeId) {
        self.greetings.owed.insert(to);
    }

    /// A member is back, or new.
    pub(crate) fn welcome(&mut self, member: NodeId) {
        if self.greetings.owed.contains(&member) {
            self.greet_back(member);
        }
    }

    /// The fate of a greeting.
    pub(crate) fn greeted(&mut self, to: NodeId, has_arrived: bool) {
        if !has_arrived {
            self.greetings.greeted.remove(&to);
        } else if let Some(end) = self.greetings.greeted.get_mut(&to) {
            *end = Some(self.now + PATIENCE);
        }
    }

    /// A member has sent something, so it takes part.
    pub(crate) fn hear(&mut self, from: NodeId) {
        if !self.greetings.heard.insert(from) {
            return;
        }
        self.greetings.greeted.remove(&from);
        if self.cluster.pass_over(from, false) {
            self.rebalance(&BTreeSet::new());
        }
        let promised: Vec<_> = self.pending_submits.keys().copied().collect();
        promised.into_iter().for_each(|id| self.check_pending_submit(id));
    }

    /// Passes over members that do not return their greeting.
    pub(crate) fn handle_greetings(&mut self) {
        let now = self.now;
        let is_over = |end: &Option<Instant>| end.is_some_and(|end| end <= now);
        let silent = self.greetings.greeted.iter().filter(|(_, end)| is_over(end)).map(|(id, _)| *id);
        let silent: Vec<NodeId> = silent.collect();
        let mut is_new = false;
        for id in silent {
            // It stays in the list, without an end, so that it is not greeted again.
            self.greetings.greeted.insert(id, None);
            is_new |= self.cluster.pass_over(id, true);
        }
        if is_new {
            self.rebalance(&BTreeSet::new());
        }
    }
}
