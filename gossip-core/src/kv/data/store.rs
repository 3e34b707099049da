//! The in-memory storage of the key-value store. Keys with content are kept in an index that supports set
//! reconciliation with other members. Tombstones and expired entries (*dead entries*) are kept separately.

mod large;
mod written;

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeMap, BTreeSet, SmallVec};
use gossip_crdt::internal::IncrementalExt as _;
use gossip_crdt::{Dot, Stamp};
use gossip_reconcile::{HashKey, Index, KeyRange, Slot};

pub(crate) use self::written::Locations;
use super::dead_entries::{DeadEntries, DeadEntry};
use super::dot_index::{DotIndex, Location, WRITER_BYTES};
use super::item::{Item, StoredItem};
use super::key::Key;
use super::size::{Size, memory_of};
use crate::budget::KEY_SLOT_BYTES;
use crate::identity::Identity;
use crate::kv::Version;
use crate::time::Instant;
use crate::wire::ClusterKey;
use crate::wire::kv::inquiry::Fate;

/// Where to store a plain value that needs no merge.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PlainPlace {
    New,
    Replaces(Slot),
}

/// The state of every key in the replica.
#[derive(Debug)]
pub(crate) struct Store {
    hashes: ClusterKey,
    /// The keys that have content.
    index: Index<Key>,
    /// The items of the keys in `index`, indexed by slot.
    items: Vec<Option<StoredItem>>,
    dead_entries: DeadEntries,
    /// Maps each write that is still part of a key to that key. Nothing is stored about other writes.
    dot_index: DotIndex,
    /// The number of writes referenced by keys in `index`.
    indexed_writes: usize,
    /// The number of writes referenced by expired entries.
    expired_writes: usize,
    expiring: BTreeSet<(Instant, Key)>,
    /// The sum of the hashes of all writes referenced by keys in `index`.
    fingerprint: u64,
    /// The part of `fingerprint` that each large set or map contributes, by slot. These are the indexed items.
    large_sums: BTreeMap<u32, u64>,
    /// The sum of the hashes of all writes referenced by tombstones.
    deleted_sum: u64,
    /// The number of keys that are visible to the application.
    live: usize,
    /// The number of deleted keys that remain in `index` because they record how much each writer had added to a
    /// counter.
    deleted_counters: usize,
    reserved: Size,
    revision: u64,
    /// The keys modified since the last call to `take_changed`, possibly with duplicates. `None` if changes are not
    /// tracked.
    changed: Option<Vec<Key>>,
    /// The function that appends a key to `changed`. It is called through a pointer so that programs without a journal
    /// do not link its code.
    push_changed: fn(&mut Vec<Key>, &Key),
    /// The sum of [`memory_of`] over the keys in `index`, or `None` if memory accounting is disabled.
    content_bytes: Option<usize>,
}

impl Store {
    /// Creates a store for about `max_entries` keys. The index's reconciliation sketch has one cell for every four
    /// keys, but at least 64 and at most [`Index::DEFAULT_CELLS`].
    pub(crate) fn new(hashes: &ClusterKey, max_entries: usize) -> Self {
        let cells = (max_entries / 4).clamp(64, Index::<Key>::DEFAULT_CELLS);
        Self {
            hashes: hashes.clone(),
            index: Index::with_cells(HashKey::new(hashes.index()), cells),
            items: Vec::new(),
            dead_entries: DeadEntries::default(),
            dot_index: DotIndex::default(),
            indexed_writes: 0,
            expired_writes: 0,
            expiring: BTreeSet::new(),
            fingerprint: 0,
            large_sums: BTreeMap::new(),
            deleted_sum: 0,
            live: 0,
            deleted_counters: 0,
            reserved: Size::default(),
            revision: 0,
            changed: None,
            push_changed: |_, _| (),
            content_bytes: None,
        }
    }

    /// Enables memory accounting. The store must be empty.
    pub(crate) fn count_bytes(&mut self) {
        self.content_bytes = Some(0);
    }

    /// Returns the space used by keys that have content, including the overhead of their writers.
    pub(crate) fn size(&self) -> Size {
        let writers = self.dot_index.writers().min(self.indexed_writes);
        Size { keys: self.index.len(), bytes: self.content_bytes.map_or(0, |bytes| bytes + writers * WRITER_BYTES) }
    }

