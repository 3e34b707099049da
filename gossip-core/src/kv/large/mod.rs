//! Moves keys that fit no packet, in parts.

#[cfg(feature = "broadcast")]
pub(super) mod early;
mod encodings;
pub(super) mod fetch;
pub(super) mod parts;
