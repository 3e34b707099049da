//! Moves keys that fit no packet, in parts.

pub(super) mod fetch;
pub(super) mod parts;
