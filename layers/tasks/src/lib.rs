#![doc = include_str!("../README.md")]
#![no_std]
#![deny(missing_docs, unreachable_pub)]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod cluster;
mod config;
mod counters;
mod extras;
mod joining;
mod layer;
mod links;
mod lookup;
mod news;
mod owner;
mod replica;
mod retry;
mod rules;
mod size;
mod store;
mod task;
mod tasks;
mod timeline;
mod trouble;
mod trust;
mod usage;
mod wire;
mod worker;

pub use cluster::Advert;
pub use config::TasksConfig;
pub use counters::Counters;
pub use extras::Extras;
pub use news::{News, SubmitError, Why};
pub use owner::evidence::Evidence;
pub use owner::routing::{InvalidNeeds, Load, Needs, rank_for_key};
pub use replica::copies::Copies;
pub use replica::placement::Site;
pub use retry::Retry;
pub use rules::claims::Claim;
pub use size::LARGE;
pub use store::archive::{ArchiveJob, ArchiveLocation};
pub use store::counts::{Stage, StateCounts, TaskClass};
pub use store::save::{Age, Damaged};
pub use task::{InvalidSkill, Outcome, Record, Skill, State, Task, TaskId};
pub use tasks::Tasks;
pub use trouble::Trouble;
pub use trust::{Experience, Opinion, RateError, Score, Trust, Verdict};
pub use usage::Usage;
pub use worker::pools::{PoolError, PoolState, PoolWorker};
pub use worker::ticket::Ticket;

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
#[cfg(test)]
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
