//! Nodes driven without an async runtime: by [a thread that blocks](blocking), or by [an event loop](polled) with many
//! sources. `docs/driving.md` explains both.
//!
//! ```text
//! cargo run -p gossip-examples --bin blocking -- 127.0.0.1:7001
//! cargo run -p gossip-examples --bin polled -- 127.0.0.1:7002 127.0.0.1:7001
//! ```

pub mod blocking;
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
