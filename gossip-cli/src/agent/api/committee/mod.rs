//! The committee: its members, locks, votes and agreed keys.

pub(super) mod agreed;
mod freshness;
pub(super) mod locks;
pub(super) mod queues;
pub(super) mod seats;
pub(super) mod snapshot;
pub(super) mod votes;
