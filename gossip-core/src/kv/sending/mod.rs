//! Sends new writes to the other members.
//!
//! - `spread` sends them as broadcast messages, and `pending` reduces large keys to their changes for it.
//! - `push` sends them to random members, if the broadcast tree is not in use.
//! - `hand_over` makes sure that other members have them before this node leaves.

pub(super) mod hand_over;
#[cfg(feature = "broadcast")]
pub(super) mod pending;
pub(super) mod push;
#[cfg(feature = "broadcast")]
pub(super) mod spread;
