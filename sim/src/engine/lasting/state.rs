//! The state of the checks in a run with permanent faults.

use super::findings::Findings;
use super::meter::Meter;
use super::truth::Truth;
use super::work::Calls;
use crate::scenario::Spec;

/// The state of a run whose faults stay.
pub(in crate::engine) struct Lasting {
    pub(super) healthy: Vec<usize>,
    pub(super) truth: Truth,
    pub(super) calls: Calls,
    /// By node: whether a repetition of its refused calls is scheduled.
    pub(super) retries: Vec<bool>,
    /// Present in the last part of the run, which must be quiet.
    pub(super) meter: Option<Meter>,
    pub(super) findings: Findings,
}

impl Lasting {
    pub(in crate::engine) fn new(spec: &Spec, seed: u64) -> Self {
        Self {
            healthy: spec.healthy(),
            truth: Truth::new(spec),
            calls: Calls::new(spec, seed),
            retries: vec![false; spec.nodes],
            meter: None,
            findings: Findings::default(),
        }
    }
}
