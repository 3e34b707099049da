#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! Adapters implement [`runtime::Runtime`] and call [`bind()`], then export the items of [`exports`].
//! [`Options`] has the settings, [`UdpNode`] is the running node, and applications use its [`Handle`]. This crate only
//! moves bytes: retries, limits and deadlines are in the core.
//!
//! # Tasks
//! Each node has one task, which waits for the socket, one timer and the handles. A stream lane adds a task that
//! accepts and opens connections, and one task per connection. The node's task does not wait for them: excess data is
//! dropped and counted.
//!
//! # The stream lane
//! Large messages travel over TCP, at the same port number, unless `config.transport.stream` is none. [`StreamOptions`]
//! has the times and limits, [`Handle::transport`] the counters. Peers that cannot be reached over TCP get datagrams.
//!
//! # Addresses
//! A node bound to an IPv4 address speaks IPv4, one bound to an IPv6 address speaks IPv6, and one bound to `[::]`
//! speaks both. IPv4-mapped addresses stay inside this crate: the node sees and advertises plain IPv4. A node bound to
//! all addresses needs [`Options::follow_route`], or [`Options::advertise`]: the address at which others reach it.
//! On a machine with several
//! addresses, packets should leave from that one, since members believe an address only if packets come from it. The
//! interface for link-local IPv6 comes from the bound or advertised address, or [`Options::scope_id`].
//!
//! # System calls
//! [`quinn_udp`] receives many datagrams in one call (`recvmmsg`, GRO) where the system supports it. It also forbids
//! fragmentation, so that datagrams travel at the size in `transport.datagram_mtu`. Its batches to send (GSO) have a
//! single destination, though, while a gossip node sends single datagrams to many peers. For an ICMP error it reports
//! the sender, not the peer concerned. On Linux, [`rustix`] therefore does both: `sendmmsg`, and the socket's error
//! queue. Datagrams that the system joined (GRO) are split before the node sees them.
//!
//! # Network errors
//! None is fatal. A datagram that cannot be sent is counted. It becomes a hint to the node (`handle_unreachable`), as
//! does an ICMP error on Linux, and the node checks the peer itself. If the send buffer is full, the task waits a
//! millisecond. Only one batch is waiting then, since later packets are not built yet.
//!
//! [`rustix`]: https://docs.rs/rustix

#![allow(unexpected_cfgs, reason = "`--cfg gossip_portable` lets tests on Linux run the transport of other systems")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod address;
mod bind;
#[cfg(test)]
mod blocking;
// Public for `gossip-mesh`.
#[doc(hidden)]
pub mod contact;
mod create;
mod error;
mod free_port;
#[doc(hidden)]
pub mod in_memory;
mod inbox;
mod launch;
mod limit;
mod node;
mod options;
mod outbox;
mod own_address;
#[cfg_attr(all(target_os = "linux", not(gossip_portable)), path = "platform_linux.rs")]
#[cfg_attr(any(not(target_os = "linux"), gossip_portable), path = "platform_other.rs")]
mod platform;
#[cfg(all(test, target_os = "linux"))]
#[allow(dead_code, reason = "on Linux only its own tests use it")]
mod platform_other;
mod reply_sources;
mod resolver;
pub mod routing;
mod running;
mod runs;
pub mod runtime;
mod shards;
mod signal;
mod socket;
mod stream;
mod task;

pub use bind::{bind, from_sockets};
#[doc(inline)]
pub use exports::*;

/// The items that applications need. An adapter exports all of them, so that it is an application's only dependency.
pub mod exports {
    pub use gossip_core;
    #[cfg(feature = "sealed")]
    pub use gossip_core::Keyring;
    #[cfg(feature = "access")]
    pub use gossip_core::access;
    pub use gossip_core::broadcast::{Class, Message, SendOptions};
    pub use gossip_core::kv::{Scope, WriteOptions};
    pub use gossip_core::lifecycle::{ContactFault, ContactTrouble};
    pub use gossip_core::watch::{KeyEntry, KeyUpdate, LiveMember, MemberUpdate};
    pub use gossip_core::{Bytes, Config, Event, ExtraConfig, Identity, MemberChange, NodeId, Status, Unconfirmed};
    #[cfg(feature = "identities")]
    pub use gossip_core::{KeyPair, Roster};
    pub use gossip_handle::{
        Attached, Awaited, CloseReason, Events, Handle, Inbox, JoinFailure, KeyWatch, Lagged, MemberInfo, MemberWatch,
        Metrics, PortError, SendFailure, Sending, Topic, TransportStats,
    };

    pub use crate::bind::Bound;
    pub use crate::error::BindError;
    pub use crate::node::UdpNode;
    pub use crate::options::Options;
    pub use crate::stream::StreamOptions;
}
