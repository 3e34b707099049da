#![doc = include_str!("../README.md")]

#[cfg(test)]
extern crate self as gossip_committee;

#[cfg(test)]
mod arbitrary;
mod catch_up;
mod census;
mod clock;
#[cfg(test)]
#[allow(dead_code, reason = "the storms of the integration tests use the rest")]
#[path = "../tests/faults/cluster.rs"]
mod cluster;
mod committee;
mod discovery;
mod dispatch;
mod follower;
mod heartbeat;
mod history;
mod layer;
mod links;
mod log;
mod machine;
mod proof;
mod refused;
pub mod registry;
mod requests;
mod signing;
mod state;
mod trouble;
mod voter;
mod wire;

pub use committee::{Committee, MAX_COMMAND, News, PORT};
pub use discovery::notice::KEY;
pub use links::Mode;
pub use log::journal::Write;
pub use machine::{Machine, Moment};
pub use proof::Proof;
pub use refused::Refused;
pub use requests::pending::Ticket;
pub use signing::Faults;
pub use state::{Answer, MAX_SEATS, Seat};
pub use trouble::Trouble;
pub use voter::roll_call::Presence;
pub use voter::stats::Stats;
pub use wire::bytes::{Put, Reader};

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
#[cfg(test)]
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
