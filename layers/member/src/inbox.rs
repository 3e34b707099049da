//! The inbox, which queues direct messages until the application reads them.
//!
//! The node acknowledges a message once it is on disk, or immediately if there is no disk, so the inbox must never drop
//! one. Instead it applies backpressure: the node rejects new messages while the inbox is full or cannot be persisted.

use std::collections::VecDeque;
use std::sync::Arc;

use gossip_core::reserved::port::MESSAGES;
use gossip_core::{Event, Node, NodeId, Peer};

/// Maximum number of unread messages.
pub(crate) const CAPACITY: usize = 1024;

/// A direct message in the [`Inbox`].
// Exhaustive: programs construct and destructure it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InboxMessage {
    /// The sender.
    pub from: NodeId,
    /// The content.
    pub data: Arc<[u8]>,
}

/// The unread direct messages on the port [`MESSAGES`], from [`Services::inbox`](crate::Services::inbox). They are
/// numbered from 1 in each run of the member.
#[derive(Debug)]
pub struct Inbox {
    unread: VecDeque<InboxMessage>,
    /// Number of messages that were removed in this run.
    removed: u64,
    /// Number of arrivals and removals in this run.
    revision: u64,
    /// Number of arrivals in this run.
    arrived: u64,
    /// The revision created by the last message from another member.
    remote_revision: u64,
    /// Whether messages have arrived since the reader was last notified.
    has_arrivals: bool,
    is_refusing: bool,
    /// Whether the final write to disk has begun. A message read after that would be redelivered in the next run.
    is_frozen: bool,
}

impl Inbox {
    pub(crate) fn new(unread: Vec<InboxMessage>) -> Self {
        Self {
            unread: unread.into(),
            removed: 0,
            revision: 0,
            arrived: 0,
            remote_revision: 0,
            has_arrivals: false,
            is_refusing: false,
            is_frozen: false,
        }
    }

    /// The number of unread messages.
    pub fn waiting(&self) -> usize {
        self.unread.len()
    }

    /// Returns how many more messages the node may accept.
    pub fn room(&self) -> usize {
        if self.is_refusing { 0 } else { CAPACITY.saturating_sub(self.unread.len()) }
    }

    /// Returns the first message after `number`, with its own number, without removing it. Once a member with a disk is
    /// [closed](crate::Services::close), it keeps its messages for the next run.
    pub fn after(&self, number: u64) -> Option<(u64, &InboxMessage)> {
        let number = number.max(self.removed);
        let letter = self.unread.get(usize::try_from(number - self.removed).ok()?)?;
        (!self.is_frozen).then(|| (number + 1, letter))
    }

    /// Removes the messages up to and including number `through`. Returns how many were removed.
    pub fn remove<P: Peer>(&mut self, node: &mut Node<P>, through: u64) -> usize {
        if self.is_frozen {
            return 0;
        }
        let count = through.saturating_sub(self.removed).min(self.unread.len() as u64);
        self.unread.drain(..count as usize);
        self.removed += count;
        self.revision += count;
        node.set_inbox_room(MESSAGES, self.room());
        count as usize
    }

    /// Queues the event if it is a message for the inbox. Returns whether it was.
    pub(crate) fn handle_event<P>(&mut self, me: NodeId, event: &Event<P>) -> bool {
        let Event::Direct(message) = event else { return false };
        if message.port != MESSAGES {
            return false;
        }
        self.unread.push_back(InboxMessage { from: message.from.id, data: Arc::clone(&message.data) });
        self.revision += 1;
        self.arrived += 1;
        if message.from.id != me {
            self.remote_revision = self.revision;
        }
        self.has_arrivals = true;
        true
    }

    /// Makes the node reject all messages, or accept them up to the remaining capacity.
    pub(crate) fn set_refusing<P: Peer>(&mut self, node: &mut Node<P>, is_refusing: bool) {
        self.is_refusing = is_refusing;
        node.set_inbox_room(MESSAGES, self.room());
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.is_refusing
    }

    pub(crate) fn has_arrivals(&self) -> bool {
        self.has_arrivals
    }

    pub(crate) fn take_arrivals(&mut self) -> bool {
        std::mem::take(&mut self.has_arrivals)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn remote_revision(&self) -> u64 {
        self.remote_revision
    }

    pub(crate) fn arrived(&self) -> u64 {
        self.arrived
    }

    pub(crate) fn letters(&self) -> Vec<InboxMessage> {
        self.unread.iter().cloned().collect()
    }

    pub(crate) fn freeze(&mut self) {
        self.is_frozen = true;
    }
}
