//! A hash map keyed by short message ids.

use alloc::vec::Vec;

use gossip_collections::{HashTable, sort};

use crate::random::MapHasher;
use crate::wire::broadcast::ShortId;

#[derive(Debug)]
pub(super) struct ShortMap<T> {
    table: HashTable<(ShortId, T)>,
    hasher: MapHasher,
}

impl<T> ShortMap<T> {
    pub(super) fn new(hasher: &MapHasher) -> Self {
        Self { table: HashTable::new(), hasher: hasher.clone() }
    }

    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    pub(super) fn get(&self, short: ShortId) -> Option<&T> {
        self.table.find(self.hasher.spread(short.0), |(key, _)| *key == short).map(|(_, value)| value)
    }

    pub(super) fn get_mut(&mut self, short: ShortId) -> Option<&mut T> {
        self.table.find_mut(self.hasher.spread(short.0), |(key, _)| *key == short).map(|(_, value)| value)
    }

    /// Adds a value, or replaces the one with this key.
    pub(super) fn insert(&mut self, short: ShortId, value: T) {
        if let Some(present) = self.get_mut(short) {
            *present = value;
        } else {
            self.table.insert_unique(self.hasher.spread(short.0), (short, value), |(key, _)| self.hasher.spread(key.0));
        }
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<T> {
        let entry = self.table.find_entry(self.hasher.spread(short.0), |(key, _)| *key == short).ok()?;
        let ((_, value), _) = entry.remove();
        Some(value)
    }

    /// Returns the keys of the entries that `select` accepts, in ascending order.
    ///
    /// This is the only way to visit the entries, because hash order must not affect the node's behaviour.
    pub(super) fn keys_where(&self, mut select: impl FnMut(&T) -> bool) -> Vec<ShortId> {
        let mut keys: Vec<ShortId> =
            self.table.iter().filter(|(_, value)| select(value)).map(|(key, _)| *key).collect();
        sort(&mut keys);
        keys
    }

    /// Releases the memory of a burst once the map is empty.
    pub(super) fn release_if_empty(&mut self) {
        if self.table.is_empty() {
            self.table = HashTable::new();
        }
    }
}
