//! The interface between the suite and an adapter.

use std::fmt::{Debug, Display};
use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::{Config, Identity, NodeId, Peer};
use gossip_handle::{Handle, JoinFailure};

/// An adapter under test.
pub trait Adapter: Debug {
    /// Address by which its nodes reach each other.
    type Peer: Peer;
    /// Place where a node listens and can be joined: the [`Adapter::Peer`] itself, or for example a multiaddr.
    type Place: Clone + Debug + Display;
    /// A running node. It stops when it is dropped.
    type Node;
    /// Error of a node that could not be started.
    type Error: Debug + Display;

    /// Runs a behaviour to its end on the adapter's runtime, which also runs the tasks of all nodes.
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T;

    /// Returns the identity of a member. The default suits adapters that let the application choose it.
    fn identity(&self, name: &str, generation: u64) -> Identity {
        Identity::new(NodeId::from_name(name), generation)
    }

    /// Returns the number of nodes in the largest cluster. An adapter with costly connections may take fewer by default.
    fn largest_cluster(&self) -> usize {
        64
    }

    /// Starts a node, without joining others.
    fn start(&self, start: Start<'_, Self::Place>) -> impl Future<Output = Result<Self::Node, Self::Error>>;

    /// Returns the handle that a node's application uses.
    fn handle<'n>(&self, node: &'n Self::Node) -> &'n Handle<Self::Peer>;

    /// Returns the place where a node listens.
    fn place(&self, node: &Self::Node) -> Self::Place;

    /// Joins through the node at `contact`. Returns the number of live members that the contact knows.
    fn join(&self, node: &Self::Node, contact: &Self::Place) -> impl Future<Output = Result<usize, JoinFailure>>;

    /// Leaves the cluster and stops the node. Its place must be free when this returns.
    fn shutdown(&self, node: Self::Node) -> impl Future<Output = ()>;

    /// Stops the node at once, like a crash. Its place must be free when this returns.
    fn abort(&self, node: Self::Node) -> impl Future<Output = ()>;

    /// Address where anybody can open a TCP connection to the node, if it accepts any. Used for strangers' connections.
    fn stream_address(&self, node: &Self::Node) -> Option<SocketAddr> {
        _ = node;
        None
    }
}

/// A node to start.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Start<'a, L> {
    /// Name of the node. See [`Adapter::identity`].
    pub name: &'a str,
    /// Generation of the node, which is higher in each of its lives.
    pub generation: u64,
    /// Configuration of the node.
    pub config: Config,
    /// Place where the node must listen. `None` for any free port on loopback.
    pub at: Option<L>,
    /// Place where others reach the node, if it differs. Only the behaviours in [`crate::udp`] set it.
    pub advertise: Option<L>,
    /// Time that a peer may take to read, if it differs from the default. Only the behaviours in [`crate::udp`] set it.
    pub write_timeout: Option<Duration>,
}

impl<'a, L> Start<'a, L> {
    pub(crate) fn new(name: &'a str, config: Config) -> Self {
        Self { name, generation: 1, config, at: None, advertise: None, write_timeout: None }
    }
}
