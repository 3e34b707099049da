//! One limit with its use, and the rule for its warning.

use super::{Kind, Problem};

/// Share of a limit from which its use is a problem.
const WARNING_PERCENT: u64 = 80;

/// A limit that ordinary use can reach, from [`Services::limits`](crate::Services::limits).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The name in JSON and in metrics.
    pub name: &'static str,
    /// The amount in use. It may exceed `max`.
    pub used: u64,
    /// The amount from which something is refused.
    pub max: u64,
    /// The things that are counted, such as "unread direct messages".
    pub unit: &'static str,
    /// The consequence of reaching the limit.
    pub effect: &'static str,
    /// The steps that make room.
    pub way_back: &'static str,
    /// The failure that replaces the warning.
    failure: Option<Kind>,
}

impl Limit {
    /// Begins a row, with the amount in use and its maximum.
    pub fn new<N: TryInto<u64>>(name: &'static str, unit: &'static str, (used, max): (N, N)) -> Self {
        let used = used.try_into().unwrap_or(u64::MAX);
        let max = max.try_into().unwrap_or(u64::MAX);
        Self { name, used, max, unit, effect: "more are refused", way_back: "use fewer", failure: None }
    }

    /// Sets the consequence of reaching the limit.
    #[must_use]
    pub fn with_effect(self, effect: &'static str) -> Self {
        Self { effect, ..self }
    }

    /// Sets the steps that make room.
    #[must_use]
    pub fn with_way_back(self, way_back: &'static str) -> Self {
        Self { way_back, ..self }
    }

    /// Names the problem that reports this limit once it is reached. That problem implies the warning.
    #[must_use]
    pub fn with_failure(self, kind: Kind) -> Self {
        Self { failure: Some(kind), ..self }
    }

    /// The warning, from 80 % on. `others` are the member's other problems.
    pub fn problem(&self, others: &[Problem]) -> Option<Problem> {
        let Self { name, used, max, unit, effect, way_back, failure } = *self;
        let percent = used.saturating_mul(100) / max.max(1);
        if percent < WARNING_PERCENT {
            return None;
        }
        let message = if used >= max {
            format!("the limit `{name}` is reached, with {used} of {max} {unit}: {effect}")
        } else {
            format!("the limit `{name}` is {percent} % used, with {used} of {max} {unit}; at the limit {effect}")
        };
        let warning = Problem::warning(Kind::Limit, None, message, way_back).with_extent(percent);
        let is_implied = others.iter().any(|other| Some(other.kind) == failure);
        Some(Problem { limit: Some(name), is_implied, ..warning })
    }
}
