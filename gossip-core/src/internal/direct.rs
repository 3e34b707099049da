//! Private methods for the layers that are built on direct messages.

use super::{Link, StreamHealth};
use crate::identity::NodeId;
use crate::time::Instant;

/// Private methods of [`Node`](crate::Node) for ports and for the path to a member.
pub trait NodeDirectExt {
    /// Rejects all further direct messages on a port. Senders are notified that the inbox is full.
    fn close_port(&mut self, port: u8);

    /// Defers the acks of direct messages on a port until [`Self::acknowledge_saved`] is called, so that the caller can
    /// persist the messages first.
    fn defer_acknowledgements(&mut self, port: u8);

    /// Briefly delays the acks on a port, so that they can be piggybacked on a reply. Do not combine this with
    /// [`Self::defer_acknowledgements`] on the same port.
    fn piggyback_acknowledgements(&mut self, port: u8);

    /// Acknowledges the next `count` direct messages whose acks were deferred, in the order they were delivered as
    /// events.
    fn acknowledge_saved(&mut self, now: Instant, count: usize);

    /// Returns the health of the stream transport to a member. A layer above the node uses this to fall back to
    /// datagrams if its direct messages are not arriving over the stream.
    fn stream_health(&self, now: Instant, to: NodeId) -> StreamHealth;

    /// Returns the measurements of the network path to a member. A layer above the node derives its timeouts and send
    /// window from them.
    fn link(&self, to: NodeId) -> Link;

    /// Returns when this node last resumed after stalling for so long that other members may have declared it down.
    fn resumed_at(&self, now: Instant) -> Instant;
}
