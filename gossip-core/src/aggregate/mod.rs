//! Cluster-wide statistics. Each member contributes one value under a name, and any member can compute the count, mean,
//! quantiles and more locally.
//!
//! Each contribution is a key in its member's own namespace in the key-value store; for example, `aggregate/load` might
//! hold `0.25`. The store replicates, repairs and persists these keys, so a query needs no network traffic. Only live
//! members are included: a contribution stops counting when its member fails or leaves.
//!
//! In clusters larger than `kv.exact_aggregates`, changed numbers are written to the store only occasionally. Members
//! instead estimate the statistics by pairwise averaging, which reflects changes within a minute or two. [`Quality`]
//! reports the estimation error. Text values and grouped queries always use the store.
//!
//! ```
//! use gossip_core::aggregate::{Contribution, Values};
//! use gossip_core::{Config, Identity, Instant, Node, NodeId};
//!
//! let me = Identity::new(NodeId::from_name("a"), 1);
//! let mut node = Node::<u64>::new(me, 1, Config::lan(), [1; 32], Instant::ZERO)?;
//! node.aggregates_mut(Instant::ZERO).contribute("load", &Contribution::Number(0.25))?;
//! let load = node.aggregates().get("load")?;
//! let Values::Numbers(numbers) = &load.values else { panic!("the load is a number") };
//! assert_eq!((numbers.mean(), load.quality.covered), (Some(0.25), 1));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub(crate) mod average;
mod contribute;
mod contribution;
mod error;
mod numbers;
mod texts;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

pub use contribute::AggregatesMut;
pub(crate) use contribute::{Renewal, renew_if_due, write_newer};
pub use contribution::{Contribution, MAX_NAME, MAX_NUMBER, MAX_TEXT};
pub use error::AggregateError;
pub use numbers::{Bin, Numbers};
pub use texts::Texts;

use self::average::Averaged;
use crate::identity::NodeId;
use crate::kv::{Kv, Scope};
use crate::membership::Member;
use crate::node::Node;
use crate::peer::Peer;

/// Prefix of the keys that hold contributions.
const PREFIX: &str = crate::reserved::key::AGGREGATES;

/// The values that members have contributed under one name.
#[derive(Clone, Debug, PartialEq)]
pub struct Aggregate {
    /// The contributed values and their statistics.
    pub values: Values,
    /// The accuracy and completeness of the result.
    pub quality: Quality,
}

/// The values of an aggregate. All of them have one type.
#[derive(Clone, Debug, PartialEq)]
pub enum Values {
    /// Numeric values.
    Numbers(Numbers),
    /// Text values, such as version strings.
    Texts(Texts),
}

impl Values {
    /// Returns the numeric values, or `None` for a text aggregate.
    pub fn numbers(&self) -> Option<&Numbers> {
        match self {
            Self::Numbers(numbers) => Some(numbers),
            Self::Texts(_) => None,
        }
    }
}

/// The accuracy and completeness of an [`Aggregate`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Quality {
    /// Expected relative error of the sum, mean and standard deviation. It is 0 if they were computed exactly.
    pub error: f64,
    /// Maximum relative error of quantiles and of the edges of a histogram.
    pub quantile_error: f64,
    /// Relative standard error of the distinct count.
    pub distinct_error: f64,
    /// Number of live members whose values are included.
    pub covered: usize,
    /// Number of live members.
    pub known: usize,
    /// Number of live members whose values were excluded because they are invalid or differ in type from the majority.
    pub refused: usize,
    /// Age of the oldest value. It is subject to clock skew between its contributor and this node.
    pub oldest: Duration,
}

/// Read access to the aggregates, returned by [`Node::aggregates`]. It is cheap to create.
#[derive(Clone, Copy, Debug)]
pub struct Aggregates<'a, P: Peer> {
    node: &'a Node<P>,
}

/// One member's contribution. `value` is `None` if it is invalid.
struct StoredContribution {
    of: NodeId,
    value: Option<Contribution>,
    /// Unix time of the contribution in milliseconds.
    written: u64,
    age: Duration,
}

/// Looks up a member's contribution in the store.
fn find(kv: &Kv<'_>, unix_ms: u64, of: NodeId, key: &str) -> Option<StoredContribution> {
    let content = kv.content(Scope::Own(of), key.as_bytes())?;
    let latest = content.siblings().and_then(|register| register.values().last());
    let value = latest.and_then(|(_, _, value)| Contribution::decode(value));
    let written = latest.map_or(0, |(_, stamp, _)| stamp.unix_ms());
    Some(StoredContribution { of, value, written, age: Duration::from_millis(unix_ms.saturating_sub(written)) })
}

