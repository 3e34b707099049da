//! Watches the live members, the keys under a prefix, or both, yielding the current state followed by changes.
//!
//! A *view* remembers what its reader has seen, and returns the difference from the node's current state. A slow reader
//! therefore skips intermediate states but always gets the latest one. The adapters' watch APIs are built on views.

#[cfg(feature = "kv")]
mod keys;
mod members;
#[cfg(feature = "kv")]
mod states;

#[cfg(feature = "kv")]
pub use keys::{KeyEntry, KeyUpdate, KeyView};
pub use members::{LiveMember, MemberUpdate, MemberView};
#[cfg(feature = "kv")]
pub use states::{MemberState, MemberStateUpdate, MemberStateView};
