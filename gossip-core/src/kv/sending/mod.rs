//! Replicates new key-value writes to the other members. Anti-entropy (see `repair`) recovers any that are lost.
//!
//! - `broadcast` sends them as broadcast messages, using `pending` to send only the changes to large keys.
//! - `push` sends them to random members if the broadcast tree is not in use.
//! - `handoff` ensures that other members have them before this node leaves.

#[cfg(feature = "broadcast")]
pub(super) mod broadcast;
pub(super) mod handoff;
#[cfg(feature = "broadcast")]
pub(super) mod pending;
pub(super) mod push;
