//! The committee: its members, locks, votes and agreed keys.

pub(super) mod agreed;
pub(super) mod seats;