    /// Returns the part of [`Self::size`] that is used by reserved keys, which tasks, the committee and access control
    /// depend on.
    pub(crate) fn reserved(&self) -> Size {
        self.reserved
    }

    /// Returns the approximate total memory, or 0 if memory accounting is disabled. This includes dead entries and the
    /// slots of removed keys, which stay allocated.
    pub(crate) fn memory(&self) -> usize {
        let free_slots = self.items.len() - self.index.len();
        let rest = self.dead_entries.bytes() + free_slots * KEY_SLOT_BYTES + self.dot_index.writers() * WRITER_BYTES;
        self.content_bytes.map_or(0, |bytes| bytes + rest)
    }

    /// Estimates how much [`Self::size`] would grow if `item` were stored under `key`.
    pub(crate) fn growth(&self, key: &Key, item: &Item) -> Size {
        let stored = self.get(key);
        let bytes_before = stored.map_or(0, |stored| self.stored_bytes(key, stored));
        let bytes = self.content_bytes.map_or(0, |_| memory_of(key, item).saturating_sub(bytes_before));
        Size { keys: usize::from(stored.is_none()), bytes }
    }

    fn stored_bytes(&self, key: &Key, stored: &StoredItem) -> usize {
        self.content_bytes.map_or(0, |_| memory_of(key, &stored.view()))
    }

    pub(crate) fn dead_entries(&self) -> &DeadEntries {
        &self.dead_entries
    }

    /// Postpones the earliest scheduled garbage collection check of a tombstone until `until`.
    pub(crate) fn postpone_check(&mut self, until: Instant) {
        self.dead_entries.postpone(until);
    }

    pub(crate) fn is_expired_entry(&self, key: &Key) -> bool {
        self.dead_entries.expired() > 0
            && self.dead_entries.get(key).is_some_and(|dead_entry| dead_entry.is_expired_entry)
    }

    pub(crate) fn index(&self) -> &Index<Key> {
        &self.index
    }

    /// Returns a key's stored item, unless it is a tombstone or an expired entry.
    pub(crate) fn get(&self, key: &Key) -> Option<&StoredItem> {
        self.at(self.index.slot(key.as_ref())?)
    }

    pub(crate) fn at(&self, slot: Slot) -> Option<&StoredItem> {
        self.items.get(slot.index())?.as_ref()
    }

