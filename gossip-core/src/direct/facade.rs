//! The public, read-only view of pending direct messages.

use super::message::DirectId;
use super::outbox::Outbox;
use super::unsaved::Unsaved;
use crate::peer::Peer;

/// The direct messages in flight, from [`crate::Node::directs`]. Cheap to create.
#[derive(Clone, Copy, Debug)]
pub struct Directs<'a, P: Peer> {
    outbox: &'a Outbox<P>,
    unsaved: &'a Unsaved,
    max_len: usize,
}

impl<'a, P: Peer> Directs<'a, P> {
    pub(super) fn new(outbox: &'a Outbox<P>, unsaved: &'a Unsaved, max_len: usize) -> Self {
        Self { outbox, unsaved, max_len }
    }

    /// Number of messages in flight.
    pub fn pending(&self) -> usize {
        self.outbox.len() + self.unsaved.own().count()
    }

    /// Whether this message is in flight, in which case its [`crate::Event::Sent`] has not been emitted yet.
    pub fn is_pending(&self, id: DirectId) -> bool {
        self.outbox.contains(id) || self.unsaved.own().any(|(me, sequence)| id == DirectId { to: me.id, sequence })
    }

    /// Returns the maximum length, in bytes, of a message that can be sent to any member using only datagrams. A longer
    /// message can only be delivered if both the sender and the recipient support a stream transport.
    pub fn max_len(&self) -> usize {
        self.max_len
    }
}
