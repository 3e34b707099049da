//! Commands that need decisions of the cluster's committee.

pub(super) mod agreed;
pub(super) mod claim;
#[cfg(feature = "mcp")]
pub(super) mod held_lock;
mod lock;
mod show;
mod votes;

pub(super) use lock::{elect, lock};
pub(super) use show::{committee, locks};
pub(super) use votes::{decisions, propose, vote};
