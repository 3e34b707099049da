//! The task protocol's handshake, which detects members that do not support the protocol and so cannot store tasks.
//!
//! A member sends a handshake before it first relies on a peer. A peer that receives it but does not respond is
//! excluded from then on. The response carries the peer's protocol version and whether it is draining.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::links::outbox::Sent;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::Message;

/// The protocol version. A member with a lower one is *outdated*: it keeps its rank, so that all members agree on the
/// owners, but it gets no claims, and no task without retries starts while it is a replica.
pub(crate) const VERSION: u8 = 4;
/// Flag in the version byte: the member is draining.
const DRAINING_FLAG: u8 = 0x80;
/// Flag in the version byte: the member is low on memory and may reject copies.
const LOW_MEMORY_FLAG: u8 = 0x40;
/// Time to respond to a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Handshakes {
    /// Members from which any task message has been received.
    heard: BTreeSet<NodeId>,
    /// Members that were sent a handshake, with its deadline. The timer starts once the handshake is delivered.
    requested: BTreeMap<NodeId, Option<Instant>>,
    /// Members whose handshake could not be answered, because this member considered them down.
    deferred: BTreeSet<NodeId>,
    versions: BTreeMap<NodeId, u8>,
    /// Members that are low on memory.
    low_on_memory: BTreeSet<NodeId>,
    /// Whether this member has announced that it is low on memory.
    pub(crate) was_low_on_memory: bool,
    /// Members whose version is needed, with the time of the next request and the copies that are waiting for it.
    awaited: BTreeMap<NodeId, (Instant, BTreeSet<TaskId>)>,
}

impl Handshakes {
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.heard.remove(&member);
        self.requested.remove(&member);
        self.versions.remove(&member);
        self.low_on_memory.remove(&member);
        self.awaited.remove(&member);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.heard.retain(&is_known);
        self.deferred.retain(&is_known);
        self.low_on_memory.retain(&is_known);
        self.requested.retain(|id, _| is_known(id));
        self.versions.retain(|id, _| is_known(id));
        self.awaited.retain(|id, _| is_known(id));
    }

    /// Holds a copy until its receiver's version is known. Call it after [`Tasks::version`].
    pub(crate) fn hold_copy(&mut self, to: NodeId, id: TaskId) {
        self.awaited.entry(to).and_modify(|(_, ids)| _ = ids.insert(id));
    }

    pub(crate) fn is_outdated(&self, member: NodeId) -> bool {
        self.versions.get(&member).is_some_and(|version| *version < VERSION)
    }

    /// Returns whether a member may reject a copy after its transport has acknowledged it.
    pub(crate) fn is_low_on_memory(&self, member: NodeId) -> bool {
        self.low_on_memory.contains(&member)
    }

    pub(crate) fn holds_copies(&self) -> bool {
        self.awaited.values().any(|(_, ids)| !ids.is_empty())
    }

    /// Returns the members that have not responded to a version request.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = NodeId> {
        self.awaited.keys().copied()
    }

    pub(crate) fn has_heard(&self, member: NodeId) -> bool {
        self.heard.contains(&member)
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.requested.values().flatten().chain(self.awaited.values().map(|(at, _)| at)).min().copied()
    }
}

impl Tasks {
    /// Sends a handshake to a member, unless it has been heard from. Returns whether it has.
    pub(crate) fn send_handshake(&mut self, to: NodeId) -> bool {
        let is_known = self.handshakes.has_heard(to);
        if !is_known && !self.handshakes.requested.contains_key(&to) {
            self.handshakes.requested.insert(to, None);
            self.queue_message(to, &Message::Hello { asks: true }, Sent::Hello);
        }
        is_known
    }

    /// Returns a member's protocol version. If it is unknown, requests it, and sends the member new offers once it
    /// responds.
    pub(crate) fn version(&mut self, member: NodeId) -> Option<u8> {
        let version = if member == self.me.id { Some(VERSION) } else { self.handshakes.versions.get(&member).copied() };
        if version.is_none() && !self.handshakes.awaited.contains_key(&member) && self.cluster.is_live(member) {
            self.request_version(member);
        }
        version
    }

    /// Returns the live members whose version of the task protocol is too old.
    pub fn outdated_members(&self) -> Vec<NodeId> {
        self.cluster.live().filter(|member| self.handshakes.is_outdated(*member)).collect()
    }

