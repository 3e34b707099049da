//! Sending and receiving direct messages. Each port has at most one reader: an inbox or an attached protocol.

use std::fmt;

use gossip_core::direct::PORTS;
use gossip_core::{Bytes, NodeId, Peer};

use crate::handle::Handle;
use crate::inbox::Inbox;
use crate::sending::{SendFailure, Sending};
use crate::shared::State;

/// # Direct messages
impl<P: Peer> Handle<P> {
    /// Sends a message to the inbox of one member's port. See [`Node::send_to`](gossip_core::Node::send_to). The
    /// message is already in transit when this returns. The returned future waits for the outcome.
    ///
    /// # Errors
    /// Returns an error if the node refuses to send the message.
    pub fn send_to(&self, to: NodeId, port: u8, data: &[u8]) -> Result<Sending, SendFailure> {
        self.run(|state, now| {
            state.writable(SendFailure::Closed)?;
            let id = state.node.send_to(now, to, port, data).map_err(SendFailure::Command)?;
            Ok(state.sending.wait(id, state.node.node().config().direct.timeout, self.coop()))
        })
    }

    /// Like [`Handle::send_to`], without copying `data`.
    ///
    /// # Errors
    /// Returns an error if the node refuses to send the message.
    pub fn send_bytes_to(&self, to: NodeId, port: u8, data: Bytes) -> Result<Sending, SendFailure> {
        self.run(|state, now| {
            state.writable(SendFailure::Closed)?;
            let id = state.node.send_bytes_to(now, to, port, data).map_err(SendFailure::Command)?;
            Ok(state.sending.wait(id, state.node.node().config().direct.timeout, self.coop()))
        })
    }

    /// Opens the inbox of a port for `capacity` messages. If a port has no inbox, or its inbox is full, senders are
    /// notified that the inbox is full. On a closed node, the inbox ends immediately. Ports 5 to 7 are free:
    /// [`gossip_core::reserved::port`] lists the others.
    ///
    /// # Errors
    /// Returns an error if the port is in use or does not exist.
    pub fn try_inbox(&self, port: u8, capacity: usize) -> Result<Inbox, PortError> {
        self.run(|state, _| state.check_port(port).map(|()| state.inboxes.open(port, capacity, self.coop())))
    }
}

impl<P: Peer> State<P> {
    pub(crate) fn check_port(&self, port: u8) -> Result<(), PortError> {
        if port >= PORTS {
            Err(PortError::Unknown(port))
        } else if self.layers.has(port) || self.inboxes.delegated[usize::from(port)] {
            Err(PortError::Attached(port))
        } else if self.inboxes.is_open(port) {
            Err(PortError::InboxOpen(port))
        } else {
            Ok(())
        }
    }
}

/// The reason why a direct message port cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PortError {
    /// The port is not below [`PORTS`].
    Unknown(u8),
    /// An [`Inbox`] reads the port. Dropping it frees the port.
    InboxOpen(u8),
    /// An attached protocol reads the port.
    Attached(u8),
}

impl fmt::Display for PortError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(port) => write!(f, "port {port} does not exist: ports are 0 to {}", PORTS - 1),
            Self::InboxOpen(port) => write!(f, "port {port} has an open inbox: drop it, or use another port"),
            Self::Attached(port) => write!(f, "port {port} belongs to an attached protocol: use another port"),
        }
    }
}

impl std::error::Error for PortError {}
