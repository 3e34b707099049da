//! Catch-up: a lagging member fetches missed decisions, or a snapshot of the whole state, from an up-to-date one.

pub(crate) mod feed;
mod offers;
pub(crate) mod receiver;
pub(crate) mod server;
pub(crate) mod source;
mod transfer;
