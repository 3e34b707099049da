//! Protocols above the node, which use its public API only.

use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// A protocol above a node, such as a task queue or a committee. It does no I/O. The program that drives the node also
/// drives its layers: it hands them each event of the node, and calls them when their deadline has passed.
///
/// `gossip_handle::Handle::attach` does so for the async adapters, and `gossip_sim::lab` in simulated clusters.
pub trait Layer<P: Peer> {
    /// Port of this layer's direct messages, below [`crate::direct::PORTS`].
    fn port(&self) -> u8;

    /// Whether direct messages to this port are for this layer. A layer that is made of others has several ports.
    fn uses_port(&self, port: u8) -> bool {
        port == self.port()
    }

    /// Handles an event of the node. Returns true if the event was for this layer alone: a direct message to its port, or
    /// the outcome of one that it sent.
    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool;

    /// Acts on every deadline that has passed.
    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant);

    /// The next deadline.
    fn poll_timeout(&self) -> Option<Instant>;

    /// Whether the layer has news for the application, which takes them by a method of the layer's own.
    fn has_news(&self) -> bool;
}
