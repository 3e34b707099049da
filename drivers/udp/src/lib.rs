#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! An adapter implements [`runtime::Runtime`], calls [`bind()`], and re-exports the items of [`exports`]. [`Options`]
//! holds the settings, [`UdpNode`] is the running node, and applications use its [`Handle`]. This crate only moves
//! bytes; retries, limits and deadlines are in the core.
//!
//! # Tasks
//! Each node has one task, which waits on the socket, a timer and the handles. The stream lane adds a task that accepts
//! and opens connections, and one task per connection. The node's task never waits for them, so excess data is dropped
//! and counted.
//!
//! # The stream lane
//! Large messages are sent over TCP on the same port number, unless `config.transport.stream` is `Some(0)`. See
//! [`StreamOptions`] for timeouts and limits, and [`Handle::transport`] for counters. The node falls back to datagrams
//! for peers that cannot be reached over TCP.
//!
//! # Addresses
//! A node uses the address family that it is bound to, or both if it is bound to `[::]`. IPv4-mapped addresses never
//! leave this crate: the node sees and advertises plain IPv4. A node bound to a wildcard address needs either
//! [`Options::follow_route`] or [`Options::advertise`]. On a machine with several addresses, packets should be sent
//! from the advertised one, because members only trust an address that they receive packets from. The interface for
//! link-local IPv6 comes from the bound or advertised address, or from [`Options::scope_id`].
//!
//! # System calls
//! [`quinn_udp`] receives many datagrams per call (`recvmmsg`, GRO) where supported, and coalesced datagrams are split
//! before the node sees them. It also disables fragmentation, so that datagrams travel at the size set by
//! `transport.datagram_mtu`. However, its send batches (GSO) have a single destination, whereas a gossip node sends
//! single datagrams to many peers, and it reports the sender of an ICMP error instead of the affected peer. On Linux,
//! this crate therefore uses [`rustix`] for `sendmmsg` and for the socket's error queue.
//!
//! # Network errors
//! No network error is fatal. A datagram that cannot be sent is counted and reported to the node as a hint
//! (`handle_unreachable`), as is an ICMP error on Linux. The node then probes the peer itself. If the send buffer is
//! full, the task waits for a millisecond. Only one batch is queued meanwhile, because packets are built on demand.
//!
//! [`rustix`]: https://docs.rs/rustix

#![allow(unexpected_cfgs, reason = "`--cfg gossip_portable` lets tests on Linux run the transport of other systems")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod address;
mod bind;
#[cfg(test)]
mod blocking;
pub mod contact;
mod create;
mod error;
pub mod exposure;
mod free_port;
pub mod in_memory;
mod inbox;
mod launch;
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
mod runs;
pub mod runtime;
mod shards;
mod signal;
mod socket;
mod stream;
mod task;
mod task_handle;
mod timeout;

pub use bind::{bind, from_sockets};
#[doc(inline)]
pub use exports::*;
pub use stream::ConnectionTester;

/// The items that applications need. An adapter exports all of them, so that it is an application's only dependency.
pub mod exports {
    #[doc(no_inline)]
    pub use gossip_core;
    #[cfg(feature = "access")]
    #[doc(no_inline)]
    pub use gossip_core::access;
    #[doc(no_inline)]
    pub use gossip_handle::core_types;

    #[doc(inline)]
    pub use crate::inlined_exports::*;
}

/// [`exports`] without its modules. An adapter inlines the documentation of only these items, because rustdoc would
/// otherwise copy all pages of the core.
pub mod inlined_exports {
    #[cfg(feature = "sealed")]
    pub use gossip_core::Keyring;
    pub use gossip_core::broadcast::{BroadcastError, Class, Message, SendOptions};
    pub use gossip_core::direct::Undelivered;
    pub use gossip_core::kv::{KvError, Scope, WriteOptions};
    pub use gossip_core::lifecycle::{ContactFault, ContactTrouble};
    pub use gossip_core::watch::{KeyEntry, KeyUpdate, LiveMember, MemberState, MemberStateUpdate, MemberUpdate};
    pub use gossip_core::{Bytes, Config, Event, Identity, MemberChange, NodeId, Status, Unconfirmed};
    pub use gossip_core::{CommandError, SnapshotError};
    #[cfg(feature = "identities")]
    pub use gossip_core::{KeyPair, Roster};
    pub use gossip_handle::{
        Attached, Awaited, CloseReason, Events, Handle, Inbox, JoinFailure, KeyWatch, Lagged, MemberInfo,
        MemberStateWatch, MemberWatch, Metrics, PortError, SendFailure, Sending, Topic, TransportStats,
    };

    pub use crate::bind::Bound;
    pub use crate::error::BindError;
    pub use crate::node::UdpNode;
    pub use crate::options::Options;
    pub use crate::stream::StreamOptions;
}
