//! Sums and maxima over a tree's entries. Each node caches its part, so only modified nodes are measured again.

use core::sync::atomic::{AtomicUsize, Ordering};

use super::{Items, Node, Tree};
use crate::codec::Codec;

const LEN: Measure<1> = Measure::sum(0);
const SIZE: Measure<1> = Measure::sum(1);
/// The first cache slot that the tree does not use itself.
pub(crate) const FIRST_FREE_SLOT: usize = 2;

/// `N` numbers that are computed for each entry and then combined. They take `N` consecutive slots of the cache, so a
/// tree must always be given the same function for the same measure.
#[derive(Clone, Copy)]
pub(crate) struct Measure<const N: usize> {
    first_slot: usize,
    combine: fn(usize, usize) -> usize,
}

impl<const N: usize> Measure<N> {
    pub(crate) const fn sum(first_slot: usize) -> Self {
        Self { first_slot, combine: usize::saturating_add }
    }

    pub(crate) const fn max(first_slot: usize) -> Self {
        Self { first_slot, combine: usize::max }
    }

    /// The slot after this measure's last one.
    pub(crate) const fn end(self) -> usize {
        self.first_slot + N
    }

    /// Combines the numbers of several parts.
    pub(crate) fn of_all(self, parts: impl Iterator<Item = [usize; N]>) -> [usize; N] {
        parts.fold([0; N], |all, part| core::array::from_fn(|at| (self.combine)(all[at], part[at])))
    }
}

/// The cached numbers of a node. Threads that share the node compute the same numbers, so they need no ordering.
pub(super) struct Cache<const SLOTS: usize>([AtomicUsize; SLOTS]);

const UNKNOWN: usize = usize::MAX;

impl<const SLOTS: usize> Default for Cache<SLOTS> {
    fn default() -> Self {
        Self([const { AtomicUsize::new(UNKNOWN) }; SLOTS])
    }
}

/// A node is cloned only to be modified, so the clone starts with an empty cache.
impl<const SLOTS: usize> Clone for Cache<SLOTS> {
    fn clone(&self) -> Self {
        Self::default()
    }
}

type OfEntry<'a, K, V, const N: usize> = &'a dyn Fn(&K, &V) -> [usize; N];

impl<K, V, const SLOTS: usize> Tree<K, V, SLOTS> {
    pub(crate) fn measure<const N: usize>(&self, measure: Measure<N>, of: OfEntry<'_, K, V, N>) -> [usize; N] {
        self.0.as_ref().map_or([0; N], |root| root.measure(measure, of))
    }

    /// Calls `show` for the values in each leaf whose measure is not zero.
    pub(crate) fn each_measured<const N: usize>(
        &self,
        measure: Measure<N>,
        of: OfEntry<'_, K, V, N>,
        show: &mut dyn FnMut(&V),
    ) {
        if let Some(root) = &self.0 {
            root.each_measured(measure, of, show);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.measure(LEN, &|_, _| [1])[0]
    }

    /// Returns the length of the encoding, given that of each value.
    pub(crate) fn size(&self, size_of_value: impl Fn(&V) -> usize) -> usize
    where
        K: Codec,
    {
        (self.len() as u64).size() + self.measure(SIZE, &|key, value| [key.size() + size_of_value(value)])[0]
    }
}

impl<K, V, const SLOTS: usize> Node<K, V, SLOTS> {
    fn measure<const N: usize>(&self, measure: Measure<N>, of: OfEntry<'_, K, V, N>) -> [usize; N] {
        let slots = &self.cache.0[measure.first_slot..measure.end()];
        let cached = core::array::from_fn(|at| slots[at].load(Ordering::Relaxed));
        if !cached.contains(&UNKNOWN) {
            return cached;
        }

        let numbers = match &self.items {
            Items::Leaf(entries) => measure.of_all(entries.iter().map(|(key, value)| of(key, value))),
            Items::Branch(children) => measure.of_all(children.iter().map(|(_, child)| child.measure(measure, of))),
        };
        slots.iter().zip(numbers).for_each(|(slot, number)| slot.store(number, Ordering::Relaxed));
        numbers
    }

    fn each_measured<const N: usize>(&self, measure: Measure<N>, of: OfEntry<'_, K, V, N>, show: &mut dyn FnMut(&V)) {
        if self.measure(measure, of) == [0; N] {
            return;
        }
        match &self.items {
            Items::Leaf(entries) => entries.iter().for_each(|(_, value)| show(value)),
            Items::Branch(children) => children.iter().for_each(|(_, child)| child.each_measured(measure, of, show)),
        }
    }
}
