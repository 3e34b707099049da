//! Randomised tests of key expiry, deletion and garbage collection on bare nodes. This module is not part of the stable
//! interface.
//!
//! In each run (a *history*), one to five members write keys of all types, renew and clear their TTLs, and delete them,
//! while being partitioned, paused, killed and replaced. Each write to a key is encoded as one bit, so a value shows
//! which writes it includes. The checker derives the permitted values from a log of the writes.
//!
//! An incorrect outcome is a [`Finding`], unless a known [`Limit`] of the store explains it. [`Service`] is a steady
//! workload that runs for weeks.

mod checker;
mod cluster;
mod contact;
mod ending;
mod log;
mod purges;
mod report;
mod resumptions;
mod retention;
mod script;
mod service;
mod setup;
mod transients;
mod values;

pub use report::{Finding, Limit, Outcome, Violation};
pub use service::Service;
pub use setup::Hazards;

/// Plays and checks the history of a seed. The same arguments give the same outcome.
pub fn run(seed: u64, hazards: Hazards) -> Outcome {
    let mut history = script::History::new(seed, hazards);
    history.play();
    history.finish()
}

/// Like [`run`], but each step has its own seed, so that a fuzzer can change one step without changing the others.
pub fn run_steps(seed: u64, hazards: Hazards, steps: &[u64]) -> Outcome {
    let mut history = script::History::new(seed, hazards);
    history.play_steps(steps);
    history.finish()
}
