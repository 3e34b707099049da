//! The interface for protocols that run on top of a node and use only its public API.

use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// A sans-IO protocol on top of a node, such as a task queue or a consensus group. The node's driver also drives its
/// layers, by passing them every event and calling them when their deadlines expire.
///
/// `gossip_handle::Handle::try_attach` does this for the async adapters, and `gossip_sim::lab` for simulated clusters.
pub trait Layer<P: Peer> {
    /// Returns the port for this layer's direct messages. It must be less than [`crate::direct::PORTS`].
    fn port(&self) -> u8;

    /// Whether this layer handles direct messages on `port`. A layer composed of other layers uses several ports.
    fn uses_port(&self, port: u8) -> bool {
        port == self.port()
    }

    /// Handles an event from the node. Returns true if the layer consumed the event. A layer consumes direct messages
    /// to its port, and the outcomes of the direct messages that it sent.
    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool;

    /// Handles all expired timers.
    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant);

    /// Returns the next time at which [`Self::handle_timeout`] must be called.
    fn poll_timeout(&self) -> Option<Instant>;

    /// Whether the layer has output for the application. Each layer has its own method for retrieving it.
    fn has_news(&self) -> bool;
}
