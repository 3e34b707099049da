//! Storage of the key-value store: keys with content, in an index that can be compared with another member's, and
//! tombstones of deleted keys, which some members may not have seen yet.

use alloc::vec::Vec;

use gossip_collections::{BTreeMap, BTreeSet, SmallVec, VecDeque};
use gossip_crdt::{Codec as _, Dot, Stamp};
use gossip_reconcile::{HashKey, Index, KeyRange, Slot};

use super::item::{Held, Item};
use super::key::Key;
use super::shown::{EntryPlace, Shown};
use crate::budget::KEY_SLOT_BYTES;
use crate::identity::Identity;
use crate::kv::{Scope, Version};
use crate::time::Instant;
use crate::wire::ClusterKey;
use crate::wire::kv::{Entry, State};

/// Memory of a write that a set, a map or a counter holds, beyond its encoding.
const DOT_BYTES: usize = 192;

/// The place of a plain value that needs no merge.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PlainPlace {
    New,
    Replaces(Slot),
}

/// All that is known of every key.
#[derive(Debug)]
pub(crate) struct Store {
    hashes: ClusterKey,
    /// Keys with content.
    index: Index<Key>,
    /// State of the keys in `index`, by slot.
    items: Vec<Option<Held>>,
    /// Tombstones by number. `deleted` has their numbers by key.
    deletions: BTreeMap<u32, (Key, Item)>,
    deleted: BTreeMap<Key, u32>,
    next_deletion: u32,
    /// Location of every write that a key shows. Nothing is left of any other write.
    shown: Shown,
    /// Numbers of tombstones, and when each may be forgotten.
    tombstones: VecDeque<(Instant, u32)>,
    expiring: BTreeSet<(Instant, Key)>,
    /// Sum of the hashes of all writes that keys in `index` show. `deleted_sum` is the same sum for tombstones.
    fingerprint: u64,
    deleted_sum: u64,
    /// Number of keys that the application sees.
    live: usize,
    revision: u64,
    /// The keys that changed since they were last taken, if that is tracked. A key may be there several times.
    changed: Option<Vec<Key>>,
    /// Adds a key to them. It is a pointer, so that a program without a journal does not link that code.
    push_changed: fn(&mut Vec<Key>, &Key),
    /// The sum of [`heap_bytes`] over all keys, if bytes are counted.
    content_bytes: Option<usize>,
}

impl Store {
    /// Creates a store for about `max_entries` keys. Its index has one cell for every four keys, but at least 64 and at
    /// most [`Index::DEFAULT_CELLS`].
    pub(crate) fn new(hashes: &ClusterKey, max_entries: usize) -> Self {
        let cells = (max_entries / 4).clamp(64, Index::<Key>::DEFAULT_CELLS);
        Self {
            hashes: hashes.clone(),
            index: Index::with_cells(HashKey::new(hashes.index()), cells),
            items: Vec::new(),
            deletions: BTreeMap::new(),
            deleted: BTreeMap::new(),
            next_deletion: 0,
            shown: Shown::default(),
            tombstones: VecDeque::new(),
            expiring: BTreeSet::new(),
            fingerprint: 0,
            deleted_sum: 0,
            live: 0,
            revision: 0,
            changed: None,
            push_changed: |_, _| (),
            content_bytes: None,
        }
    }

    /// Begins to count bytes. The store must be empty.
    pub(crate) fn count_bytes(&mut self) {
        self.content_bytes = Some(0);
    }

    /// Approximate memory of the store, or 0 if bytes are not counted. The slot of a removed key stays allocated.
    pub(crate) fn bytes(&self) -> usize {
        self.content_bytes.map_or(0, |bytes| bytes + self.items.len() * KEY_SLOT_BYTES + self.shown.bytes())
    }

    /// Returns about how much [`Self::bytes`] would grow with this state of a key.
    pub(crate) fn growth(&self, key: &Key, item: &Item) -> usize {
        if self.content_bytes.is_none() {
            return 0;
        }
        let needs_slot = self.index.len() == self.items.len() && self.get(key).is_none();
        (heap_bytes(key, item) + usize::from(needs_slot) * KEY_SLOT_BYTES).saturating_sub(self.bytes_of(key))
    }

