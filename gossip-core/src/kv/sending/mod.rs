//! Sends new writes to other members, as broadcast messages or as rumours.

pub(super) mod hand_over;
#[cfg(feature = "broadcast")]
pub(super) mod pending;
pub(super) mod push;
#[cfg(feature = "broadcast")]
pub(super) mod spread;
