#![doc = include_str!("../README.md")]
#![no_std]
#![deny(missing_docs, unreachable_pub)]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod auction;
mod checks;
mod cluster;
mod config;
mod copies;
mod counters;
mod drain;
mod evidence;
mod extras;
mod greeting;
mod holders;
mod joining;
mod keeper;
mod lanes;
mod layer;
mod local_workers;
mod long;
mod lookup;
mod memory;
mod news;
mod outbox;
mod owner;
mod parts;
mod queue;
mod rebalance;
mod recovery;
mod replicas;
mod retries;
mod routing;
mod save;
mod send;
mod store;
mod task;
mod tasks;
mod trouble;
mod trust;
mod wire;
mod worker;

pub use cluster::Advert;
pub use config::TasksConfig;
pub use copies::Copies;
pub use counters::Counters;
pub use evidence::Evidence;
pub use extras::Extras;
pub use memory::LARGE;
pub use news::{News, SubmitError, Why};
pub use replicas::Site;
pub use routing::{InvalidNeeds, Load, Needs, rank_for_key};
pub use save::Damaged;
pub use task::{InvalidSkill, Outcome, Record, Skill, State, Task, TaskId};
pub use tasks::Tasks;
pub use trouble::Trouble;
pub use trust::{Experience, Opinion, RateError, Score, Trust, Verdict};
