//! Greetings: members that do not know this protocol can keep no tasks. A member greets another one before it relies on
//! it for the first time. One that gets the greeting and does not return it is passed over from then on.
//! The returned greeting names the member's version of the protocol, and says whether the member drains.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::links::outbox::Sent;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Version of the protocol. Version 2 has extras, long messages and parts of results. Version 3 has claims, and ranks
/// ends by their outcome. Version 4 has holders, receipts, priorities in offers, and marks tasks that have crashed.
pub(crate) const VERSION: u8 = 4;
/// Added to the version by a member that drains. Version 0.1.2 reads the sum as a later version.
const DRAINS: u8 = 0x80;
/// Added by a member that may have to refuse copies.
const IS_SHORT: u8 = 0x40;
/// Time to return a greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Greetings {
    /// Members that have sent anything.
    heard: BTreeSet<NodeId>,
    /// Members that were greeted, and when their time is over. The time begins once the greeting has arrived.
    greeted: BTreeMap<NodeId, Option<Instant>>,
    /// Members whose greeting could not be returned, because this member considered them down.
    owed: BTreeSet<NodeId>,
    versions: BTreeMap<NodeId, u8>,
    /// Members that are short of memory.
    short: BTreeSet<NodeId>,
    /// Whether this one has told the others that it is.
    pub(crate) was_short: bool,
    /// Members whose version is needed: when they are asked again, and the copies that wait for it.
    awaited: BTreeMap<NodeId, (Instant, BTreeSet<TaskId>)>,
}

impl Greetings {
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.heard.remove(&member);
        self.greeted.remove(&member);
        self.versions.remove(&member);
        self.short.remove(&member);
        self.awaited.remove(&member);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.heard.retain(&is_known);
        self.owed.retain(&is_known);
        self.short.retain(&is_known);
        self.greeted.retain(|id, _| is_known(id));
        self.versions.retain(|id, _| is_known(id));
        self.awaited.retain(|id, _| is_known(id));
    }

    /// Keeps a copy back until the version of its receiver is known. Call it after [`Tasks::version`].
    pub(crate) fn hold_copy(&mut self, to: NodeId, id: TaskId) {
        self.awaited.entry(to).and_modify(|(_, ids)| _ = ids.insert(id));
    }

    /// Whether a member is known to take long messages.
    pub(crate) fn supports_fragments(&self, member: NodeId) -> bool {
        self.versions.get(&member).is_some_and(|version| *version > 1)
    }

    pub(crate) fn is_version_1(&self, member: NodeId) -> bool {
        self.versions.get(&member) == Some(&1)
    }

    /// Whether a member is known to have a version without claims.
    pub(crate) fn is_legacy(&self, member: NodeId) -> bool {
        self.versions.get(&member).is_some_and(|version| *version < 3)
    }

    /// Notes that a member has sent a message that only the current version has.
    pub(crate) fn note_current(&mut self, member: NodeId) {
        self.versions.entry(member).or_insert(VERSION);
    }

    /// Whether a member may refuse a copy after its transport has acknowledged it.
    pub(crate) fn is_short_of_memory(&self, member: NodeId) -> bool {
        self.short.contains(&member)
    }

    pub(crate) fn holds_copies(&self) -> bool {
        self.awaited.values().any(|(_, ids)| !ids.is_empty())
    }

    /// The members that were asked for their version, and have not answered.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.awaited.keys().copied()
    }

    pub(crate) fn has_heard(&self, member: NodeId) -> bool {
        self.heard.contains(&member)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.greeted.values().flatten().chain(self.awaited.values().map(|(at, _)| at)).min().copied()
    }
}

impl Tasks {
    /// Greets a member, unless it was heard before. Returns whether it was.
    pub(crate) fn greet(&mut self, to: NodeId) -> bool {
        let is_known = self.greetings.has_heard(to);
        if !is_known && !self.greetings.greeted.contains_key(&to) {
            self.greetings.greeted.insert(to, None);
            self.queue_message(to, &Message::Hello { asks: true }, Sent::Hello);
        }
        is_known
    }

