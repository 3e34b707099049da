//! [`Limit`]: a resource limit with its current usage, and the warning reported as usage approaches it.

use super::{Kind, Problem};

/// Usage, in percent of a limit, at which a warning is reported.
const WARNING_PERCENT: u64 = 80;

/// A limit that can be reached in normal use, from [`Services::limits`](crate::Services::limits).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The name in JSON and in metrics.
    pub name: &'static str,
    /// The amount in use. It may exceed `max`.
    pub used: u64,
    /// The amount at which requests start being rejected.
    pub max: u64,
    /// What is counted, such as "unread direct messages".
    pub unit: &'static str,
    /// The consequence of reaching the limit.
    pub effect: &'static str,
    /// Advice on how to free capacity.
    pub way_back: &'static str,
    /// The kind of problem that supersedes the warning.
    failure: Option<Kind>,
}

impl Limit {
    /// Creates a limit from its current usage and maximum.
    pub fn new<N: TryInto<u64>>(name: &'static str, unit: &'static str, (used, max): (N, N)) -> Self {
        let used = used.try_into().unwrap_or(u64::MAX);
        let max = max.try_into().unwrap_or(u64::MAX);
        Self { name, used, max, unit, effect: "further requests are rejected", way_back: "reduce usage", failure: None }
    }

    /// Sets the consequence of reaching the limit.
    #[must_use]
    pub fn with_effect(self, effect: &'static str) -> Self {
        Self { effect, ..self }
    }

    /// Sets the advice on how to free capacity.
    #[must_use]
    pub fn with_way_back(self, way_back: &'static str) -> Self {
        Self { way_back, ..self }
    }

    /// Sets the kind of problem that is reported once this limit is reached. That problem implies the warning.
    #[must_use]
    pub fn with_failure(self, kind: Kind) -> Self {
        Self { failure: Some(kind), ..self }
    }

    /// Returns a warning if usage is at 80 % or more. `others` are the member's other problems.
    pub fn problem(&self, others: &[Problem]) -> Option<Problem> {
        let Self { name, used, max, unit, effect, way_back, failure } = *self;
        let percent = used.saturating_mul(100) / max.max(1);
        if percent < WARNING_PERCENT {
            return None;
        }
        let message = if used >= max {
            format!("the limit `{name}` is reached, with {used} of {max} {unit}: {effect}")
        } else {
            format!("the limit `{name}` is {percent} % used, with {used} of {max} {unit}; at the limit, {effect}")
        };
        let warning = Problem::warning(Kind::Limit, None, message, way_back).with_extent(percent);
        let is_implied = others.iter().any(|other| Some(other.kind) == failure);
        Some(Problem { limit: Some(name), is_implied, ..warning })
    }
}
