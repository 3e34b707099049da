//! Randomly generated scenarios (*weather*), checked against bounds derived from each scenario's network.
//!
//! [`draw()`] generates the conditions for a seed, [`judge()`] compares a run with its bounds, and
//! [`Examination::shrink`] removes the conditions that are not needed to reproduce a failure. [`draw_members`]
//! generates scenarios with full members, [`draw_lasting`] with permanent faults, and [`draw_lasting_members`] with
//! both.

mod conditions;
mod drains;
mod draw;
mod judge;
mod lasting;
mod lifecycle;
mod members;
mod obstacles;
mod physics;
mod senders;
mod service;
mod shrink;
mod thin;

use std::collections::BTreeMap;
use std::time::Duration;

pub use conditions::Conditions;
pub use drains::draw_drain;
pub use draw::draw;
pub use judge::{Bound, judge};
pub use lasting::{draw_lasting, draw_lasting_members};
pub use members::draw_members;

use crate::engine::{REACHED, Tracer, run_with_waits};
use crate::{Progress, RunError, Scenario, Value};

/// A network, and the judgement of its run.
#[derive(Clone, Debug)]
pub struct Examination {
    /// The conditions of the network.
    pub conditions: Conditions,
    /// The judged bounds, or the error that ended the run.
    pub outcome: Result<Vec<Bound>, RunError>,
}

/// Runs a network, and judges the result.
pub fn examine(conditions: Conditions, progress: &mut dyn FnMut(Progress)) -> Examination {
    examine_and_count(conditions, progress).0
}

/// Like [`examine`], but also returns the coverage counts for the startup and shutdown situations of full members. A
/// run that ends with an error has no counts.
pub fn examine_and_count(
    conditions: Conditions,
    progress: &mut dyn FnMut(Progress),
) -> (Examination, BTreeMap<&'static str, u64>) {
    let (examination, details) = examine_in_detail(conditions, progress);
    (examination, details.counts)
}

/// More facts about a run from [`examine_in_detail`]. A run that ends with an error has only its faults.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Details {
    /// How often the run has reached each rare situation.
    pub counts: BTreeMap<&'static str, u64>,
    /// By the metric of a part: the last thing that it waited for.
    pub waits: BTreeMap<&'static str, String>,
    /// By the metric of a lasting run: the members and the time at which it was worst.
    pub places: BTreeMap<&'static str, String>,
    /// A description of the number of healthy nodes and the faults in a run with permanent faults. For full members, it
    /// is set only if a guarantee was violated.
    pub faults: Option<String>,
}

/// As [`examine`], with the details of a run of whole members, or of a lasting one.
pub fn examine_in_detail(conditions: Conditions, progress: &mut dyn FnMut(Progress)) -> (Examination, Details) {
    let seed = conditions.seed();
    let (outcome, details) = match conditions.scenario() {
        Ok(scenario) => run_and_judge(&scenario, seed, progress, None),
        Err(error) => {
            let scenario = format!("weather-{seed}");
            (Err(RunError { scenario, seed, at: Duration::ZERO, what: error.to_string() }), Details::default())
        }
    };
    (Examination { conditions, outcome }, details)
}

/// Runs and judges a scenario. In a lasting one, `trace` gets each member event and each reported loss with its time.
pub fn replay(
    scenario: &Scenario,
    seed: u64,
    trace: &mut dyn FnMut(Duration, &str),
) -> (Result<Vec<Bound>, RunError>, Details) {
    run_and_judge(scenario, seed, &mut |_| (), Some(trace))
}

fn run_and_judge(
    scenario: &Scenario,
    seed: u64,
    progress: &mut dyn FnMut(Progress),
    trace: Option<Tracer<'_>>,
) -> (Result<Vec<Bound>, RunError>, Details) {
    let faults = scenario.is_lasting().then(|| lasting::describe(&scenario.spec));
    let mut details = Details { faults, ..Details::default() };
    let outcome = run_with_waits(scenario, seed, progress, trace).map(|(report, notes)| {
        if scenario.spec.has_lasting_nodes() {
            details.places = notes;
        } else {
            details.waits = notes;
            details.faults = None;
        }
        for (metric, value) in &report.metrics {
            if let (Some(situation), Some(Value::Integer(count))) = (metric.strip_prefix(REACHED), value) {
                details.counts.insert(situation, *count);
            }
        }
        judge(scenario, &report)
    });
    (outcome, details)
}

impl Examination {
    /// Returns the bound that was exceeded most. `None` if all bounds hold, or if the run ended with an error.
    pub fn worst(&self) -> Option<Bound> {
        let missed = self.outcome.iter().flatten().filter(|bound| !bound.holds());
        missed.copied().reduce(|a, b| if b.excess() > a.excess() { b } else { a })
    }

    /// Whether the run finished within all its bounds.
    pub fn holds(&self) -> bool {
        self.outcome.is_ok() && self.worst().is_none()
    }

    /// The result relative to the bounds: 1 is exactly at a bound, infinity is a run that ended with an error.
    pub fn excess(&self) -> f64 {
        match &self.outcome {
            Err(_) => f64::INFINITY,
            Ok(bounds) => bounds.iter().map(Bound::excess).fold(0.0, f64::max),
        }
    }
}
