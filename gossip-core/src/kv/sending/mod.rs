//! Replicates new writes to the key-value store. Anti-entropy (see `repair`) recovers any that are lost.
//!
//! - `spread` sends them as broadcast messages, using `pending` to send only the changes to large keys.
//! - `push` sends them to random members if the broadcast tree is not in use.
//! - `hand_over` ensures that other members have them before this node leaves.

pub(super) mod hand_over;
#[cfg(feature = "broadcast")]
pub(super) mod pending;
pub(super) mod push;
#[cfg(feature = "broadcast")]
pub(super) mod spread;