impl<'a, P: Peer> Aggregates<'a, P> {
    pub(crate) fn new(node: &'a Node<P>) -> Self {
        Self { node }
    }

    /// Returns the names of the aggregates that live members contribute to.
    pub fn names(&self) -> BTreeSet<String> {
        let kv = self.node.kv();
        let keys = self.live().flat_map(|member| kv.keys(Some(Scope::Own(member.id)), PREFIX.as_bytes()));
        let names = keys.filter_map(|holding| core::str::from_utf8(holding.key()).ok()?.strip_prefix(PREFIX));
        names.filter(|name| contribution::check_name(name).is_ok()).map(String::from).collect()
    }

    /// Returns the contributions of all live members.
    ///
    /// # Errors
    /// [`AggregateError::Unknown`] if no live member contributes a valid value.
    pub fn get(&self, name: &str) -> Result<Aggregate, AggregateError> {
        let mut aggregate = self.grouped(name, |_| ())?.remove(&()).ok_or(AggregateError::Unknown)?;
        if let Some(averaged) = self.node.averages().result(name) {
            self.use_average(averaged, &mut aggregate);
        }
        Ok(aggregate)
    }

    /// Returns one aggregate per group of live members. `group` maps a member to its group key, such as its zone.
    ///
    /// All groups have the same value type. The values always come from the store, even in a large cluster.
    ///
    /// # Errors
    /// [`AggregateError::Unknown`] if no live member contributes a valid value.
    pub fn grouped<G: Ord>(
        &self,
        name: &str,
        group: impl Fn(&Member<'a, P>) -> G,
    ) -> Result<BTreeMap<G, Aggregate>, AggregateError> {
        contribution::check_name(name)?;
        let key = [PREFIX, name].concat();
        let mut groups: BTreeMap<G, (usize, Vec<StoredContribution>)> = BTreeMap::new();
        for member in self.live() {
            let (known, found) = groups.entry(group(&member)).or_default();
            *known += 1;
            found.extend(self.find(member.id, &key));
        }
        let all = || groups.values().flat_map(|(_, found)| found).filter_map(|found| found.value.as_ref());
        let numbers = all().filter(|value| matches!(value, Contribution::Number(_))).count();
        let texts = all().count() - numbers;
        if numbers + texts == 0 {
            return Err(AggregateError::Unknown);
        }
        let sum_up = |(group, (known, found))| (group, Aggregate::of(known, found, numbers >= texts));
        Ok(groups.into_iter().map(sum_up).collect())
    }

    fn live(&self) -> impl Iterator<Item = Member<'a, P>> + use<'a, P> {
        self.node.members().iter().filter(|member| member.status.is_live())
    }

    /// Whether another live member contributes a value of a different type.
    fn has_other_type(&self, me: NodeId, key: &str, value: &Contribution) -> bool {
        let others = self.live().filter(|member| member.id != me);
        others.filter_map(|other| self.find(other.id, key)?.value).any(|other| !other.has_same_type(value))
    }

    fn find(&self, of: NodeId, key: &str) -> Option<StoredContribution> {
        find(&self.node.kv(), self.node.unix_ms(), of, key)
    }

    /// Replaces the statistics computed from the store with the more recent estimates from pairwise averaging.
    fn use_average(&self, averaged: &Averaged, aggregate: &mut Aggregate) {
        let Values::Numbers(numbers) = &mut aggregate.values else { return };
        *numbers = Numbers::averaged(numbers.count(), averaged);
        let relative = averaged.sums.root_mean_square() / averaged.sums.mean().abs();
        aggregate.quality = Quality {
            error: averaged.gap * relative.min(f64::MAX),
            quantile_error: averaged.sums.error(),
            distinct_error: averaged.extremes.distinct_error(),
            oldest: Duration::from_millis(self.node.unix_ms().saturating_sub(averaged.extremes.since)),
            ..aggregate.quality
        };
    }
}

impl Aggregate {
    fn of(known: usize, found: Vec<StoredContribution>, is_number: bool) -> Self {
        let (mut numbers, mut texts) = (Vec::new(), Texts::default());
        let mut quality = Quality { known, ..Quality::default() };
        for StoredContribution { of, value, age, .. } in found {
            match value {
                Some(Contribution::Number(number)) if is_number => numbers.push((number, of)),
                Some(Contribution::Text(text)) if !is_number => texts.add(text),
                _ => {
                    quality.refused += 1;
                    continue;
                }
            }
            quality.covered += 1;
            quality.oldest = quality.oldest.max(age);
        }
        let values = if is_number { Values::Numbers(Numbers::new(numbers)) } else { Values::Texts(texts) };
        Self { values, quality }
    }
}
