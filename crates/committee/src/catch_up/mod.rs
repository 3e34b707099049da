//! Catch-up: a lagging member fetches missed decisions, or a snapshot of the whole state, from an up-to-date one.

pub(crate) mod feed;
pub(crate) mod helper;
pub(crate) mod learner;
mod offers;
pub(crate) mod source;
mod transfer;
