//! One member of a gossip cluster as a pure state machine. Packets, commands and the time go in; packets, events and
//! the next deadline come out. The node opens no socket, reads no clock, spawns nothing, and draws all its randomness
//! from one seed. The same calls always give the same answers.
//!
//! Start with [`Node`], whose documentation shows the driving loop. [`Event`] lists what a node reports, and [`Config`]
//! its settings. [`lifecycle`] has contacts by name and readiness, and [`watch`] follows members and keys.
//!
//! ```text
//!  handle_packet  --> +------ Node ------+ --> poll_transmit
//!  handle_timeout --> |  membership      | --> poll_event
//!  join, leave    --> |  broadcast       | --> poll_timeout
//!  kv_mut, ...    --> |  kv              | <-- members, kv, stats
//!                     |  direct          |
//!                     +------------------+
//! ```
//!
//! - Network input never panics, never blocks, and never grows memory without bound. A panic is a bug of this crate.
//! - If a call that takes network input returns an error, nothing but counters has changed.
//! - Every table and queue has a limit. [`Config`] has those that can be set, and says what happens at each.
//!   [`ExtraConfig::memory`] sets them all by one number of bytes.
//! - A packet is built when it is polled, into the caller's slice. The queues hold intents. Only relayed packets wait
//!   as bytes.
//! - Payloads go in and out as slices or as [`Bytes`]. The methods whose names end in `bytes` share a large payload with
//!   the application instead of copying it.
//!
//! Default features: `broadcast`, `direct` and `kv` are the protocols above membership. `values` and `reports` extend
//! `kv`, `coordinates` extends membership, and `fast` speeds up large nodes at the cost of code size.
//!
//! Optional features: `sealed` encrypts packets with a `Keyring`, and `identities` gives each member a `KeyPair`. `access`
//! adds invites that expire, and expelling. `serde`
//! reads and writes [`Config`] and ids. `std` adds the `Clock`; without it the crate needs only `alloc`. `tracing` logs
//! why the node suspects a member, drops a packet or refuses a join.
#![no_std]
#![deny(missing_docs, unreachable_pub)]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

#[cfg(feature = "kv")]
pub mod aggregate;
#[cfg(feature = "broadcast")]
pub mod broadcast;
mod budget;
pub mod config;
#[cfg(feature = "direct")]
pub mod direct;
pub mod error;
pub mod event;
mod explain;
// Public for the queues of the drivers.
#[cfg(feature = "access")]
pub mod access;
#[doc(hidden)]
pub mod event_queue;
#[cfg(any(feature = "broadcast", feature = "kv"))]
mod heirs;
pub mod identity;
#[cfg(feature = "kv")]
pub mod kv;
mod lane;
#[cfg(feature = "direct")]
mod layer;
pub mod lifecycle;
pub mod membership;
#[cfg(feature = "kv")]
pub mod monitor;
mod node;
mod path;
#[cfg(any(feature = "broadcast", feature = "direct"))]
mod payload;
pub mod peer;
mod protocol;
mod random;
mod relay;
pub mod reserved;
#[cfg(feature = "sealed")]
mod seal;
mod snapshot;
mod stats;
mod time;
// Public for the queues of the drivers.
#[cfg(feature = "broadcast")]
#[doc(hidden)]
pub mod unread;
pub mod watch;
#[cfg(any(feature = "broadcast", feature = "direct"))]
mod window;
// Public for the simulator, the fuzz targets and the benchmarks. `docs/wire-format.md` specifies the format.
#[doc(hidden)]
pub mod wire;

/// Compiles and runs the example in the README.
#[cfg(all(doctest, feature = "kv"))]
#[doc = include_str!("../README.md")]
struct Readme;

pub use bytes::Bytes;
pub use config::{BroadcastMode, Config, ConfigError, ExtraConfig};
pub use error::{CommandError, PacketError};
pub use event::{Claimant, Event, JoinError, MemberChange, MemberEvent};
pub use identity::{Identity, NodeId};
pub use lane::Lane;
#[cfg(feature = "direct")]
pub use layer::Layer;
pub use membership::{Hearing, Member, Members, Status, Verdict};
#[cfg(any(feature = "broadcast", feature = "kv"))]
pub use node::Unconfirmed;
pub use node::{Node, Transmit};
#[cfg(feature = "direct")]
pub use path::StreamHealth;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
#[doc(hidden)]
pub use path::link::Link;
pub use peer::{InvalidPeer, Peer};
pub use relay::{DEFAULT_RELAY_LIMIT, Route};
#[cfg(feature = "sealed")]
pub use seal::{KeyId, Keyring, KeyringError};
#[cfg(feature = "identities")]
pub use seal::{KeyPair, KeyPairError, Roster, RosterError};
pub use snapshot::{Snapshot, SnapshotError, SnapshotSum};
pub use stats::{BroadcastQueues, CounterInfo, Fill, Queues, Stats};
#[cfg(feature = "std")]
pub use time::Clock;
pub use time::Instant;
#[cfg(feature = "kv")]
pub use {node::Recovery, snapshot::SnapshotPieces};
