//! Replaces the item of a large set or map, and updates the store's indexes only for the writes that differ.

use gossip_collections::{SmallVec, sort};
use gossip_crdt::Dot;
use gossip_crdt::internal::IncrementalExt as _;
use gossip_reconcile::Slot;

use super::Store;
use crate::identity::Identity;
use crate::kv::data::dot_index::Location;
use crate::kv::data::item::{Item, StoredItem};
use crate::kv::data::key::Key;

impl Store {
    /// Returns the writes of `item`, but may omit those that the key's stored item also references.
    pub(crate) fn dots_beyond_stored(&self, key: &Key, item: &Item) -> SmallVec<Dot<Identity>, 2> {
        match item.is_indexed().then(|| self.get(key)).flatten() {
            Some(StoredItem::Rich(stored)) => item.dots_beyond(stored),
            _ => item.dots(),
        }
    }

    /// Returns the writes of the key's stored item, but may omit those that `item` also references.
    pub(crate) fn stored_dots_beyond(&self, key: &Key, item: &Item) -> SmallVec<Dot<Identity>, 2> {
        match item.is_indexed().then(|| self.get(key)).flatten() {
            Some(StoredItem::Rich(stored)) => stored.dots_beyond(item),
            _ => self.dots(key),
        }
    }

    /// Returns the key's slot if both its stored item and `item` are indexed.
    pub(super) fn large_slot(&self, key: &Key, item: &Item) -> Option<Slot> {
        let slot = item.is_indexed().then(|| self.index.slot(key.as_ref()))??;
        self.large_sums.contains_key(&slot.to_u32()).then_some(slot)
    }

    /// Has the same effect as [`Self::put`], for a slot from [`Self::large_slot`].
    pub(super) fn put_large(&mut self, slot: Slot, key: &Key, item: Item) {
        let Some(stored) = self.item_mut(slot).take() else { return };
        let old = stored.view();
        let mut differing = old.dots_beyond(&item);
        differing.extend(item.dots_beyond(&old));
        sort(&mut differing);
        differing.dedup();

        let old_sum = self.large_sums.get(&slot.to_u32()).copied().unwrap_or(0);
        let mut sum = old_sum;
        for dot in &differing {
            let occurrences = item.occurrences(dot);
            let added = (occurrences as u64).wrapping_sub(old.occurrences(dot) as u64);
            sum = sum.wrapping_add(added.wrapping_mul(self.sum(&[*dot])));
            if occurrences == 0 {
                self.dot_index.remove(dot);
            } else {
                self.dot_index.insert(dot, Location::Live(slot));
            }
        }
        self.large_sums.insert(slot.to_u32(), sum);
        self.fingerprint = self.fingerprint.wrapping_sub(old_sum).wrapping_add(sum);

        let writes = item.dot_count();
        let others = (writes > item.heads().len()).then(|| sum.wrapping_sub(self.sum(item.heads())));
        self.index.set_version(slot, &super::version_of(item.heads(), others));

        if let Some(at) = old.expires {
            self.expiring.remove(&(at, key.clone()));
        }
        self.count(key, &stored, old.dot_count(), |sum, part| *sum -= part);
        self.occupy(slot, key, item, writes);
    }
}
