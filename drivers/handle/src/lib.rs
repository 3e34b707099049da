#![doc = include_str!("../README.md")]
//!
//! # Where to begin
//! ```text
//!  application ── Handle::{join, set, publish, …} ──┐                 ┌── Driver ── adapter's task ── socket, timer
//!       └──────── Events::recv ◄── fan-out ◄────────┴─ Mutex<Node> ───┘
//! ```
//!
//! * [`Handle`] is the application's interface to the node: cheap to clone, and callable from any thread.
//! * [`Events`] is one subscription to the node's events. Each has its own bounded queue. A slow reader learns from
//!   [`Event::Lagged`](gossip_core::Event::Lagged) how many events it missed.
//! * [`MemberWatch`] and [`KeyWatch`] track the live members and the keys with a prefix, and [`MemberStateWatch`]
//!   tracks both together. They never lag.
//! * [`Topic`] is a stream of the messages of one topic.
//! * [`Inbox`] is the bounded queue of direct messages for one port.
//! * [`Attached`] is a protocol layered on the node that runs with it: see [`Handle::try_attach`].
//! * [`Metrics`] exposes the counters and gauges of a node in the Prometheus text format.
//! * [`Driver`] is the adapter's interface: it takes packets and the time, and returns packets to send.
//!
//! The node is behind one mutex, which is held during one call or one received batch, never across an `await`.
//!
//! # Writing an adapter
//! The adapters of this project use only the documented API. Besides [`Driver`], they rely on these items:
//!
//! | Task | Use |
//! |---|---|
//! | Give each start a new generation and seed | [`Starts`] |
//! | Set the node's clocks, and restore its state | [`clock`], [`set_system_date`], [`restore_node`] |
//! | Resolve contacts (seed nodes) | [`Turn::poll_lookup`], [`Handle::handle_resolved`] |
//! | Join without waiting | [`Handle::start_join`], [`Handle::join_once`], [`Handle::update_contacts`] |
//! | Detect another node at the advertised address | [`test_own_address`] |
//! | Follow a change of the host's address | [`Node::configured_address`], [`Node::set_address`] |
//! | Run on a transport that authenticates each sender | [`Driver::disable_relaying`] |
//! | Send packets on a byte stream | [`frame`] |
//! | Forward events from the node's own task | [`Driver::events`], [`Events::is_far_behind`] |
//! | Reset a timer without waking a thread, on Linux | `TimerFd` |
//! | Set a timer that needs no executor | [`Alarm`] |
//! | Keep your own async calls from starving the node | [`Handle::coop`] |
//! | Limit the duration of a shutdown | [`Handle::max_leave_time`], [`Coop::unless_stalled`] |
//! | Count what the transport drops | [`Driver::transport`] |
//! | Log without blocking a member's thread | [`logging::emit`] |
//!
//! Test your adapter with `gossip-conformance`.
//!
//! [`Node::configured_address`]: gossip_core::Node::configured_address
//! [`Node::set_address`]: gossip_core::Node::set_address
//!
//! # Cooperative scheduling
//! A loop that awaits calls or streams cannot starve the node, even if they are always ready. Once the loop has kept
//! the node's task waiting for 100 ms, all calls on its thread yield together. The calls and streams of a stopped node
//! also yield. `try_recv` and `now_or_never` never yield, so use them to find out whether a queue is empty.
//!
//! If an executor stops without dropping the node's task, a call that has a timeout returns half a second after it.
//!
//! # Panics
//! A poisoned lock is ignored. A panic in a closure given to [`Handle::with`] only unwinds to its caller. The node
//! keeps the state after the last call to it, and all other users continue. A panic in the task that owns the
//! [`Driver`] drops the driver, which closes the node: streams end, waiting calls return, and writes are rejected.

// Rustdoc lists the methods of `Handle` in the order of these modules. The blank lines keep rustfmt from sorting them.
mod lifecycle;

mod members;

mod keys;

mod member_states;

mod replication;

mod publishing;

mod topics;

mod ports;

mod leaving;

mod closing;

mod saving;

mod monitoring;

mod extending;

// These modules have no documented methods of `Handle`.
mod alarm;
mod attached;
mod awaited;
mod by_prefix;
mod calls;
mod coop;
pub mod core_types;
mod deferred;
mod driver;
mod events;
mod filter;
pub mod frame;
mod handle;
mod hub;
mod inbox;
#[doc(hidden)]
pub mod internal;
mod io_hint;
pub mod logging;
mod metrics;
mod pause;
mod readers;
mod recorder;
mod retry;
mod sending;
mod shared;
mod spare_thread;
mod starts;
mod startup;
mod starvation;
mod suspend;
mod sweep;
mod timeout;
#[cfg(target_os = "linux")]
mod timer_fd;
mod timer_thread;
mod transport;
mod watchers;

// Some 32-bit processors, such as MIPS and PowerPC, have no atomics of 64 bits.
#[cfg(not(target_has_atomic = "64"))]
use portable_atomic::AtomicU64;
#[cfg(target_has_atomic = "64")]
use std::sync::atomic::AtomicU64;

pub use alarm::Alarm;
pub use attached::Attached;
pub use awaited::Awaited;
pub use closing::CloseReason;
pub use coop::Coop;
pub use driver::{Driver, Turn, clock};
pub use events::Events;
pub use handle::Handle;
pub use inbox::Inbox;
pub use keys::KeyWatch;
pub use lifecycle::{JoinFailure, test_own_address};
pub use member_states::MemberStateWatch;
pub use members::{MemberInfo, MemberWatch};
pub use metrics::Metrics;
pub use ports::PortError;
pub use saving::{restore_node, set_system_date};
pub use sending::{SendFailure, Sending};
pub use starts::Starts;
pub use suspend::suspended;
pub use timeout::clamp_timeout;
#[cfg(target_os = "linux")]
pub use timer_fd::TimerFd;
pub use topics::{Lagged, Topic};
pub use transport::{Counter, TransportCounters, TransportStats};
