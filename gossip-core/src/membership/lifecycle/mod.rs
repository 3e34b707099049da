//! This node's own membership: how it joins, keeps its id, and leaves.

pub(super) mod assume;
pub(super) mod cluster;
pub(super) mod cookies;
pub(super) mod former;
pub(super) mod handshakes;
pub(super) mod join;
#[cfg(feature = "access")]
mod key_change;
pub(super) mod leave;
pub(super) mod namesake;
