//! Options for starting a node.

use std::fmt;
use std::net::SocketAddr;

use gossip_core::config::TransportConfig;
use gossip_core::{Config, Identity};

use crate::stream::StreamOptions;

/// Options for starting a node. Create them with [`Options::new`] and change fields as needed.
#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    /// The node's identity. Its generation must be higher at each start.
    pub identity: Identity,
    /// The node's configuration.
    pub config: Config,
    /// Seed of the node's random numbers. It must be unpredictable, and different for every node.
    pub seed: [u8; 32],
    /// The address at which others reach the node, if it is not the bound address. Port 0 means the bound port.
    /// Required if the node is bound to `0.0.0.0` or `[::]`, or is behind port forwarding.
    pub advertise: Option<SocketAddr>,
    /// A snapshot that `Node::snapshot` wrote in an earlier run.
    pub snapshot: Option<Vec<u8>>,
    /// Size to request for the socket's receive and send buffers, in bytes. The system may grant less (on Linux
    /// `net.core.rmem_max` and `wmem_max`). Default 4 MiB. Larger buffers lose fewer datagrams in bursts.
    pub socket_buffer: usize,
    /// Number of sockets that share the port (`SO_REUSEPORT`), from 1 to 64, default 1. Only Linux supports more than
    /// one. Each socket has its own buffers, so that fewer datagrams are lost in bursts from many peers where the
    /// system grants small buffers. Each peer's datagrams arrive at a single socket. The node still runs in one task.
    pub shards: usize,
    /// Times and limits of the stream lane, which exists unless `config.transport.stream` is none.
    pub stream: StreamOptions,
    /// The interface of link-local IPv6 addresses (their scope id), if neither the bound nor the advertised address
    /// names it. With 0, the default, link-local peers cannot be reached, since their addresses name none.
    pub scope_id: u32,
    /// The keys that seal all packets. Without a keyring packets are not sealed.
    #[cfg(feature = "sealed")]
    pub keyring: Option<gossip_core::Keyring>,
}

impl Options {
    /// Options with a seed from the operating system, a stream lane, no snapshot, and the bound address advertised.
    /// Frames are limited to [`TransportConfig::FRAME`] bytes unless `config` has another limit. To disable the stream
    /// lane, set `config.transport.stream` to none afterwards.
    ///
    /// # Panics
    /// If the operating system has no randomness, which means that the machine is not usable yet.
    pub fn new(identity: Identity, mut config: Config) -> Self {
        config.transport.stream.get_or_insert(TransportConfig::FRAME);
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).expect("the operating system's random number generator works");
        Self {
            identity,
            config,
            seed,
            advertise: None,
            snapshot: None,
            socket_buffer: 4 << 20,
            shards: 1,
            stream: StreamOptions::default(),
            scope_id: 0,
            #[cfg(feature = "sealed")]
            keyring: None,
        }
    }
}

/// Omits the seed, from which the node's probe numbers can be guessed.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("identity", &self.identity)
            .field("config", &self.config)
            .field("advertise", &self.advertise)
            .field("snapshot_len", &self.snapshot.as_ref().map(Vec::len))
            .field("socket_buffer", &self.socket_buffer)
            .field("shards", &self.shards)
            .field("stream", &self.stream)
            .field("scope_id", &self.scope_id)
            .finish_non_exhaustive()
    }
}