    fn bytes_of(&self, key: &Key) -> usize {
        self.open(key).map_or(0, |item| heap_bytes(key, &item))
    }

    pub(crate) fn index(&self) -> &Index<Key> {
        &self.index
    }

    /// Returns a key that has content.
    pub(crate) fn get(&self, key: &Key) -> Option<&Held> {
        self.at(self.index.slot(key.as_ref())?)
    }

    pub(crate) fn at(&self, slot: Slot) -> Option<&Held> {
        self.items.get(slot.index())?.as_ref()
    }

    /// Whether anything is known of a key. A tombstone counts.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.index.slot(key.as_ref()).is_some() || self.deleted.contains_key(key)
    }

    /// Returns all that is known of a key, or its tombstone.
    pub(crate) fn open(&self, key: &Key) -> Option<Item> {
        match self.get(key) {
            Some(held) => Some(held.open()),
            None => self.deletions.get(self.deleted.get(key)?).map(|(_, item)| item.clone()),
        }
    }

    /// Returns the heads of the key that shows this write.
    pub(crate) fn heads(&self, version: &Version) -> Option<SmallVec<[Dot<Identity>; 2]>> {
        match self.shown.get(&version.dot())? {
            EntryPlace::Live(slot) => self.at(slot).map(Held::heads),
            EntryPlace::Deleted(number) => {
                self.deletions.get(&number).map(|(_, item)| SmallVec::from_slice(item.heads()))
            }
        }
    }

    /// Returns the key that shows this write, and what is known of it.
    pub(crate) fn find(&self, version: &Version) -> Option<(&Key, Item)> {
        self.show(self.shown.get(&version.dot())?)
    }

    /// Whether a key or a tombstone shows any write of this writer.
    pub(crate) fn shows(&self, writer: Identity) -> bool {
        self.shown.has(writer)
    }

    /// The number of such writers.
    pub(crate) fn shown_writers(&self) -> usize {
        self.shown.writers()
    }

    fn show(&self, place: EntryPlace) -> Option<(&Key, Item)> {
        match place {
            EntryPlace::Live(slot) => Some((self.index.key(slot)?, self.at(slot)?.open())),
            EntryPlace::Deleted(number) => self.deletions.get(&number).map(|(key, item)| (key, item.clone())),
        }
    }

    /// Returns the keys that show writes of a writer from `first` to `last`, both included. Each key comes once, with
    /// the first of these writes that it shows. That counter ascends.
    pub(crate) fn written(
        &self,
        writer: Identity,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (u64, &Key, Item)> + use<'_> {
        let places = self.shown.range(writer, first, last);
        let shown = places.filter_map(|(counter, place)| self.show(place).map(|(key, item)| (counter, key, item)));
        shown.filter(move |(counter, _, item)| !item.shows_any(writer, first, *counter))
    }

    /// Returns the first of those keys as entries, as long as they hold plain values. Nothing is copied.
    pub(crate) fn written_plainly(&self, writer: Identity, first: u64, last: u64) -> impl Iterator<Item = Entry<'_>> {
        self.shown.range(writer, first, last).map_while(move |(counter, place)| {
            let EntryPlace::Live(slot) = place else { return None };
            let Held::Plain { stamp, value, .. } = self.at(slot)? else { return None };
            let key = self.index.key(slot)?;
            let state = State::Value { stamp: stamp.to_u64(), value };
            Some(Entry { writer, counter, own: key.scope() != Scope::Shared, expires: None, key: key.name(), state })
        })
    }

    /// Replaces what is known of a key. A tombstone is kept at least until `forget_at`.
    pub(crate) fn put(&mut self, key: &Key, item: Item, forget_at: Instant) {
        self.content_bytes = self.content_bytes.map(|bytes| bytes + heap_bytes(key, &item) - self.bytes_of(key));
        let slot = self.take_out(key, &item);
        self.revision += 1;
        self.note_changed(key);
        let (heads, dots) = (item.heads().len(), item.dots());
        let place = if item.is_deletion() {
            slot.and_then(|slot| self.index.remove(key.as_ref()).map(|_| self.items[slot.index()] = None));
            if item.is_nothing() {
                return;
            }
            EntryPlace::Deleted(self.insert_tombstone(key, item, forget_at))
        } else {
            let version = self.version_of(&dots, heads);
            let slot = match slot {
                Some(slot) => self.index.set_version(slot, &version).then_some(slot),
                None => self.index.insert(key.clone(), &version),
            };
            let Some(slot) = slot else { return };
            self.live += usize::from(item.is_visible() && !key.is_record());
            self.fingerprint = self.fingerprint.wrapping_add(self.sum(&dots));
            if let Some(at) = item.expires {
                self.expiring.insert((at, key.clone()));
            }
            *self.held_mut(slot) = Some(Held::new(item, |writer| self.shown.name(writer)));
            EntryPlace::Live(slot)
        };
        dots.iter().for_each(|dot| self.shown.insert(dot, place));
    }

    /// Returns the place for a plain value, if its key is unknown or holds only an earlier plain value of its writer.
    /// `None` also if bytes are counted, which only [`Self::put`] does.
    pub(crate) fn plain_place(&self, key: &Key, write: &Dot<Identity>, max_entries: usize) -> Option<PlainPlace> {
        if self.content_bytes.is_some() || key.is_record() {
            return None;
        }
        let Some(slot) = self.index.slot(key.as_ref()) else {
            return (self.len() < max_entries && !self.deleted.contains_key(key)).then_some(PlainPlace::New);
        };
        let Held::Plain { writer, counter, .. } = self.at(slot)? else { return None };
        (**writer == write.writer && *counter < write.counter).then_some(PlainPlace::Replaces(slot))
    }

    /// Stores a plain value at its place. The effect is that of [`Self::put`], with less work.
    pub(crate) fn put_plain(&mut self, place: PlainPlace, key: Key, write: Dot<Identity>, stamp: Stamp, value: &[u8]) {
        self.revision += 1;
        self.note_changed(&key);
        let version = self.version_of(&[write], 1);
        let slot = match place {
            PlainPlace::New => self.index.insert(key, &version),
            PlainPlace::Replaces(slot) => self.index.set_version(slot, &version).then_some(slot),
        };
        let Some(slot) = slot else { return };
        self.shown.insert(&write, EntryPlace::Live(slot));
        self.fingerprint = self.fingerprint.wrapping_add(self.sum(&[write]));

        if let Some(Held::Plain { counter, stamp: held_stamp, value: held_value, .. }) = self.held_mut(slot) {
            let replaced = Dot::new(write.writer, core::mem::replace(counter, write.counter));
            *held_stamp = stamp;
            held_value.set(value);
            self.shown.remove(&replaced);
            self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&[replaced]));
        } else {
            let writer = self.shown.name(write.writer);
            *self.held_mut(slot) = Some(Held::Plain { writer, counter: write.counter, stamp, value: value.into() });
            self.live += 1;
        }
    }

    fn held_mut(&mut self, slot: Slot) -> &mut Option<Held> {
        if self.items.len() <= slot.index() {
            self.items.resize_with(slot.index() + 1, || None);
        }
        &mut self.items[slot.index()]
    }

    pub(crate) fn track_changes(&mut self) {
        self.changed = Some(Vec::new());
        self.push_changed = push_changed;
    }

    pub(crate) fn note_changed(&mut self, key: &Key) {
        if let Some(changed) = &mut self.changed {
            (self.push_changed)(changed, key);
        }
    }

    /// Number of changed keys. Some may count several times.
    pub(crate) fn changed(&self) -> usize {
        self.changed.as_ref().map_or(0, Vec::len)
    }

    /// Takes the changed keys, ascending.
    pub(crate) fn take_changed(&mut self) -> Vec<Key> {
        let mut keys = self.changed.as_mut().map(core::mem::take).unwrap_or_default();
        drop_repeated(&mut keys);
        keys
    }

    pub(crate) fn has_expiring(&self) -> bool {
        !self.expiring.is_empty()
    }

    pub(crate) fn last_expiry(&self) -> Option<Instant> {
        self.expiring.iter().last().map(|(at, _)| *at)
    }

    /// Returns the keys that will expire.
    pub(crate) fn expiring_keys(&self) -> Vec<Key> {
        self.expiring.iter().map(|(_, key)| key.clone()).collect()
    }

    /// Removes what is known of a key, but keeps its slot in the index.
    fn take_out(&mut self, key: &Key, new: &Item) -> Option<Slot> {
        let slot = self.index.slot(key.as_ref());
        let before: SmallVec<[Dot<Identity>; 2]> = match slot {
            Some(slot) => {
                let held = self.items[slot.index()].as_ref()?;
                let dots = held.dots();
                if let Held::Rich(item) = held {
                    if let Some(at) = item.expires.filter(|at| new.is_deletion() || Some(*at) != new.expires) {
                        self.expiring.remove(&(at, key.clone()));
                    }
                }
                self.live -= usize::from(held.is_visible() && !key.is_record());
                self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&dots));
                dots
            }
            None => {
                let item = self.deleted.remove(key).and_then(|number| self.deletions.remove(&number));
                let heads: SmallVec<_> = SmallVec::from_slice(item.as_ref().map_or(&[], |(_, item)| item.heads()));
                self.deleted_sum = self.deleted_sum.wrapping_sub(self.sum(&heads));
                heads
            }
        };
        before.iter().for_each(|dot| self.shown.remove(dot));
        slot
    }

    fn insert_tombstone(&mut self, key: &Key, item: Item, forget_at: Instant) -> u32 {
        while self.deletions.contains_key(&self.next_deletion) {
            self.next_deletion = self.next_deletion.wrapping_add(1);
        }
        let number = self.next_deletion;
        self.next_deletion = number.wrapping_add(1);
        self.deleted_sum = self.deleted_sum.wrapping_add(self.sum(item.heads()));
        self.deletions.insert(number, (key.clone(), item));
        self.deleted.insert(key.clone(), number);
        self.tombstones.push_back((forget_at, number));
        // Deleting one key again and again leaves numbers without a tombstone.
        if self.tombstones.len() > 2 * self.deletions.len() + 16 {
            self.tombstones.retain(|(_, number)| self.deletions.contains_key(number));
        }
        number
    }

    /// Returns when the next tombstone may be forgotten.
    pub(crate) fn next_tombstone(&self) -> Option<Instant> {
        self.tombstones.front().map(|(at, _)| *at)
    }

    /// Returns when the next entry expires or the next tombstone may be forgotten.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        crate::time::earliest([self.next_tombstone(), self.expiring.first().map(|(at, _)| *at)])
    }

    /// Returns a key that has expired.
    pub(crate) fn expired(&self, now: Instant) -> Option<Key> {
        self.expiring.first().filter(|(at, _)| *at <= now).map(|(_, key)| key.clone())
    }

    /// Forgets tombstones whose time is over and that all members have seen. The others are checked again at `later`.
    pub(crate) fn forget(&mut self, now: Instant, later: Instant, is_stable: impl Fn(&Dot<Identity>) -> bool) {
        for _ in 0..self.tombstones.len() {
            if self.next_tombstone().is_none_or(|at| at > now) {
                return;
            }
            self.forget_oldest(later, &is_stable);
        }
    }

    /// Forgets the first tombstone of the queue if `may_go` accepts its heads, and returns true. Otherwise the tombstone
    /// moves to the end, and stays at least until `later`.
    pub(crate) fn forget_oldest(&mut self, later: Instant, may_go: &dyn Fn(&Dot<Identity>) -> bool) -> bool {
        let Some((at, number)) = self.tombstones.pop_front() else { return false };
        if let Some((key, item)) = self.deletions.get(&number) {
            if !item.heads().iter().all(may_go) {
                self.tombstones.push_back((at.max(later), number));
                return false;
            }
            self.put(&key.clone(), Item::default(), at);
        }
        true
    }

    /// Returns the keys of a range that have content, ascending.
    pub(crate) fn range(&self, range: &KeyRange) -> impl Iterator<Item = (&Key, &Held)> + use<'_> {
        self.index.range(range).filter_map(|slot| Some((self.index.key(slot)?, self.at(slot)?)))
    }

    /// Returns all keys with what is known of them, tombstones included.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, Item)> {
        let live = self.range(&KeyRange::all()).map(|(key, held)| (key, held.open()));
        live.chain(self.deletions.values().map(|(key, item)| (key, item.clone())))
    }

    /// Returns the keys after `last` that have content, ascending.
    pub(crate) fn live_after(&self, last: Option<&Key>) -> impl Iterator<Item = (&Key, &Held)> + use<'_> {
        let low = last.map(|key| [key.as_ref(), &[0]].concat()).unwrap_or_default();
        self.range(&KeyRange { low, high: None })
    }

    /// Returns the tombstones from `number` on, each with its own number.
    pub(crate) fn deletions_from(&self, number: u32) -> impl Iterator<Item = (u32, &Key, &Item)> {
        self.deletions.range(number..).map(|(number, (key, item))| (*number, key, item))
    }

    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// Number of keys, tombstones included.
    pub(crate) fn len(&self) -> usize {
        self.index.len() + self.deletions.len()
    }

    pub(crate) fn deletions(&self) -> usize {
        self.deletions.len()
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Equal on two members that hold the same entries.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Equal on two members that hold the same entries and the same tombstones.
    pub(crate) fn fingerprint_of_all(&self) -> u64 {
        self.fingerprint.wrapping_add(self.deleted_sum)
    }

    fn sum(&self, dots: &[Dot<Identity>]) -> u64 {
        dots.iter().fold(0, |sum, dot| sum.wrapping_add(self.hashes.head(dot.writer, dot.counter)))
    }

    /// Identifies the state of a key in the index by the writes that it shows. The first `heads` of them are its heads.
    fn version_of(&self, dots: &[Dot<Identity>], heads: usize) -> SmallVec<[u8; 64]> {
        let mut version = SmallVec::new();
        let (heads, others) = dots.split_at(heads);
        for head in heads {
            version.extend_from_slice(head.writer.id.as_bytes());
            version.extend_from_slice(&head.writer.generation.to_be_bytes());
            version.extend_from_slice(&head.counter.to_be_bytes());
        }
        if !others.is_empty() {
            version.extend_from_slice(&self.sum(others).to_be_bytes());
        }
        version
    }
}

/// Approximate memory of a key besides its slot.
fn heap_bytes(key: &Key, item: &Item) -> usize {
    match item.as_plain() {
        _ if item.is_nothing() => 0,
        Some((_, Some((_, value)))) if key.is_record() => 2 * (size_of::<Item>() + DOT_BYTES + value.len()),
        Some((_, Some((_, value)))) if item.expires.is_none() => key.as_ref().len() + value.len(),
        // Tombstones and expiring keys are in two trees, whose nodes may be half empty.
        _ => 2 * (key.as_ref().len() + size_of::<Item>()) + item.size() + item.dots().len() * DOT_BYTES,
    }
}

/// Adds a key to the changed ones. Repeated keys are dropped before the list grows.
fn push_changed(changed: &mut Vec<Key>, key: &Key) {
    if changed.len() == changed.capacity() && changed.len() >= 1024 {
        drop_repeated(changed);
        changed.reserve(changed.len());
    }
    changed.push(key.clone());
}

fn drop_repeated(keys: &mut Vec<Key>) {
    keys.sort_unstable();
    keys.dedup();
}
