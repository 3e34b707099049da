//! Everything that an application can read from a value, taken either from the value or from the model's writes.

use std::collections::{BTreeMap, BTreeSet};

use gossip_crdt::{Typed, Value as _};

use super::Any;
use super::model::{Action, NAMES, Write};

/// The quantiles that are compared, in millionths.
const QUANTILES: [u32; 5] = [0, 333_333, 500_000, 990_000, 1_000_000];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct View {
    /// The writer, stamp and value of each concurrent write to the register.
    siblings: Vec<(u64, u64, u64)>,
    latest: Option<u64>,
    count: Option<i128>,
    samples: u128,
    quantiles: [Option<u64>; QUANTILES.len()],
    set: BTreeSet<u64>,
    strict_set: BTreeSet<u64>,
    is_flag_on: bool,
    is_strict_flag_off: bool,
    max: Option<i64>,
    min: Option<i64>,
    fields: BTreeMap<u64, View>,
    is_written: bool,
}

impl View {
    pub(super) fn of(content: &Any) -> Self {
        let mut view = Self { is_written: content.is_written(), ..Self::default() };
        content.kinds().for_each(|typed| view.read(typed));
        view
    }

    fn read(&mut self, typed: &Typed<u64, u64>) {
        match typed {
            Typed::Register(register) => {
                let siblings = register.values().map(|(dot, stamp, value)| (dot.writer, stamp.to_u64(), *value));
                self.siblings = siblings.collect();
                self.latest = register.latest().copied();
            }
            Typed::Counter(counter) => self.count = Some(counter.get()),
            Typed::Sketch(sketch) => {
                self.samples = sketch.count();
                self.quantiles = QUANTILES.map(|quantile| sketch.quantile(quantile));
            }
            Typed::Set(set) => {
                self.set = set.iter().copied().collect();
                assert!((0..NAMES).all(|element| set.contains(&element) == self.set.contains(&element)));
            }
            Typed::StrictSet(set) => {
                self.strict_set = set.iter().copied().collect();
                assert!((0..NAMES).all(|element| set.contains(&element) == self.strict_set.contains(&element)));
            }
            Typed::Flag(flag) => self.is_flag_on = flag.is_enabled(),
            Typed::StrictFlag(flag) => self.is_strict_flag_off = !flag.is_enabled(),
            Typed::Max(max) => self.max = max.get().copied(),
            Typed::Min(min) => self.min = min.get().copied(),
            Typed::Map(map) => {
                self.fields = map.iter().map(|(name, field)| (*name, Self::of(field))).collect();
                assert!((0..NAMES).all(|name| map.get(&name).is_some() == self.fields.contains_key(&name)));
            }
            _ => panic!("the model has no {typed:?}"),
        }
    }

    /// Returns the view that these live writes must give. Their paths are equal up to `depth`.
    pub(super) fn expected(writes: &[&Write], depth: usize) -> Self {
        let mut view = Self { is_written: !writes.is_empty(), ..Self::default() };
        let mut fields = BTreeMap::<u64, Vec<&Write>>::new();
        let mut samples = Vec::new();
        let mut removed = BTreeSet::new();

        for write in writes {
            if let Some(field) = write.operation.path.get(depth) {
                fields.entry(*field).or_default().push(write);
                continue;
            }
            match write.operation.action {
                Action::Set { stamp, value } => view.siblings.push((write.writer, stamp, value)),
                Action::Count(amount) => *view.count.get_or_insert(0) += amount,
                Action::Record { number, times } => samples.push((number, u128::from(times))),
                Action::Element { element, .. } => _ = view.set.insert(element),
                Action::StrictElement { element, is_added: true } => _ = view.strict_set.insert(element),
                Action::StrictElement { element, is_added: false } => _ = removed.insert(element),
                Action::Flag(_) => view.is_flag_on = true,
                Action::StrictFlag(_) => view.is_strict_flag_off = true,
                Action::Max(number) => view.max = Some(view.max.map_or(number, |max| max.max(number))),
                Action::Min(number) => view.min = Some(view.min.map_or(number, |min| min.min(number))),
                Action::Reset => unreachable!("a reset is never live"),
            }
        }

        view.siblings.sort_unstable();
        view.latest = view.siblings.iter().max_by_key(|(writer, stamp, _)| (stamp, writer)).map(|(.., value)| *value);
        view.strict_set.retain(|element| !removed.contains(element));
        samples.sort_unstable();
        view.samples = samples.iter().map(|(_, times)| times).sum();
        view.quantiles = QUANTILES.map(|millionths| quantile(&samples, view.samples, millionths).map(rounded));
        view.fields = fields.into_iter().map(|(name, writes)| (name, Self::expected(&writes, depth + 1))).collect();
        view
    }

    /// Returns the part of the view that survives a copy under new dots.
    pub(super) fn copied(mut self) -> Self {
        self.siblings.clear();
        self.is_written = false;
        // A copy adds a count in two steps of `i64`.
        self.count = self.count.map(|count| count.clamp(2 * i128::from(i64::MIN + 1), 2 * i128::from(i64::MAX)));
        // A field that holds only the record of a removal is not copied.
        let fields = self.fields.into_iter().map(|(name, field)| (name, field.copied()));
        self.fields = fields.filter(|(_, field)| *field != Self::default()).collect();
        self
    }
}

/// Returns the exact quantile of ascending numbers, each of which has a count.
fn quantile(samples: &[(u64, u128)], count: u128, millionths: u32) -> Option<u64> {
    let mut rank = (count.checked_sub(1)? * u128::from(millionths)).div_ceil(1_000_000);
    for (number, times) in samples {
        let Some(rest) = rank.checked_sub(*times) else { return Some(*number) };
        rank = rest;
    }
    None
}

/// Returns the middle of the numbers that share their six most significant bits with this one.
fn rounded(number: u64) -> u64 {
    let dropped = u64::BITS - (number >> 6).leading_zeros();
    let mask = (1 << dropped) - 1;
    (number & !mask) + mask / 2
}
