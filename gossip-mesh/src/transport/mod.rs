//! Network transports. You only need this module to implement a custom transport.
//!
//! A [`Transport`] opens its sockets, gets the node from [`Start::open`], and runs it with a [`Driver`].

#[cfg(any(feature = "tokio", feature = "smol", feature = "libp2p", feature = "testing"))]
mod blocking_pool;
mod exposure;
#[cfg(any(feature = "tokio", feature = "smol"))]
mod own_thread;
mod runtime;
#[cfg(feature = "smol")]
mod smol_runtime;
#[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
mod tokio_runtime;
mod udp;

use std::fmt::Display;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use gossip_core::{Config, Peer};
pub use gossip_handle::{Driver, Turn, clock};

use crate::error::Result;
use crate::mesh::Mesh;
pub use crate::start::{Layers, Ready, Start};
#[cfg(any(feature = "tokio", feature = "smol"))]
pub(crate) use own_thread::OwnThread;
pub use runtime::{Runtime, Work};
#[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
pub use tokio_runtime::Tokio;
pub use udp::{Contact, DEFAULT_PORT, Udp, parse_address};

/// The address of a member in a transport.
pub trait Address: Peer + Display + Sync {}

impl<P: Peer + Display + Sync> Address for P {}

/// Starts a member on a network.
pub trait Transport: Send {
    /// The address of a member.
    type Address: Address;

    /// Returns the runtime of the member's tasks.
    ///
    /// # Errors
    /// Returns an error if no runtime is available.
    fn runtime(&self) -> Result<Arc<dyn Runtime>>;

    /// Opens the sockets, and starts the member on them.
    fn start(self, start: Start) -> impl Future<Output = Result<Mesh<Self::Address>>> + Send;
}

/// A running transport. Dropping it stops the node immediately. It must drop the node's driver when the node has left.
pub trait Link<P>: Send + Sync + 'static {
    /// Returns the address that it listens on.
    fn local_addr(&self) -> SocketAddr;

    /// Returns the addresses of a contact, without those of this member.
    fn resolve(&self, contact: &str) -> Work<Result<Vec<P>>>;

    /// Makes the node leave, and completes when the sockets are closed. It may be called several times.
    fn leave(&self) -> Work;
}

pub(crate) type ChooseAddress = fn(&str, std::net::IpAddr) -> std::net::IpAddr;

/// The settings of a [`Builder`](crate::Builder) that concern the transport.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// The address to listen on.
    pub bind: String,
    /// The advertised address, if it differs from the bind address.
    pub advertise: Option<String>,
    /// Members to join through.
    pub contacts: Vec<String>,
    /// The validated node configuration.
    pub config: Config,
    /// The data directory.
    pub data_dir: Option<PathBuf>,
    /// The member has an invite and was given no address, so it listens as its first contact does.
    pub(crate) binds_like_contact: bool,
    /// The interface whose address the member follows, and the call that chooses its address in place of the present one.
    pub(crate) interface: Option<(String, ChooseAddress)>,
    /// The member may use a network address without a key.
    pub(crate) is_insecure: bool,
}
