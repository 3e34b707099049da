//! Runs clusters of real [`gossip_core::Node`]s on a virtual clock and a virtual network, and checks their behaviour.
//!
//! A [`Scenario`] describes in TOML the nodes, the network, and the events of a run. [`run`] plays it with one seed.
//! The same scenario and seed give the same [`SeedReport`], bit for bit. [`Report`] summarises several seeds, as JSON
//! or as a table.
//!
//! ```
//! use gossip_sim::{Report, Scenario, run};
//!
//! let text = r#"
//!     name = "three"
//!     nodes = 3
//!     duration = "10s"
//!     network = { latency = { fixed = "10ms" } }
//! "#;
//! let scenario = Scenario::parse(text, "three.toml")?;
//! let report = run(&scenario, 1, &mut |_progress| ())?;
//! println!("{}", Report::new(&scenario, vec![report]));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! [`builtin()`] provides predefined scenarios, [`floors()`] their regression thresholds, and [`weather`] random
//! scenarios. With a `[member]` section, a scenario runs full [`gossip_member::Member`]s with disks and workloads
//! instead of plain nodes. [`lab`] is a test harness for protocols built on the node. [`turnover`] simulates months of
//! membership churn.
//!
//! # How it works
//! A node passes each packet to the engine, the network decides whether and when it arrives, and an event queue holds
//! it until then. Metrics are computed from observations and never access a node, so each can be tested with a
//! synthetic trace. A run fails with a [`RunError`] if a node violates an invariant, for example by delivering a
//! message that nobody sent.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[allow(missing_docs, reason = "only tests use it, through `internal`")]
mod autoscaler;
mod builtin;
pub mod config;
mod engine;
mod floors;
#[allow(missing_docs, reason = "only tests use it, through `internal`")]
mod histories;
#[doc(hidden)]
pub mod internal;
pub mod lab;
mod metrics;
mod random;
mod report;
mod scenario;
mod trace;
pub mod turnover;
pub mod weather;
#[allow(missing_docs, reason = "only tests use it, through `internal`")]
mod world;

pub use builtin::builtin;
pub use engine::{Progress, RunError, run};
pub use floors::{Floor, Judgement, Row, floors};
pub use report::{Report, SeedReport, Summary, Value};
pub use scenario::{Scenario, ScenarioError};

/// The version that simulated members report. The real one would change the size of packets, and thus the outcome of a
/// seed, whenever a release drops its `+dev` suffix.
const MEMBER_VERSION: &str = "simulated";

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
#[cfg(test)]
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}