    /// A member's version of the protocol. If it is not known, the member is asked, and gets new offers after its
    /// answer.
    pub(crate) fn version(&mut self, member: NodeId) -> Option<u8> {
        let version = if member == self.me.id { Some(VERSION) } else { self.greetings.versions.get(&member).copied() };
        if version.is_none() && !self.greetings.awaited.contains_key(&member) && self.cluster.is_live(member) {
            self.ask_version(member);
        }
        version
    }

    /// Whether a member is known to have this version or a later one. It is asked if that is not known.
    pub(crate) fn is_current(&mut self, member: NodeId) -> bool {
        self.version(member).is_some_and(|version| version >= VERSION)
    }

    pub(crate) fn ask_version(&mut self, member: NodeId) {
        self.greetings.awaited.entry(member).or_default().0 = self.now + GREETING_TIMEOUT;
        if self.greet(member) {
            self.queue_message(member, &Message::Hello { asks: true }, Sent::FireAndForget);
        }
    }

    pub(crate) fn handle_version(&mut self, sender: Identity, version: u8) {
        let from = sender.id;
        self.handle_intent(sender, version & DRAINS != 0);
        self.greetings.versions.insert(from, version & !(DRAINS | IS_SHORT));
        _ = if version & IS_SHORT == 0 {
            self.greetings.short.remove(&from)
        } else {
            self.greetings.short.insert(from)
        };
        if let Some((_, ids)) = self.greetings.awaited.remove(&from) {
            ids.into_iter().for_each(|id| self.outbox.queue_copies(from, [id]));
            self.send_offers_to(from);
        }
    }

    /// Handles the answer of version 1. Release 0.1.2 sends the same message unasked, as a probe.
    pub(crate) fn handle_plain_greeting(&mut self, sender: Identity) {
        if self.greetings.awaited.contains_key(&sender.id) && !self.greetings.supports_fragments(sender.id) {
            self.handle_version(sender, 1);
        }
    }

    /// Returns a greeting.
    pub(crate) fn greet_back(&mut self, to: NodeId) {
        self.greetings.owed.remove(&to);
        let mut version = if self.cluster.is_draining { VERSION | DRAINS } else { VERSION };
        if self.is_short_of_memory() {
            version |= IS_SHORT;
        }
        self.queue_message(to, &Message::Version(version), Sent::HelloResponse);
    }

    /// Tells the members that send copies when this one gets short of memory, and when that is over.
    pub(crate) fn announce_memory(&mut self) {
        let is_short = self.is_short_of_memory();
        if core::mem::replace(&mut self.greetings.was_short, is_short) != is_short {
            for member in self.greetings.heard.clone() {
                self.greet_back(member);
            }
        }
    }

    /// A greeting could not be returned. It is, once the member is back.
    pub(crate) fn owe_greeting(&mut self, to: NodeId) {
        self.greetings.owed.insert(to);
    }

    /// A member is back, or new.
    pub(crate) fn send_owed_greeting(&mut self, member: NodeId) {
        if self.greetings.owed.contains(&member) {
            self.greet_back(member);
        }
    }

    /// The fate of a greeting.
    pub(crate) fn greeted(&mut self, to: NodeId, has_arrived: bool) {
        if !has_arrived {
            self.greetings.greeted.remove(&to);
        } else if let Some(end) = self.greetings.greeted.get_mut(&to) {
            *end = Some(self.now + GREETING_TIMEOUT);
        }
    }

    /// A member has sent something, so it takes part.
    pub(crate) fn on_message_from(&mut self, from: NodeId) {
        if !self.greetings.heard.insert(from) {
            return;
        }
        self.greetings.greeted.remove(&from);
        if self.cluster.pass_over(from, false) {
            self.rebalance(&BTreeSet::new());
        }
        self.check_pending_submits();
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
            self.greetings.awaited.remove(&id);
            is_new |= self.cluster.pass_over(id, true);
        }
        let due = self.greetings.awaited.iter().filter(|(_, (at, _))| *at <= now).map(|(id, _)| *id);
        for id in due.collect::<Vec<_>>() {
            self.cluster.note_silence(id);
            self.ask_version(id);
        }
        if is_new {
            self.rebalance(&BTreeSet::new());
        }
    }
}