    /// Whether the store has any state for the key, including a tombstone or an expired entry.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.index.slot(key.as_ref()).is_some() || self.dead_entries.get(key).is_some()
    }

    /// Returns a key's item, which may be a tombstone or an expired entry.
    pub(crate) fn view(&self, key: &Key) -> Option<Cow<'_, Item>> {
        match self.get(key) {
            Some(stored) => Some(stored.view()),
            None => self.dead_entries.get(key).map(DeadEntry::open).map(Cow::Owned),
        }
    }

    /// Like [`Self::view`], but returns `None` for an expired key.
    pub(crate) fn view_unless_expired(&self, key: &Key) -> Option<Cow<'_, Item>> {
        if self.is_expired_entry(key) { None } else { self.view(key) }
    }

    /// Like [`Self::view`], but returns an owned copy.
    pub(crate) fn open(&self, key: &Key) -> Option<Item> {
        self.view(key).map(Cow::into_owned)
    }

    /// Returns the writes that make up a key's current state, even if the key is deleted or expired.
    pub(crate) fn dots(&self, key: &Key) -> SmallVec<Dot<Identity>, 2> {
        self.get(key).map_or_else(|| self.open(key).unwrap_or_default().dots(), StoredItem::dots)
    }

    /// Whether any key, including a deleted or expired one, references this write.
    pub(crate) fn holds(&self, dot: &Dot<Identity>) -> bool {
        self.dot_index.get(dot).is_some()
    }

    /// Whether [`Self::holds`] is true for all of the writer's writes from `first` to `last`.
    pub(crate) fn holds_all(&self, writer: Identity, first: u64, last: u64) -> bool {
        self.dot_index.range(writer, first, last).count() as u64 > last - first
    }

    /// Finds the writer's first write at or after counter `first` that a key references, and returns its counter and
    /// status.
    pub(crate) fn next_referenced(&self, writer: Identity, first: u64) -> Option<(u64, Fate)> {
        let (counter, place) = self.dot_index.range(writer, first, u64::MAX).next()?;
        let Location::Deleted(number) = place else { return Some((counter, Fate::Held)) };
        Some((counter, if self.dead_entries.at(number)?.is_expired_entry { Fate::Dropped } else { Fate::Gone }))
    }

    /// Returns the number of writes that are still part of a key, excluding tombstones.
    pub(crate) fn referenced_writes(&self) -> usize {
        self.indexed_writes + self.expired_writes
    }

    /// Returns the key that references this write, along with its item.
    pub(crate) fn find(&self, version: &Version) -> Option<(&Key, Cow<'_, Item>)> {
        self.resolve(self.dot_index.get(&version.dot())?)
    }

    /// Whether any key, including a deleted or expired one, references a write by `writer`.
    pub(crate) fn references_writer(&self, writer: Identity) -> bool {
        self.dot_index.has(writer)
    }

    /// Returns the number of writers whose writes are still referenced by a key.
    pub(crate) fn referenced_writers(&self) -> usize {
        self.dot_index.writers()
    }

    fn resolve(&self, place: Location) -> Option<(&Key, Cow<'_, Item>)> {
        match place {
            Location::Live(slot) => Some((self.index.key(slot)?, self.at(slot)?.view())),
            Location::Deleted(number) => self.dead_entries.at(number).map(|it| (&it.key, Cow::Owned(it.open()))),
        }
    }

    /// Replaces a key's item. For a tombstone or an expired entry, `check_at` must be the time of its first garbage
    /// collection check. Otherwise it must be `None`.
    pub(crate) fn put(&mut self, key: &Key, item: Item, check_at: Option<Instant>) {
        self.revision += 1;
        self.mark_changed(key);
        if let Some(slot) = self.large_slot(key, &item).filter(|_| check_at.is_none()) {
            return self.put_large(slot, key, item);
        }

        let slot = self.remove_item(key);
        let dots = item.dots();
        let place = if let Some(check_at) = check_at {
            if slot.is_some() {
                self.index.remove(key.as_ref());
            }
            if item.is_nothing() {
                return;
            }
            if item.is_deletion() {
                self.deleted_sum = self.deleted_sum.wrapping_add(self.sum(&dots));
            } else {
                self.expired_writes += dots.len();
            }
            Location::Deleted(self.dead_entries.insert(key, &item, check_at))
        } else {
            let (heads, others) = dots.split_at(item.heads().len());
            let others = (!others.is_empty()).then(|| self.sum(others));
            let version = version_of(heads, others);
            let slot = match slot {
                Some(slot) => self.index.set_version(slot, &version).then_some(slot),
                None => self.index.insert(key.clone(), &version),
            };
            let Some(slot) = slot else { return };
            let sum = self.sum(heads).wrapping_add(others.unwrap_or(0));
            self.fingerprint = self.fingerprint.wrapping_add(sum);
            if item.is_indexed() {
                self.large_sums.insert(slot.to_u32(), sum);
            }
            self.occupy(slot, key, item, dots.len());
            Location::Live(slot)
        };
        dots.iter().for_each(|dot| self.dot_index.insert(dot, place));
    }

    /// Stores an item that references `writes` writes in its key's empty slot.
    fn occupy(&mut self, slot: Slot, key: &Key, item: Item, writes: usize) {
        if let Some(at) = item.expires.filter(|_| item.is_visible()) {
            self.expiring.insert((at, key.clone()));
        }
        let stored = StoredItem::new(item, |writer| self.dot_index.name(writer));
        self.count(key, &stored, writes, |sum, part| *sum += part);
        *self.item_mut(slot) = Some(stored);
    }

    /// Updates the store's totals for a key that has content. `apply` either adds or subtracts.
    fn count(&mut self, key: &Key, stored: &StoredItem, writes: usize, apply: fn(&mut usize, usize)) {
        let bytes = self.stored_bytes(key, stored);
        let is_visible = stored.is_visible();
        apply(&mut self.live, usize::from(is_visible && !key.is_record()));
        apply(&mut self.deleted_counters, usize::from(!is_visible));
        apply(&mut self.indexed_writes, writes);
        if let Some(content_bytes) = &mut self.content_bytes {
            apply(content_bytes, bytes);
        }
        if key.is_reserved() {
            apply(&mut self.reserved.keys, 1);
            apply(&mut self.reserved.bytes, bytes);
        }
    }

    /// Moves a key's expiry earlier by `time`, but not before `now`. Returns false if the key has no value or no TTL.
    pub(crate) fn shorten_lifetime(&mut self, key: &Key, time: Duration, now: Instant) -> bool {
        let item = self.get(key).map(StoredItem::open).filter(|item| item.is_visible() && item.expires.is_some());
        let Some(mut item) = item else { return false };
        item.expires = item.expires.map(|at| now + at.since(now).saturating_sub(time));
        self.put(key, item, None);
        true
    }

    /// Returns where the fast path can store a plain value, or `None` if the fast path does not apply. The key must be
    /// new or hold only an earlier plain value from the same writer. Memory accounting must also be disabled, because
    /// only [`Self::put`] updates the byte counts.
    pub(crate) fn plain_place(&self, key: &Key, write: &Dot<Identity>, max_entries: usize) -> Option<PlainPlace> {
        if self.content_bytes.is_some() || key.is_record() || key.is_reserved() {
            return None;
        }
        let Some(slot) = self.index.slot(key.as_ref()) else {
            return (self.len() < max_entries && self.dead_entries.get(key).is_none()).then_some(PlainPlace::New);
        };
        let StoredItem::Plain { writer, counter, .. } = self.at(slot)? else { return None };
        (**writer == write.writer && *counter < write.counter).then_some(PlainPlace::Replaces(slot))
    }

    /// Stores a plain value at `place`. This is equivalent to [`Self::put`], but faster. Returns the write that was
    /// superseded, if any.
    pub(crate) fn put_plain(
        &mut self,
        place: PlainPlace,
        key: Key,
        write: Dot<Identity>,
        stamp: Stamp,
        value: &[u8],
    ) -> Option<Dot<Identity>> {
        self.revision += 1;
        self.mark_changed(&key);
        let version = version_of(&[write], None);
        let slot = match place {
            PlainPlace::New => self.index.insert(key, &version),
            PlainPlace::Replaces(slot) => self.index.set_version(slot, &version).then_some(slot),
        }?;
        self.dot_index.insert(&write, Location::Live(slot));
        self.fingerprint = self.fingerprint.wrapping_add(self.sum(&[write]));

        if let Some(StoredItem::Plain { counter, stamp: stored_stamp, value: stored_value, .. }) = self.item_mut(slot) {
            let replaced = Dot::new(write.writer, core::mem::replace(counter, write.counter));
            *stored_stamp = stamp;
            stored_value.set(value);
            self.dot_index.remove(&replaced);
            self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&[replaced]));
            Some(replaced)
        } else {
            let writer = self.dot_index.name(write.writer);
            *self.item_mut(slot) =
                Some(StoredItem::Plain { writer, counter: write.counter, stamp, value: value.into() });
            self.live += 1;
            self.indexed_writes += 1;
            None
        }
    }

    fn item_mut(&mut self, slot: Slot) -> &mut Option<StoredItem> {
        if self.items.len() <= slot.index() {
            self.items.resize_with(slot.index() + 1, || None);
        }
        &mut self.items[slot.index()]
    }

    pub(crate) fn track_changes(&mut self) {
        self.changed = Some(Vec::new());
        self.push_changed = push_changed;
    }

    pub(crate) fn mark_changed(&mut self, key: &Key) {
        if let Some(changed) = &mut self.changed {
            (self.push_changed)(changed, key);
        }
    }

    /// Returns the number of recorded key changes. The same key may be counted more than once.
    pub(crate) fn changed(&self) -> usize {
        self.changed.as_ref().map_or(0, Vec::len)
    }

    /// Returns the changed keys in ascending order without duplicates, and clears the list.
    pub(crate) fn take_changed(&mut self) -> Vec<Key> {
        let mut keys = self.changed.as_mut().map(core::mem::take).unwrap_or_default();
        sort_and_dedup(&mut keys);
        keys
    }

    pub(crate) fn has_expiring(&self) -> bool {
        !self.expiring.is_empty()
    }

    /// Returns the keys that have a TTL.
    pub(crate) fn expiring_keys(&self) -> Vec<Key> {
        self.expiring.iter().map(|(_, key)| key.clone()).collect()
    }

    /// Removes a key's item. If the key has a slot in the index, the slot is kept and returned.
    fn remove_item(&mut self, key: &Key) -> Option<Slot> {
        let slot = self.index.slot(key.as_ref());
        let dots = if let Some(slot) = slot {
            let stored = self.items[slot.index()].take()?;
            let dots = stored.dots();
            if cfg!(feature = "values") {
                self.large_sums.remove(&slot.to_u32());
            }
            if let StoredItem::Rich(item) = &stored
                && let Some(at) = item.expires
            {
                self.expiring.remove(&(at, key.clone()));
            }
            self.count(key, &stored, dots.len(), |sum, part| *sum -= part);
            self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&dots));
            dots
        } else {
            let item = self.dead_entries.remove(key)?;
            let dots = item.dots();
            if item.is_deletion() {
                self.deleted_sum = self.deleted_sum.wrapping_sub(self.sum(&dots));
            } else {
                self.expired_writes -= dots.len();
            }
            dots
        };
        dots.iter().for_each(|dot| self.dot_index.remove(dot));
        slot
    }

    /// Returns when the next key expires or the next tombstone check is due.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        crate::time::earliest([self.dead_entries.next_check(), self.expiring.first().map(|(at, _)| *at)])
    }

    /// Returns a key whose TTL has elapsed but which has not been removed or hidden yet.
    pub(crate) fn next_elapsed(&self, now: Instant) -> Option<Key> {
        self.expiring.first().filter(|(at, _)| *at <= now).map(|(_, key)| key.clone())
    }

    /// Returns the keys in `range` that have content, in ascending order.
    pub(crate) fn range(&self, range: &KeyRange) -> impl Iterator<Item = (&Key, &StoredItem)> + use<'_> {
        self.index.range(range).filter_map(|slot| Some((self.index.key(slot)?, self.at(slot)?)))
    }

    /// Returns all keys and their items, including tombstones and expired entries.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, Item)> {
        let live = self.range(&KeyRange::all()).map(|(key, stored)| (key, stored.open()));
        live.chain(self.dead_entries.from(0).map(|(_, dead_entry)| (&dead_entry.key, dead_entry.open())))
    }

    /// Returns the keys after `last` that have content, in ascending order.
    pub(crate) fn live_after(&self, last: Option<&Key>) -> impl Iterator<Item = (&Key, &StoredItem)> + use<'_> {
        let low = last.map(|key| [key.as_ref(), &[0]].concat()).unwrap_or_default();
        self.range(&KeyRange { low, high: None })
    }

    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// Returns the number of keys, including tombstones and expired entries.
    pub(crate) fn len(&self) -> usize {
        self.index.len() + self.dead_entries.len()
    }

    pub(crate) fn deleted_counters(&self) -> usize {
        self.deleted_counters
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns a hash that is equal on two members that hold the same entries.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns a hash that is equal on two members that hold the same entries and the same tombstones.
    pub(crate) fn fingerprint_of_all(&self) -> u64 {
        self.fingerprint.wrapping_add(self.deleted_sum)
    }

    fn sum(&self, dots: &[Dot<Identity>]) -> u64 {
        dots.iter().fold(0, |sum, dot| sum.wrapping_add(self.hashes.head(dot.writer, dot.counter)))
    }
}

/// Returns the byte string that identifies a key's state in the set reconciliation index. `others` is the sum of the
/// hashes of the key's writes that are not among its `heads`, if there are any.
fn version_of(heads: &[Dot<Identity>], others: Option<u64>) -> SmallVec<u8, 64> {
    let mut version = SmallVec::new();
    for head in heads {
        version.extend(head.writer.id.as_bytes());
        version.extend(&head.writer.generation.to_be_bytes());
        version.extend(&head.counter.to_be_bytes());
    }
    if let Some(sum) = others {
        version.extend(&sum.to_be_bytes());
    }
    version
}

/// Appends a key to the list of changed keys. A large list is deduplicated before it is reallocated.
fn push_changed(changed: &mut Vec<Key>, key: &Key) {
    if changed.len() == changed.capacity() && changed.len() >= 1024 {
        sort_and_dedup(changed);
        changed.reserve(changed.len());
    }
    changed.push(key.clone());
}

fn sort_and_dedup(keys: &mut Vec<Key>) {
    keys.sort_unstable();
    keys.dedup();
}
