//! Direct access to the node, for operations without a method, for layered protocols and for adapters.

use gossip_core::{Instant, Layer, Node, Peer};

use crate::attached::Attached;
use crate::handle::Handle;
use crate::ports::PortError;

/// # Accessing and extending the node
impl<P: Peer> Handle<P> {
    /// Like [`Handle::with`], for reading only. It costs less, because it does not wake the adapter.
    pub fn inspect<R>(&self, f: impl FnOnce(&Node<P>, Instant) -> R) -> R {
        self.shared().read(|state| f(state.node.node(), self.shared().now()))
    }

    /// Locks the node and calls `f` with it and the current time. Then passes its events to the subscribers and lets
    /// the adapter send. Use this for operations that have no dedicated method.
    ///
    /// `f` must be quick and must not use this handle, which would deadlock. Only [`Handle::id`] is safe there.
    pub fn with<R>(&self, f: impl FnOnce(&mut Node<P>, Instant) -> R) -> R {
        self.run(|state, now| f(state.node.node_mut(), now))
    }

    /// Runs a protocol on top of the node, for as long as the node runs.
    ///
    /// # Errors
    /// Returns an error if one of its ports is in use or does not exist.
    pub fn try_attach<L: Layer<P> + Send + 'static>(&self, layer: L) -> Result<Attached<P, L>, PortError> {
        let ports: Vec<u8> = (0..=u8::MAX).filter(|port| layer.uses_port(*port)).collect();
        let layer = self.run(|state, _| {
            ports.iter().try_for_each(|port| state.check_port(*port))?;
            Ok(state.layers.add(ports, layer))
        });
        Ok(Attached::new(self.clone(), layer?))
    }

    /// Delegates a port to an attached protocol that limits its messages using
    /// [`Node::set_inbox_room`]. `room` is the initial limit. The protocol must not
    /// list the port in [`Layer::uses_port`]: those ports have no limit.
    ///
    /// # Errors
    /// Returns an error if the port is in use or does not exist.
    pub fn delegate_port(&self, port: u8, room: usize) -> Result<(), PortError> {
        self.run(|state, _| {
            state.check_port(port)?;
            state.inboxes.delegated[usize::from(port)] = true;
            state.node.node_mut().set_inbox_room(port, room);
            Ok(())
        })
    }

    /// For adapters: reports the result of resolving a contact from [`Turn::poll_lookup`](crate::Turn::poll_lookup).
    /// Omit this node's own addresses.
    pub fn handle_resolved(&self, contact: &str, found: Result<Vec<P>, String>) {
        self.run(|state, now| state.startup.handle_resolved(state.node.node_mut(), now, contact, found));
    }
}
