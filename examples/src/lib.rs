//! Nodes driven without an async runtime: by [a thread that blocks](blocking), or by [an event loop](polled) with many
//! sources. `docs/driving.md` explains both.
//!
//! ```text
//! cargo run -p gossip-examples --bin blocking -- 127.0.0.1:7001
//! cargo run -p gossip-examples --bin polled -- 127.0.0.1:7002 127.0.0.1:7001
//! ```
//!
//! [`own_transport`] has membership and broadcasts over a transport that sends and receives on different sockets.

pub mod blocking;
pub mod own_transport;
pub mod polled;
mod start;

pub use start::{Driven, node, run};

/// Compiles and runs the code in the guide to writing an adapter.
#[cfg(doctest)]
#[doc = include_str!("../../docs/driving.md")]
struct Driving;

/// Compiles the code on the page about membership.
#[cfg(doctest)]
#[doc = include_str!("../../docs/membership.md")]
struct Membership;

/// Compiles the code on the page that compares systems.
#[cfg(doctest)]
#[doc = include_str!("../../docs/comparison.md")]
struct Comparison;

/// Compiles the code in the README.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;

/// Compiles the code on the page about keys.
#[cfg(doctest)]
#[doc = include_str!("../../docs/keys.md")]
struct Keys;

/// Compiles the code on the page about messages.
#[cfg(doctest)]
#[doc = include_str!("../../docs/messages.md")]
struct Messages;

/// Compiles the code on the page about tasks.
#[cfg(doctest)]
#[doc = include_str!("../../docs/tasks.md")]
struct Tasks;

/// Compiles the code on the page about the committee.
#[cfg(doctest)]
#[doc = include_str!("../../docs/committee.md")]
struct Committee;

/// Compiles the code on the page about the adapters.
#[cfg(doctest)]
#[doc = include_str!("../../docs/adapters.md")]
struct Adapters;
