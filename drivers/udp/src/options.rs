//! Options for starting a node.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use gossip_core::config::TransportConfig;
use gossip_core::{Config, Identity, NodeId};
use gossip_handle::Starts;

use crate::own_address::Follow;
use crate::stream::StreamOptions;

/// Options for starting a node. Create them with [`Options::named`] or [`Options::new`], and change fields as needed.
#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    /// The node's identity. Its generation must be higher at each start. Otherwise other members treat the node's new
    /// messages as duplicates and drop them. Starting again from a clone of these options increases it automatically.
    pub identity: Identity,
    /// The name under which agents show the node: up to 64 bytes of letters, digits, `.`, `_` and `-`. It counts
    /// towards the metadata size. A node with a name also [ignores queries from agents](crate::Handle::ignore_agents).
    ///
    /// Changing this field does not change the [`identity`](Self::identity), and a node replaces any older one with
    /// the same id. To start a second node, call [`Options::named`] again instead of renaming a clone.
    pub name: Option<String>,
    /// Whether to skip broadcast messages that were sent before the node started. See
    /// [`Handle::skip_history`](crate::Handle::skip_history).
    pub skip_history: bool,
    /// The node's configuration.
    pub config: Config,
    /// Seed for the node's random number generator. It must be unpredictable, and different for every node.
    pub seed: [u8; 32],
    /// The address at which others reach the node, if it is not the bound address. Port 0 means the bound port.
    /// Required if the node is bound to `0.0.0.0` or `[::]`, unless it [follows its route](Self::follow_route). Also needed
    /// behind port forwarding.
    pub advertise: Option<SocketAddr>,
    /// A snapshot that `Node::snapshot` wrote in an earlier run.
    pub snapshot: Option<Vec<u8>>,
    /// The identity of the cluster, as `Node::cluster_id` returned it in an earlier run.
    pub cluster_id: Option<u64>,
    /// Size to request for the socket's receive and send buffers, in bytes. The system may grant less (on Linux
    /// `net.core.rmem_max` and `wmem_max`). Defaults to 4 MiB. Larger buffers lose fewer datagrams in bursts.
    pub socket_buffer: usize,
    /// Number of sockets that share the port (`SO_REUSEPORT`), from 1 to 64, default 1. Only Linux supports more than
    /// one. Each socket has its own buffers, so that fewer datagrams are lost in bursts from many peers where the
    /// system grants small buffers. Each peer's datagrams arrive at a single socket. The node still runs in one task.
    pub shards: usize,
    /// Timeouts and limits of the stream lane, which exists unless `config.transport.stream` is `Some(0)` or has
    /// been reset to `None`.
    pub stream: StreamOptions,
    /// The interface of link-local IPv6 addresses (their scope id), if neither the bound nor the advertised address
    /// specifies it. With 0, the default, link-local peers cannot be reached, since their addresses do not identify an
    /// interface.
    pub scope_id: u32,
    /// The keys that encrypt and authenticate all packets. Without a keyring or an invite, the node starts only on
    /// loopback, unless it is [insecure](Self::insecure).
    #[cfg(feature = "sealed")]
    pub keyring: Option<gossip_core::Keyring>,
    #[cfg(feature = "identities")]
    pub(crate) signing: Option<(gossip_core::KeyPair, gossip_core::Roster)>,
    /// The latest bytes returned by [`Node::saved_access`](gossip_core::Node::saved_access), or an empty vector on the
    /// first start. For example, use `Some(fs::read(path).unwrap_or_default())`.
    ///
    /// Leave it `None` only if the program never stores them. The node's credentials then last 2 days instead of 90,
    /// so a node that saves them anyway can be locked out after a long downtime.
    #[cfg(feature = "access")]
    pub saved_access: Option<Vec<u8>>,
    #[cfg(feature = "access")]
    pub(crate) invite: Option<gossip_core::access::Invite>,
    is_insecure: bool,
    pub(crate) starts: Starts,
    pub(crate) follow: Option<Follow>,
}

impl Options {
    /// Creates options for a node that may restart and needs no disk. The id is derived from the name, and the
    /// generation is the Unix time in milliseconds, so the system clock should not move backwards between two starts.
    /// If it does, the node raises its generation when it meets the cluster.
    /// Agents show the [name](Self::name), and [old messages are skipped](Self::skip_history). Everything else is as in
    /// [`Options::new`]. No two running nodes may have the same name.
    ///
    /// # Panics
    /// As [`Options::new`].
    pub fn named(name: &str, config: Config) -> Self {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let identity = Identity::new(NodeId::from_name(name), since_1970.as_millis().try_into().unwrap_or(u64::MAX));
        let options = Self::new(identity, config);
        let starts = Starts::new(options.seed, Some(identity.generation));
        Self { name: Some(name.into()), skip_history: true, starts, ..options }
    }

