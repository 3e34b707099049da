//! A compact replacement for the B+-tree, used without the `fast` feature. It keeps a sorted list and scans it for each
//! range fingerprint, which suits small sets.

use alloc::vec::Vec;

use crate::cell::Cell;
use crate::slab::{Slab, Slot};
use crate::sum::Sum;

#[derive(Clone, Debug)]
pub(crate) struct Tree {
    /// Ascending by key.
    slots: Vec<Slot>,
    sum: Sum,
}

impl Tree {
    pub(crate) fn new() -> Self {
        Self { slots: Vec::new(), sum: Sum::default() }
    }

    /// Adds an item that is already in the slab. No other item may have its key.
    pub(crate) fn insert<K: AsRef<[u8]>>(&mut self, slab: &mut Slab<K>, slot: Slot) {
        let item = slab.at(slot);
        self.sum.add(Sum { items: 1, cell: item.cell() });
        let at = self.lower_bound(slab, item.key.as_ref());
        self.slots.insert(at, slot);
    }

    /// Removes an item that is still in the slab.
    pub(crate) fn remove<K: AsRef<[u8]>>(&mut self, slab: &mut Slab<K>, slot: Slot) {
        self.sum = self.sum.minus(Sum { items: 1, cell: slab.at(slot).cell() });
        self.slots.retain(|other| *other != slot);
    }

    /// Applies a change of an item's version.
    pub(crate) fn change_version(&mut self, _: u32, change: Cell) {
        self.sum.cell.add(change);
    }

    /// The sum of all items.
    pub(crate) fn sum(&self) -> Sum {
        self.sum
    }

    /// The sum of the items whose keys are below `bound`.
    pub(crate) fn before<K: AsRef<[u8]>>(&self, slab: &Slab<K>, bound: &[u8]) -> Sum {
        let mut sum = Sum::default();
        for slot in &self.slots[..self.lower_bound(slab, bound)] {
            sum.add(Sum { items: 1, cell: slab.at(*slot).cell() });
        }
        sum
    }

    /// The items after the first `rank` ones, ascending.
    pub(crate) fn at_rank(&self, rank: u32) -> impl Iterator<Item = Slot> + '_ {
        self.slots.iter().skip(rank as usize).copied()
    }

    fn lower_bound<K: AsRef<[u8]>>(&self, slab: &Slab<K>, key: &[u8]) -> usize {
        self.slots.partition_point(|slot| slab.at(*slot).key.as_ref() < key)
    }
}
