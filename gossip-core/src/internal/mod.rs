//! The private API that this crate offers to the other crates of its workspace. It may change in any release.
//!
//! Methods are declared in extension traits, so that an import shows which code depends on them.

#[cfg(feature = "access")]
mod access;
#[cfg(feature = "broadcast")]
mod broadcast;
#[cfg(feature = "direct")]
mod direct;
#[cfg(feature = "kv")]
mod kv;
mod lifecycle;
mod node;

#[cfg(feature = "access")]
pub use self::access::NodeAccessExt;
#[cfg(feature = "broadcast")]
pub use self::broadcast::{BroadcastsExt, BroadcastsMutExt};
#[cfg(feature = "direct")]
pub use self::direct::NodeDirectExt;
#[cfg(feature = "kv")]
pub use self::kv::{NodeJournalExt, NodeKeysExt, ReadinessExt};
pub use self::lifecycle::{ContactFaultExt, ContactsExt};
#[cfg(any(feature = "broadcast", feature = "kv"))]
pub use self::node::NodeHandOverExt;
pub use self::node::{MembersExt, NodeExt};
#[cfg(feature = "ablation")]
pub use crate::config::ablation::Safeguard;
#[cfg(feature = "serde")]
pub use crate::config::units::parse_micros;
#[cfg(feature = "kv")]
pub use crate::kv::repair::{catch_up::CatchUp, completeness::RENEWAL_MARGIN};
#[cfg(feature = "kv")]
pub use crate::lifecycle::{contact_check::Heard, readiness::StartupLayer};
#[cfg(feature = "direct")]
pub use crate::path::StreamHealth;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
pub use crate::path::link::Link;

/// The bounded event queue, which drivers also use for their subscribers.
pub mod event_queue {
    pub use crate::event_queue::*;
}

/// Tracks unread messages in the queues of a driver, for backpressure.
#[cfg(feature = "broadcast")]
pub mod unread {
    pub use crate::unread::*;
}

/// The packet codec. `docs/internals/wire-format.md` specifies the format.
pub mod wire {
    pub use crate::wire::*;
}
