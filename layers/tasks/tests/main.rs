//! The integration tests of this crate. They share one binary, which builds faster than one per file.

mod cluster;
#[path = "../../../sim/tests/seeds.rs"]
mod seeds;

mod adoption;
mod archive;
mod bandwidth;
mod broken_workers;
mod budgets;
mod claims;
mod delays;
mod draining;
mod fetching;
mod health;
mod holders;
mod indexes;
mod large;
mod losses;
mod old_copies;
mod order;
mod partitions;
mod permits;
mod processes;
mod reserving;
mod restarts;
mod retries;
mod simulated;
mod stand_ins;
mod table;
mod versions;

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
