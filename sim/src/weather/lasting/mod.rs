//! The bounds that healthy nodes must meet in random scenarios with permanent faults.

mod draw;
mod members;

use std::time::Duration;

pub use draw::draw_lasting;
pub use members::draw_lasting_members;

use super::Bound;
use super::physics::Physics;
use crate::engine::lasting::findings::{
    APART, BYTES, DEAD_ALIVE, DEAD_DOWN, DIRECT, FALSE_VERDICTS, KEYS, MESSAGES, WAKEUPS,
};
use crate::report::{SeedReport, Value};
use crate::scenario::Spec;
use crate::scenario::lasting::Effect;

/// Time in which two or more survivors declare all the dead down.
const DETECTION: Duration = Duration::from_secs(20);
/// Time after which a sole survivor lists none of the dead as alive.
const SOLE_SUSPICION: Duration = Duration::from_secs(15);
/// Time in which a sole survivor declares all the dead down.
const SOLE_DETECTION: Duration = Duration::from_secs(60);
/// Turns of the slowest driver, and round trips, by which detection may take longer.
const EXTRA_TURNS: f64 = 5.0;
const EXTRA_ROUND_TRIPS: f64 = 10.0;
/// Round trips between two lagging members by which detection may take longer, if those are the majority.
const EXTRA_LAGGED_ROUND_TRIPS: f64 = 3.0;
/// Factor by which bytes and wake-ups may exceed those of the idle cluster.
const QUIET_RATIO: f64 = 5.0;

pub(super) fn judge(spec: &Spec, report: &SeedReport, physics: &Physics) -> Vec<Bound> {
    let turns = spec.faults().into_iter().filter_map(|fault| match fault.effect {
        Effect::Turns { every, .. } => Some(every),
        _ => None,
    });
    let turn = turns.max().unwrap_or_default().as_secs_f64();
    let extra = EXTRA_TURNS * turn + EXTRA_ROUND_TRIPS * (physics.round_trip + physics.jitter);
    let extra = extra + EXTRA_LAGGED_ROUND_TRIPS * 2.0 * lag_of_majority(spec).as_secs_f64();
    let seconds = |time| (spec.scaled(time).as_secs_f64() + extra) * (1.0 + 4.0 * physics.loss);

    let mut limits = vec![(FALSE_VERDICTS, 0.0), (APART, 0.0)];
    if spec.healthy().len() == 1 {
        limits.extend([(DEAD_ALIVE, seconds(SOLE_SUSPICION)), (DEAD_DOWN, seconds(SOLE_DETECTION))]);
    } else {
        limits.push((DEAD_DOWN, seconds(DETECTION)));
    }
    limits.extend([(KEYS, 0.0), (MESSAGES, 0.0), (DIRECT, 0.0), (BYTES, QUIET_RATIO), (WAKEUPS, QUIET_RATIO)]);

    let bound = |(metric, limit): (&'static str, f64)| {
        Some(Bound { metric, measured: report.metrics.get(metric)?.map(Value::as_f64), limit })
    };
    limits.into_iter().filter_map(bound).collect()
}

/// The lag of the permanently lagging members if they outnumber the healthy ones, and otherwise zero.
///
/// Each member has only a few observers, to keep the probe load constant, so all of them may be lagging. A member also
/// cannot distinguish lagging peers from a slow network, on which it must wait just as long.
fn lag_of_majority(spec: &Spec) -> Duration {
    let mut lagging = 0;
    let mut longest = Duration::ZERO;
    for fault in spec.faults() {
        if let (Effect::Lagging { delay }, None) = (fault.effect, fault.until) {
            lagging += fault.nodes.len();
            longest = longest.max(delay);
        }
    }
    if lagging > spec.healthy().len() { longest } else { Duration::ZERO }
}

/// Describes the size of the healthy part, and all faults.
pub(super) fn describe(spec: &Spec) -> String {
    let mut parts = vec![format!("{} of {} healthy", spec.healthy().len(), spec.nodes)];
    parts.extend(spec.faults().iter().map(ToString::to_string));
    parts.join("; ")
}
