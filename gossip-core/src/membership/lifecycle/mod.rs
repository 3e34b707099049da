//! This node's own membership: how it joins, keeps its id, and leaves.

pub(super) mod absent;
pub(super) mod assume;
pub(super) mod cluster;
mod contacts;
pub(super) mod former;
pub(super) mod join;
pub(super) mod kept;
pub(super) mod leave;
pub(super) mod namesake;
pub(super) mod retries;
pub(super) mod saved;
