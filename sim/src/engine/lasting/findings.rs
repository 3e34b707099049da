//! The results of the checks in a run with permanent faults.

use std::collections::BTreeMap;

use crate::report::Value;

pub(crate) const FALSE_VERDICTS: &str = "true.false_verdicts";
pub(crate) const APART: &str = "true.pairs_apart";
pub(crate) const DEAD_ALIVE: &str = "true.dead_alive_s";
pub(crate) const DEAD_DOWN: &str = "true.dead_down_s";
pub(crate) const KEYS: &str = "working.keys_missing";
pub(crate) const MESSAGES: &str = "working.messages_missing";
pub(crate) const DIRECT: &str = "working.direct_missing";
pub(crate) const BYTES: &str = "quiet.bytes_ratio";
pub(crate) const WAKEUPS: &str = "quiet.wakeups_ratio";

/// The metrics of the checks, and for each the place where it was worst.
#[derive(Default)]
pub(in crate::engine) struct Findings {
    pub(in crate::engine) metrics: BTreeMap<&'static str, Option<Value>>,
    pub(in crate::engine) places: BTreeMap<&'static str, String>,
}

impl Findings {
    pub(super) fn add(&mut self, metric: &'static str, value: Option<Value>, place: Option<String>) {
        self.metrics.insert(metric, value);
        self.places.extend(place.map(|place| (metric, place)));
    }

    pub(super) fn add_tally(&mut self, metric: &'static str, tally: Tally) {
        self.add(metric, Some(Value::Integer(tally.count)), tally.first);
    }
}

/// A number of violations, and the description of the first.
#[derive(Default)]
pub(super) struct Tally {
    pub(super) count: u64,
    pub(super) first: Option<String>,
}

impl Tally {
    pub(super) fn note(&mut self, describe: impl FnOnce() -> String) {
        self.count += 1;
        self.first.get_or_insert_with(describe);
    }
}
