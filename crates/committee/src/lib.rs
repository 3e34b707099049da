#![doc = include_str!("../README.md")]

#[cfg(test)]
extern crate self as gossip_committee;

#[cfg(test)]
mod arbitrary;
mod batch;
mod bytes;
mod catching_up;
#[cfg(test)]
#[allow(dead_code, reason = "the storms of the integration tests use the rest")]
#[path = "../tests/faults/cluster.rs"]
mod cluster;
mod committee;
mod consensus;
mod context;
mod deciding;
mod decision;
mod finding;
mod founding;
#[cfg(test)]
mod golden;
mod history;
mod journal;
mod layer;
#[cfg(test)]
mod liars;
mod machine;
mod message;
mod mode;
mod note;
mod notice;
mod own;
mod pieces;
mod pool;
mod proof;
mod reading;
mod record;
mod refused;
pub mod registry;
mod roll_call;
mod signing;
mod state;
mod stats;
mod transfer;
mod trouble;
mod versions;

pub use bytes::{Put, Reader};
pub use committee::{Committee, MAX_COMMAND, News, PORT};
pub use journal::Write;
pub use machine::{Machine, Moment};
pub use mode::Mode;
pub use notice::KEY;
pub use own::Ticket;
pub use proof::Proof;
pub use refused::Refused;
pub use roll_call::Presence;
pub use signing::Faults;
pub use state::{Answer, MAX_SEATS, Seat};
pub use stats::Stats;
pub use trouble::Trouble;
