//! The trait that a transport adapter implements to run the conformance suite.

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
    /// A node's listen address, through which others join: the [`Adapter::Peer`] itself or, for example, a multiaddr.
    type Place: Clone + Debug + Display;
    /// A running node. It stops when it is dropped.
    type Node;
    /// Error of a node that could not be started.
    type Error: Debug + Display;

    /// Runs a test to completion on the adapter's runtime, which also runs the tasks of all nodes.
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T;

    /// Returns the identity of a member. The default suits adapters that let the application choose it.
    fn identity(&self, name: &str, generation: u64) -> Identity {
        Identity::new(NodeId::from_name(name), generation)
    }

    /// Returns the size of the largest test cluster. An adapter with expensive connections may reduce it.
    fn largest_cluster(&self) -> usize {
        64
    }

    /// Starts a node, without joining others.
    fn start(&self, start: Start<'_, Self::Place>) -> impl Future<Output = Result<Self::Node, Self::Error>>;

    /// Returns the handle that a node's application uses.
    fn handle<'n>(&self, node: &'n Self::Node) -> &'n Handle<Self::Peer>;

    /// Returns a node's listen address.
    fn place(&self, node: &Self::Node) -> Self::Place;

    /// Joins through the node at `contact`. Returns the number of live members that the contact knows.
    fn join(&self, node: &Self::Node, contact: &Self::Place) -> impl Future<Output = Result<usize, JoinFailure>>;

    /// Leaves the cluster and stops the node. Its address must be free when this returns.
    fn shutdown(&self, node: Self::Node) -> impl Future<Output = ()>;

    /// Stops the node immediately, as in a crash. Its address must be free when this returns.
    fn abort(&self, node: Self::Node) -> impl Future<Output = ()>;

    /// Returns the node's TCP address, if it accepts connections. Used to test connections from non-members.
    fn stream_address(&self, node: &Self::Node) -> Option<SocketAddr> {
        _ = node;
        None
    }
}

/// Parameters for starting a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Start<'a, L> {
    /// Name of the node. See [`Adapter::identity`].
    pub name: &'a str,
    /// Generation of the node, which increases with every restart.
    pub generation: u64,
    /// Configuration of the node.
    pub config: Config,
    /// Address to listen on, or `None` for any free loopback port.
    pub at: Option<L>,
    /// Address to advertise, if it differs from the listen address. Only the tests in [`crate::udp`] set it.
    pub advertise: Option<L>,
    /// Overrides the timeout for writing to a peer. Only the tests in [`crate::udp`] set it.
    pub write_timeout: Option<Duration>,
}

impl<'a, L> Start<'a, L> {
    pub(crate) fn new(name: &'a str, config: Config) -> Self {
        Self { name, generation: 1, config, at: None, advertise: None, write_timeout: None }
    }
}
