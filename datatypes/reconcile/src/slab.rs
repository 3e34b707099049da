//! A slab that stores each item of an index under a stable slot number.

use alloc::vec::Vec;
use core::num::NonZeroU64;

use crate::cell::Cell;
use crate::item::KeyHash;

/// The position of an item in an [`Index`](crate::Index), valid until the item is removed. You can use it to index a
/// `Vec` of associated data. Slots of removed items are reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub(crate) u32);

impl Slot {
    /// The slot as an index, below the highest number of items that the set ever had.
    pub fn index(self) -> usize {
        self.0 as usize
    }

    /// The slot as a number that takes less memory.
    pub fn to_u32(self) -> u32 {
        self.0
    }

    /// Converts from the number that [`Self::to_u32`] returns.
    pub fn from_u32(number: u32) -> Self {
        Self(number)
    }
}

/// A key with its hashes.
#[derive(Clone, Debug)]
pub(crate) struct Item<K> {
    pub(crate) key: K,
    /// Hash of the version. A non-zero type saves eight bytes per item.
    pub(crate) version: NonZeroU64,
    pub(crate) hash: KeyHash,
    /// The tree leaf that contains the item.
    pub(crate) leaf: u32,
}

impl<K> Item<K> {
    pub(crate) fn cell(&self) -> Cell {
        Cell::of(self.hash, self.version.get())
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Slab<K> {
    items: Vec<Option<Item<K>>>,
    free: Vec<u32>,
}

impl<K> Slab<K> {
    pub(crate) fn new() -> Self {
        Self { items: Vec::new(), free: Vec::new() }
    }

    /// Adds an item. None if all slots are taken.
    pub(crate) fn insert(&mut self, item: Item<K>) -> Option<Slot> {
        if let Some(slot) = self.free.pop() {
            self.items[slot as usize] = Some(item);
            return Some(Slot(slot));
        }
        let slot = u32::try_from(self.items.len()).ok().filter(|slot| *slot < u32::MAX)?;
        self.items.push(Some(item));
        Some(Slot(slot))
    }

    pub(crate) fn remove(&mut self, slot: Slot) -> Option<Item<K>> {
        let item = self.items.get_mut(slot.index())?.take()?;
        self.free.push(slot.0);
        Some(item)
    }

    /// The item in a slot that the tree or the table refers to.
    pub(crate) fn at(&self, slot: Slot) -> &Item<K> {
        self.items[slot.index()].as_ref().expect("what the index refers to is there")
    }

    pub(crate) fn at_mut(&mut self, slot: Slot) -> &mut Item<K> {
        self.items[slot.index()].as_mut().expect("what the index refers to is there")
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<&Item<K>> {
        self.items.get(slot.index())?.as_ref()
    }
}
