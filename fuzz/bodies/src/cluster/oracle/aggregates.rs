//! An exact aggregate includes the latest contribution of each member, and nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::aggregate::Contribution;

use super::{Conditions, Progress, Scene, require};
use crate::network::START;

/// A contribution expires unless its member runs often enough to renew it within this time.
const MIN_LIFETIME: Duration = Duration::from_secs(23 * 3600);

/// For each aggregate, the contributions by the index of their member.
#[derive(Default)]
pub(in crate::cluster) struct Aggregates(BTreeMap<&'static str, BTreeMap<usize, Contribution>>);

impl Aggregates {
    /// Records a member's new contribution, or its withdrawal.
    pub(in crate::cluster) fn handle_change(&mut self, at: usize, name: &'static str, new: Option<Contribution>) {
        let contributions = self.0.entry(name).or_default();
        match new {
            Some(contribution) => contributions.insert(at, contribution),
            None => contributions.remove(&at),
        };
    }

    pub(super) fn check_settled(&self, replicas: &[Scene<'_>], size: usize, conditions: &Conditions) -> Progress {
        let may_have_expired = conditions.has_skew || replicas.iter().any(|it| it.now.since(START) >= MIN_LIFETIME);
        if may_have_expired || !conditions.restarted.is_empty() || !conditions.full.is_empty() {
            return Ok(());
        }
        for (name, contributions) in &self.0 {
            let current = contributions.iter().filter(|(at, _)| !conditions.removed.contains(**at));
            let number = |(_, it): (_, &Contribution)| if let Contribution::Number(n) = it { Some(*n) } else { None };
            let Some(numbers) = current.map(number).collect::<Option<Vec<f64>>>() else { continue };
            let expected =
                (numbers.len(), numbers.iter().copied().reduce(f64::min), numbers.iter().copied().reduce(f64::max));
            let magnitude: f64 = numbers.iter().map(|number| number.abs()).sum();

            for Scene { at, node, .. } in replicas.iter().filter(|it| it.node.config().kv.exact_aggregates >= size) {
                let aggregate = node.aggregates().get(name).ok();
                let found = aggregate.as_ref().and_then(|aggregate| aggregate.values.numbers());
                let summary = found.map_or((0, None, None), |it| (it.count(), it.min(), it.max()));
                let error = found.map_or(0.0, |it| it.sum()) - numbers.iter().sum::<f64>();
                let is_right = summary == expected && error.abs() <= magnitude * 1e-9;
                require!(is_right, "m{at} has {aggregate:?} for the contributions {contributions:?}");
            }
        }
        Ok(())
    }
}
