//! This node's own participation in the cluster: joining, resolving id conflicts, and leaving.

pub(super) mod assume;
pub(super) mod cluster;
pub(super) mod cookies;
pub(super) mod former;
pub(super) mod handshakes;
pub(super) mod join;
#[cfg(feature = "access")]
mod key_change;
pub(super) mod leave;
#[cfg(feature = "sealed")]
mod lower_generation;
pub(super) mod namesake;
