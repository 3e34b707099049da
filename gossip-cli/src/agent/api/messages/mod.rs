//! Broadcast messages, direct messages, queries and events.

pub(super) mod broadcast;
mod chunks;
mod cursor;
pub(super) mod direct;
pub(super) mod events;
pub(super) mod inbox;
pub(super) mod questions;
