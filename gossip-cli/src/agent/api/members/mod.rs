//! Members: listing, joining and leaving, and the links between them.

pub(super) mod join;
pub(super) mod list;
pub(super) mod reachability;
pub(super) mod rtt;
