//! Defers the acks of received direct messages until the application has persisted them.

use gossip_collections::{BTreeSet, VecDeque};

use crate::identity::Identity;
use crate::time::Instant;

/// Maximum number of unsaved messages. Additional messages are rejected.
const MAX_UNSAVED: usize = 4096;

/// The sender of a message, and its sequence number.
type Name = (Identity, u64);

#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The port whose messages are saved.
    pub(super) port: Option<u8>,
    /// The unsaved messages, in order of delivery to the application.
    arrivals: VecDeque<Name>,
    /// The messages whose senders are still waiting for a result.
    open: BTreeSet<Name>,
    /// Deadlines of pending messages from this node to itself, which bypass the outbox.
    own: VecDeque<(Instant, Name)>,
}

impl Unsaved {
    pub(super) fn refuses(&self, port: u8) -> bool {
        self.port == Some(port) && self.arrivals.len() >= MAX_UNSAVED
    }

    /// Records an accepted message, and returns whether its ack must be deferred.
    pub(super) fn hold(&mut self, port: u8, name: Name) -> bool {
        if self.port != Some(port) {
            return false;
        }
        self.arrivals.push_back(name);
        self.open.insert(name);
        true
    }

    pub(super) fn set_own_deadline(&mut self, name: Name, deadline: Instant) {
        self.own.push_back((deadline, name));
    }

    pub(super) fn contains(&self, name: Name) -> bool {
        self.open.contains(&name)
    }

    /// Returns the pending messages from this node to itself.
    pub(super) fn own(&self) -> impl Iterator<Item = Name> {
        self.own.iter().map(|(_, name)| *name)
    }

    /// Removes the oldest message. Returns it if its sender still needs the result.
    pub(super) fn pop_saved(&mut self) -> Option<Name> {
        let name = self.arrivals.pop_front()?;
        if self.own().next() == Some(name) {
            self.own.pop_front();
        }
        self.open.remove(&name).then_some(name)
    }

    /// Removes and returns the next timed-out message from this node to itself.
    pub(super) fn pop_overdue(&mut self, now: Instant) -> Option<Name> {
        self.poll_timeout().filter(|deadline| *deadline <= now)?;
        let (_, name) = self.own.pop_front()?;
        self.open.remove(&name);
        Some(name)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.own.front().map(|(deadline, _)| *deadline)
    }
}
