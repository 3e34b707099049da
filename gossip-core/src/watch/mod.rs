//! Follows the live members, or the keys with a prefix: first their present state, then their changes.
//!
//! A *view* remembers what its reader has seen, and returns the difference to the node's state. So a slow reader gets the
//! newest state, and misses only the steps in between. The adapters' watches are built on views.

#[cfg(feature = "kv")]
mod keys;
mod members;

#[cfg(feature = "kv")]
pub use keys::{KeyEntry, KeyUpdate, KeyView};
pub use members::{LiveMember, MemberUpdate, MemberView};
