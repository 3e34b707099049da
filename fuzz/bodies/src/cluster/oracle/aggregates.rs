//! An exact aggregate includes the latest contribution of each member, and nothing else.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::aggregate::{Contribution, Numbers, Texts, Values};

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
        let may_be_lost = conditions.has_lost_disk || conditions.has_departure && !conditions.restarted.is_empty();
        if may_have_expired || may_be_lost || !conditions.full.is_empty() {
            return Ok(());
        }
        for (name, contributions) in &self.0 {
            let mut numbers = Vec::new();
            let mut texts = Vec::new();
            for (_, contribution) in contributions.iter().filter(|(at, _)| !conditions.removed.contains(**at)) {
                match contribution {
                    Contribution::Number(number) => numbers.push(*number),
                    Contribution::Text(text) => texts.push(text.as_str()),
                }
            }
            numbers.sort_by(f64::total_cmp);

            for Scene { at, node, .. } in replicas.iter().filter(|it| it.node.config().kv.exact_aggregates >= size) {
                let aggregate = node.aggregates().get(name).ok();
                // The type that most members contribute wins.
                let is_right = match aggregate.as_ref().map(|it| (&it.values, it.quality.refused)) {
                    Some((Values::Numbers(found), refused)) => {
                        refused == texts.len() && numbers.len() >= refused && describes_numbers(found, &numbers)
                    }
                    Some((Values::Texts(found), refused)) => {
                        refused == numbers.len() && texts.len() >= refused && describes_texts(found, &texts)
                    }
                    _ => numbers.is_empty() && texts.is_empty(),
                };
                require!(is_right, "m{at} has {aggregate:?} for the contributions {contributions:?}");
            }
        }
        Ok(())
    }
}

fn describes_numbers(found: &Numbers, sorted: &[f64]) -> bool {
    let count = sorted.len();
    let sum: f64 = sorted.iter().sum();
    let mean = sum / count as f64;
    let deviation = (sorted.iter().map(|number| (number - mean).powi(2)).sum::<f64>() / count as f64).sqrt();
    let magnitude: f64 = sorted.iter().map(|number| number.abs()).sum();
    // The squares of smaller numbers underflow.
    let is_near =
        |found: Option<f64>, exact: f64| found.is_some_and(|it| (it - exact).abs() <= magnitude * 1e-9 + 1e-150);
    let rank = |share: f64| sorted.get(((share * count as f64).ceil() as usize).max(1) - 1).copied();

    (found.count(), found.min(), found.max()) == (count, rank(0.0), rank(1.0))
        && is_near(Some(found.sum()), sum)
        && is_near(found.mean(), mean)
        && is_near(found.deviation(), deviation)
        && [0.0, 0.25, 0.5, 0.9, 1.0].into_iter().all(|share| found.quantile(share) == rank(share))
        && found.top(2).map(|(_, number)| number).eq(sorted.iter().rev().take(2).copied())
        && found.distinct() == sorted.chunk_by(|a, b| a == b).count()
        && found.histogram(3).iter().map(|bin| bin.count).sum::<usize>() == count
}

fn describes_texts(found: &Texts, texts: &[&str]) -> bool {
    let mut counts = BTreeMap::new();
    texts.iter().for_each(|text| *counts.entry(*text).or_insert(0) += 1);
    let mut top = Vec::from_iter(counts);
    top.sort_by_key(|(_, count)| Reverse(*count));
    (found.count(), found.distinct()) == (texts.len(), top.len()) && found.top(texts.len()) == top
}
