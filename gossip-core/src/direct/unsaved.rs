//! Defers the acks of received direct messages until the application has persisted them.

use gossip_collections::{BTreeSet, VecDeque};

use crate::identity::Identity;
use crate::time::Instant;

/// Maximum number of unsaved messages. Additional messages are rejected.
const MAX_UNSAVED: usize = 4096;

/// The sender of a message, and its sequence number.
type MessageKey = (Identity, u64);

#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The port, if any, whose messages are acknowledged only after the application has persisted them.
    pub(super) port: Option<u8>,
    /// The unsaved messages, in order of delivery to the application.
    arrivals: VecDeque<MessageKey>,
    /// The unsaved messages whose senders are still waiting for a result.
    open: BTreeSet<MessageKey>,
    /// Deadlines of pending messages from this node to itself, which bypass the outbox.
    own: VecDeque<(Instant, MessageKey)>,
}

impl Unsaved {
    pub(super) fn refuses(&self, port: u8) -> bool {
        self.port == Some(port) && self.arrivals.len() >= MAX_UNSAVED
    }

    /// Records an accepted message, and returns whether its ack must be deferred.
    pub(super) fn hold(&mut self, port: u8, key: MessageKey) -> bool {
        if self.port != Some(port) {
            return false;
        }
        self.arrivals.push_back(key);
        self.open.insert(key);
        true
    }

    pub(super) fn set_own_deadline(&mut self, key: MessageKey, deadline: Instant) {
        self.own.push_back((deadline, key));
    }

    pub(super) fn contains(&self, key: MessageKey) -> bool {
        self.open.contains(&key)
    }

    /// Returns the pending messages from this node to itself.
    pub(super) fn own(&self) -> impl Iterator<Item = MessageKey> {
        self.own.iter().map(|(_, key)| *key)
    }

    /// Removes the oldest unsaved message, which the application has now persisted. Returns its key if the sender is
    /// still waiting for the result.
    pub(super) fn pop_saved(&mut self) -> Option<MessageKey> {
        let key = self.arrivals.pop_front()?;
        if self.own().next() == Some(key) {
            self.own.pop_front();
        }
        self.open.remove(&key).then_some(key)
    }

    /// Removes and returns the next timed-out message from this node to itself.
    pub(super) fn pop_overdue(&mut self, now: Instant) -> Option<MessageKey> {
        self.poll_timeout().filter(|deadline| *deadline <= now)?;
        let (_, key) = self.own.pop_front()?;
        self.open.remove(&key);
        Some(key)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.own.front().map(|(deadline, _)| *deadline)
    }
}