    /// Creates options with a seed from the operating system, no snapshot, and the bound address advertised.
    ///
    /// If `config.transport.stream` is unset, the stream lane is enabled with frames of up to
    /// [`TransportConfig::FRAME`] bytes. Set it to `Some(0)` to disable the stream lane.
    ///
    /// # Panics
    /// Panics if the operating system cannot provide random numbers, which means that the machine is not usable yet.
    pub fn new(identity: Identity, mut config: Config) -> Self {
        config.transport.stream.get_or_insert(TransportConfig::FRAME);
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).expect("the operating system's random number generator works");
        Self {
            identity,
            name: None,
            skip_history: false,
            config,
            seed,
            advertise: None,
            snapshot: None,
            cluster_id: None,
            socket_buffer: 4 << 20,
            shards: 1,
            stream: StreamOptions::default(),
            scope_id: 0,
            #[cfg(feature = "sealed")]
            keyring: None,
            #[cfg(feature = "identities")]
            signing: None,
            #[cfg(feature = "access")]
            saved_access: None,
            #[cfg(feature = "access")]
            invite: None,
            is_insecure: false,
            starts: Starts::new(seed, None),
            follow: None,
        }
    }

    /// Lets the node use a network address without a key. Anyone who can reach its port can then read and change all of
    /// the cluster's data. A key that you do set still applies.
    #[must_use]
    pub fn insecure(mut self) -> Self {
        self.is_insecure = true;
        self
    }

    /// Whether the node has neither a key nor permission to run without one.
    pub(crate) fn is_confined_to_loopback(&self) -> bool {
        #[cfg(feature = "sealed")]
        if self.keyring.as_ref().is_some_and(|keyring| keyring.ids().next().is_some()) {
            return false;
        }
        #[cfg(feature = "access")]
        if self.invite.as_ref().is_some_and(|invite| invite.ticket.is_some()) {
            return false;
        }
        !self.is_insecure
    }

    /// Makes the node track changes to the machine's address, such as those caused by DHCP. The node uses the source
    /// address of its route to the other members. A node that is bound to `0.0.0.0` or `[::]` then needs no
    /// [`advertise`](Self::advertise). One that is bound to a single address rebinds its sockets.
    pub fn follow_route(&mut self) {
        self.follow = Some(Follow::Route);
    }

    /// Like [`Options::follow_route`], with a custom policy. Every few seconds `choose` is called with the current
    /// address, and returns the one to use. It runs in the node's task, and must not block.
    pub fn follow_with(&mut self, choose: impl Fn(IpAddr) -> IpAddr + RefUnwindSafe + Send + Sync + 'static) {
        self.follow = Some(Follow::With(Arc::new(choose)));
    }

    /// Makes the node sign its statements, and trust only members that `roster` accepts. The node's id becomes that of
    /// the key pair. See [`Node::set_key_pair`](gossip_core::Node::set_key_pair).
    #[cfg(feature = "identities")]
    pub fn set_key_pair(&mut self, key: gossip_core::KeyPair, roster: gossip_core::Roster) {
        self.identity.id = key.id();
        self.signing = Some((key, roster));
    }

    /// Applies an invite's cluster label, contacts and credentials. If the cluster has an admin, the random seed must
    /// be kept secret.
    #[cfg(feature = "access")]
    pub fn set_invite(&mut self, invite: gossip_core::access::Invite) {
        self.config.cluster.clone_from(&invite.cluster);
        self.keyring = invite.ticket.is_none().then(|| invite.keyring.clone());
        self.invite = Some(invite);
    }
}

/// Omits the seed, from which the node's probe numbers can be guessed.
impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("identity", &self.identity)
            .field("name", &self.name)
            .field("skip_history", &self.skip_history)
            .field("config", &self.config)
            .field("advertise", &self.advertise)
            .field("snapshot_len", &self.snapshot.as_ref().map(Vec::len))
            .field("cluster_id", &self.cluster_id)
            .field("socket_buffer", &self.socket_buffer)
            .field("shards", &self.shards)
            .field("stream", &self.stream)
            .field("scope_id", &self.scope_id)
            .field("is_insecure", &self.is_insecure)
            .finish_non_exhaustive()
    }
}
