//! The integration tests of this crate. They share one program, which builds faster than one for each file.

mod agreed;
mod cold_starts;
mod committee;
mod committee_handle;
mod config_files;
mod draining;
mod errors;
mod habits;
mod history;
mod inbox;
mod incomplete;
mod invites;
mod keys;
mod lifecycle;
mod members;
mod messages;
mod newcomers;
mod partial_views;
mod profiles;
mod requests;
mod runtimes;
mod seats;
mod snapshots;
mod tasks;
mod test_kit;
mod threads;
mod topic_filters;
mod typed;

use std::time::Duration;

const S: Duration = Duration::from_secs(1);

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