    pub(crate) fn request_version(&mut self, member: NodeId) {
        self.handshakes.awaited.entry(member).or_default().0 = self.now + HANDSHAKE_TIMEOUT;
        if self.send_handshake(member) {
            self.queue_message(member, &Message::Hello { asks: true }, Sent::FireAndForget);
        }
    }

    pub(crate) fn handle_version(&mut self, sender: Identity, version: u8) {
        let from = sender.id;
        self.handle_drain_status(sender, version & DRAINING_FLAG != 0);
        self.handshakes.versions.insert(from, version & !(DRAINING_FLAG | LOW_MEMORY_FLAG));
        _ = if version & LOW_MEMORY_FLAG == 0 {
            self.handshakes.low_on_memory.remove(&from)
        } else {
            self.handshakes.low_on_memory.insert(from)
        };
        if let Some((_, ids)) = self.handshakes.awaited.remove(&from) {
            ids.into_iter().for_each(|id| self.outbox.queue_copies(from, [id]));
            self.send_offers_to(from);
        }
    }

    /// Responds to a handshake.
    pub(crate) fn send_handshake_response(&mut self, to: NodeId) {
        self.handshakes.deferred.remove(&to);
        let mut version = if self.cluster.is_draining { VERSION | DRAINING_FLAG } else { VERSION };
        if self.is_low_on_memory() {
            version |= LOW_MEMORY_FLAG;
        }
        self.queue_message(to, &Message::Version(version), Sent::HelloResponse);
    }

    /// Notifies known peers when this member becomes low on memory, and when it recovers.
    pub(crate) fn announce_memory(&mut self) {
        let is_low = self.is_low_on_memory();
        if core::mem::replace(&mut self.handshakes.was_low_on_memory, is_low) != is_low {
            for member in self.handshakes.heard.clone() {
                self.send_handshake_response(member);
            }
        }
    }

    /// Defers a handshake response that could not be sent until the member is back.
    pub(crate) fn defer_handshake_response(&mut self, to: NodeId) {
        self.handshakes.deferred.insert(to);
    }

    /// Sends any deferred handshake response to a member that has joined or returned.
    pub(crate) fn send_deferred_handshake_response(&mut self, member: NodeId) {
        if self.handshakes.deferred.contains(&member) {
            self.send_handshake_response(member);
        }
    }

    /// Handles a handshake's delivery result.
    pub(crate) fn on_handshake_send_result(&mut self, to: NodeId, has_arrived: bool) {
        if !has_arrived {
            self.handshakes.requested.remove(&to);
        } else if let Some(end) = self.handshakes.requested.get_mut(&to) {
            *end = Some(self.now + HANDSHAKE_TIMEOUT);
        }
    }

    /// Records that a member has sent a task message, which proves that it supports the protocol.
    pub(crate) fn on_message_from(&mut self, from: NodeId) {
        if !self.handshakes.heard.insert(from) {
            return;
        }
        self.handshakes.requested.remove(&from);
        if self.cluster.set_unsupported(from, false) {
            self.rebalance(&BTreeSet::new());
        }
        self.check_pending_submits();
    }

    /// Excludes members whose handshake has timed out, and repeats overdue version requests.
    pub(crate) fn handle_handshake_timeouts(&mut self) {
        let now = self.now;
        let is_over = |end: &Option<Instant>| end.is_some_and(|end| end <= now);
        let timed_out = self.handshakes.requested.iter().filter(|(_, end)| is_over(end)).map(|(id, _)| *id);
        let timed_out: Vec<NodeId> = timed_out.collect();
        let mut is_new = false;
        for id in timed_out {
            // Keep the entry without a deadline, so that the handshake is not repeated.
            self.handshakes.requested.insert(id, None);
            self.handshakes.awaited.remove(&id);
            is_new |= self.cluster.set_unsupported(id, true);
        }
        let due = self.handshakes.awaited.iter().filter(|(_, (at, _))| *at <= now).map(|(id, _)| *id);
        for id in due.collect::<Vec<_>>() {
            self.cluster.record_unresponsive(id);
            self.request_version(id);
        }
        if is_new {
            self.rebalance(&BTreeSet::new());
        }
    }
}
