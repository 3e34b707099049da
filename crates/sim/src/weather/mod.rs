//! Random scenarios (weather): randomly drawn networks, and runs judged by bounds that follow from the network itself.
//!
//! [`draw`] creates the conditions for a seed, [`judge`] compares a run with the bounds of its network, and
//! [`Examination::shrink`] removes all conditions that a finding does not need. [`draw_members`] draws whole members.

mod conditions;
mod draw;
mod judge;
mod lifecycle;
mod members;
mod obstacles;
mod physics;
mod service;
mod shrink;

use std::collections::BTreeMap;

pub use conditions::Conditions;
pub use draw::draw;
pub use judge::{Bound, judge};
pub use members::draw_members;

use crate::engine::{REACHED, run_with_waits};
use crate::{Progress, RunError, Value};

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

/// As [`examine`], and also returns how often whole members have reached each situation of a start or a stop. A run
/// that ends with an error has no counts.
pub fn examine_and_count(
    conditions: Conditions,
    progress: &mut dyn FnMut(Progress),
) -> (Examination, BTreeMap<&'static str, u64>) {
    let (examination, details) = examine_in_detail(conditions, progress);
    (examination, details.counts)
}

/// More facts about a run of whole members, from [`examine_in_detail`]. A run that ends with an error has none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Details {
    /// How often the run has reached each rare situation.
    pub counts: BTreeMap<&'static str, u64>,
    /// By the metric of a part: the last thing that it waited for.
    pub waits: BTreeMap<&'static str, String>,
}

/// As [`examine`], with the details of a run of whole members.
pub fn examine_in_detail(conditions: Conditions, progress: &mut dyn FnMut(Progress)) -> (Examination, Details) {
    let mut details = Details::default();
    let scenario = conditions.scenario();
    let outcome = match scenario {
        Ok(scenario) => run_with_waits(&scenario, conditions.seed(), progress).map(|(report, waits)| {
            details.waits = waits;
            for (metric, value) in &report.metrics {
                if let (Some(situation), Some(Value::Integer(count))) = (metric.strip_prefix(REACHED), value) {
                    details.counts.insert(situation, *count);
                }
            }
            judge(&scenario, &report)
        }),
        Err(error) => Err(RunError {
            scenario: format!("weather-{}", conditions.seed()),
            seed: conditions.seed(),
            at: std::time::Duration::ZERO,
            what: error.to_string(),
        }),
    };
    (Examination { conditions, outcome }, details)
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
