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

/// Compiles the Rust code of the README and the manual, and runs what it can.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../../README.md")]
    mod readme {}
    #[doc = include_str!("../../docs/adapters.md")]
    mod adapters {}
    #[doc = include_str!("../../docs/backup.md")]
    mod backup {}
    #[doc = include_str!("../../docs/committee.md")]
    mod committee {}
    #[doc = include_str!("../../docs/driving.md")]
    mod driving {}
    #[doc = include_str!("../../docs/keys.md")]
    mod keys {}
    #[doc = include_str!("../../docs/membership.md")]
    mod membership {}
    #[doc = include_str!("../../docs/memory.md")]
    mod memory {}
    #[doc = include_str!("../../docs/messages.md")]
    mod messages {}
    #[doc = include_str!("../../docs/monitoring.md")]
    mod monitoring {}
    #[doc = include_str!("../../docs/operating.md")]
    mod operating {}
    #[doc = include_str!("../../docs/security.md")]
    mod security {}
    #[doc = include_str!("../../docs/tasks.md")]
    mod tasks {}
    #[doc = include_str!("../../docs/internals/edge-cases.md")]
    mod edge_cases {}
}
