//! Storage of the key-value store: keys with content, in an index that can be compared with another member's, and the
//! remains of deleted and expired keys.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeSet, SmallVec};
use gossip_crdt::{Dot, Stamp};
use gossip_reconcile::{HashKey, Index, KeyRange, Slot};

use super::item::{Held, Item};
use super::key::Key;
use super::remains::{Remains, Remnant};
use super::shown::{EntryPlace, Shown, WRITER_BYTES};
use super::size::{Size, memory_of};
use crate::budget::KEY_SLOT_BYTES;
use crate::identity::Identity;
use crate::kv::{Scope, Version};
use crate::time::Instant;
use crate::wire::ClusterKey;
use crate::wire::kv::inquiry::Fate;
use crate::wire::kv::{Entry, State};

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
    remains: Remains,
    /// Location of every write that a key shows. Nothing is left of any other write.
    shown: Shown,
    /// The number of writes that keys in `index` show, and that hidden keys show.
    indexed_writes: usize,
    hidden_writes: usize,
    expiring: BTreeSet<(Instant, Key)>,
    /// Sum of the hashes of all writes that keys in `index` show. `deleted_sum` is the same sum for tombstones.
    fingerprint: u64,
    deleted_sum: u64,
    /// Number of keys that the application sees.
    live: usize,
    /// Number of keys in `index` without a value.
    deleted_counters: usize,
    reserved: Size,
    revision: u64,
    /// The keys that changed since they were last taken, if that is tracked. A key may be there several times.
    changed: Option<Vec<Key>>,
    /// Adds a key to them. It is a pointer, so that a program without a journal does not link that code.
    push_changed: fn(&mut Vec<Key>, &Key),
    /// The sum of [`memory_of`] over the keys in `index`, if bytes are counted.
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
            remains: Remains::default(),
            shown: Shown::default(),
            indexed_writes: 0,
            hidden_writes: 0,
            expiring: BTreeSet::new(),
            fingerprint: 0,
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

    /// Begins to count bytes. The store must be empty.
    pub(crate) fn count_bytes(&mut self) {
        self.content_bytes = Some(0);
    }

    /// Returns the room that the keys with content take, with their writers.
    pub(crate) fn size(&self) -> Size {
        let writers = self.shown.writers().min(self.indexed_writes);
        Size { keys: self.index.len(), bytes: self.content_bytes.map_or(0, |bytes| bytes + writers * WRITER_BYTES) }
    }

    /// Returns the part of that room that reserved keys take.
    pub(crate) fn reserved(&self) -> Size {
        self.reserved
    }

    /// Approximate memory with the remains, or 0 if bytes are not counted. The slot of a removed key stays allocated.
    pub(crate) fn memory(&self) -> usize {
        let free_slots = self.items.len() - self.index.len();
        let rest = self.remains.bytes() + free_slots * KEY_SLOT_BYTES + self.shown.writers() * WRITER_BYTES;
        self.content_bytes.map_or(0, |bytes| bytes + rest)
    }

    /// Returns about how much [`Self::size`] would grow with this content of a key.
    pub(crate) fn growth(&self, key: &Key, item: &Item) -> Size {
        let held = self.get(key);
        let bytes_before = held.map_or(0, |held| self.bytes_held(key, held));
        let bytes = self.content_bytes.map_or(0, |_| memory_of(key, item).saturating_sub(bytes_before));
        Size { keys: usize::from(held.is_none()), bytes }
    }

    fn bytes_held(&self, key: &Key, held: &Held) -> usize {
        self.content_bytes.map_or(0, |_| memory_of(key, &held.view()))
    }

    pub(crate) fn remains(&self) -> &Remains {
        &self.remains
    }

    /// Puts off the next check of a tombstone.
    pub(crate) fn postpone_check(&mut self, until: Instant) {
        self.remains.postpone(until);
    }

    pub(crate) fn is_hidden(&self, key: &Key) -> bool {
        self.remains.hidden() > 0 && self.remains.get(key).is_some_and(|remnant| remnant.is_hidden)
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

    /// Whether anything is known of a key. Its remains count.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.index.slot(key.as_ref()).is_some() || self.remains.get(key).is_some()
    }

    /// Returns a key's item, which may be a tombstone or expired.
    pub(crate) fn view(&self, key: &Key) -> Option<Cow<'_, Item>> {
        match self.get(key) {
            Some(held) => Some(held.view()),
            None => self.remains.get(key).map(Remnant::open).map(Cow::Owned),
        }
    }

    /// Like [`Self::view`], but returns `None` for an expired key.
    pub(crate) fn view_unless_hidden(&self, key: &Key) -> Option<Cow<'_, Item>> {
        if self.is_hidden(key) { None } else { self.view(key) }
    }

    /// Like [`Self::view`], but returns a copy that can be changed.
    pub(crate) fn open(&self, key: &Key) -> Option<Item> {
        self.view(key).map(Cow::into_owned)
    }

    /// Returns the writes that a key or its remains show.
    pub(crate) fn dots(&self, key: &Key) -> SmallVec<[Dot<Identity>; 2]> {
        self.get(key).map_or_else(|| self.open(key).unwrap_or_default().dots(), Held::dots)
    }

    /// Whether a key or its remains show this write.
    pub(crate) fn holds(&self, dot: &Dot<Identity>) -> bool {
        self.shown.get(dot).is_some()
    }

    /// Whether that holds for all writes from `first` to `last`.
    pub(crate) fn holds_all(&self, writer: Identity, first: u64, last: u64) -> bool {
        self.shown.range(writer, first, last).count() as u64 > last - first
    }

    /// Returns the first such write from `first` on.
    pub(crate) fn next_shown(&self, writer: Identity, first: u64) -> Option<(u64, Fate)> {
        let (counter, place) = self.shown.range(writer, first, u64::MAX).next()?;
        let EntryPlace::Deleted(number) = place else { return Some((counter, Fate::Held)) };
        Some((counter, if self.remains.at(number)?.is_hidden { Fate::Dropped } else { Fate::Gone }))
    }

    /// The number of writes that keys show, without tombstones.
    pub(crate) fn shown_writes(&self) -> usize {
        self.indexed_writes + self.hidden_writes
    }

    /// Returns the key that shows this write, and what is known of it.
    pub(crate) fn find(&self, version: &Version) -> Option<(&Key, Cow<'_, Item>)> {
        self.show(self.shown.get(&version.dot())?)
    }

    /// Whether a key or its remains show any write of this writer.
    pub(crate) fn shows(&self, writer: Identity) -> bool {
        self.shown.has(writer)
    }

    /// The number of such writers.
    pub(crate) fn shown_writers(&self) -> usize {
        self.shown.writers()
    }

    fn show(&self, place: EntryPlace) -> Option<(&Key, Cow<'_, Item>)> {
        match place {
            EntryPlace::Live(slot) => Some((self.index.key(slot)?, self.at(slot)?.view())),
            EntryPlace::Deleted(number) => self.remains.at(number).map(|it| (&it.key, Cow::Owned(it.open()))),
        }
    }

    /// Returns the keys that show writes of a writer from `first` to `last`, both included. Each key comes once, with
    /// the first of these writes that it shows. That counter ascends.
    pub(crate) fn written(
        &self,
        writer: Identity,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (u64, &Key, Cow<'_, Item>)> + use<'_> {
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

    /// Replaces what is known of a key. Remains come with the time of their first check.
    pub(crate) fn put(&mut self, key: &Key, item: Item, check_at: Option<Instant>) {
        let slot = self.take_out(key);
        self.revision += 1;
        self.note_changed(key);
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
                self.hidden_writes += dots.len();
            }
            EntryPlace::Deleted(self.remains.insert(key, &item, check_at))
        } else {
            let version = self.version_of(&dots, item.heads().len());
            let slot = match slot {
                Some(slot) => self.index.set_version(slot, &version).then_some(slot),
                None => self.index.insert(key.clone(), &version),
            };
            let Some(slot) = slot else { return };
            self.fingerprint = self.fingerprint.wrapping_add(self.sum(&dots));
            if let Some(at) = item.expires.filter(|_| item.is_visible()) {
                self.expiring.insert((at, key.clone()));
            }
            let held = Held::new(item, |writer| self.shown.name(writer));
            self.count(key, &held, dots.len(), |sum, part| *sum += part);
            *self.held_mut(slot) = Some(held);
            EntryPlace::Live(slot)
        };
        dots.iter().for_each(|dot| self.shown.insert(dot, place));
    }

    /// Adds a key with content to the sums, or subtracts it.
    fn count(&mut self, key: &Key, held: &Held, writes: usize, apply: fn(&mut usize, usize)) {
        let bytes = self.bytes_held(key, held);
        let is_visible = held.is_visible();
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

    /// Lets a key expire sooner, but not before `now`. Returns false unless it has a value that expires.
    pub(crate) fn shorten_lifetime(&mut self, key: &Key, time: Duration, now: Instant) -> bool {
        let item = self.get(key).map(Held::open).filter(|item| item.is_visible() && item.expires.is_some());
        let Some(mut item) = item else { return false };
        item.expires = item.expires.map(|at| now + at.since(now).saturating_sub(time));
        self.put(key, item, None);
        true
    }

    /// Returns the place for a plain value, if its key is unknown or holds only an earlier plain value of its writer.
    /// `None` also if bytes are counted, which only [`Self::put`] does.
    pub(crate) fn plain_place(&self, key: &Key, write: &Dot<Identity>, max_entries: usize) -> Option<PlainPlace> {
        if self.content_bytes.is_some() || key.is_record() || key.is_reserved() {
            return None;
        }
        let Some(slot) = self.index.slot(key.as_ref()) else {
            return (self.len() < max_entries && self.remains.get(key).is_none()).then_some(PlainPlace::New);
        };
        let Held::Plain { writer, counter, .. } = self.at(slot)? else { return None };
        (**writer == write.writer && *counter < write.counter).then_some(PlainPlace::Replaces(slot))
    }

    /// Stores a plain value at its place. The effect is that of [`Self::put`], with less work. Returns the write
    /// that the value replaces.
    pub(crate) fn put_plain(
        &mut self,
        place: PlainPlace,
        key: Key,
        write: Dot<Identity>,
        stamp: Stamp,
        value: &[u8],
    ) -> Option<Dot<Identity>> {
        self.revision += 1;
        self.note_changed(&key);
        let version = self.version_of(&[write], 1);
        let slot = match place {
            PlainPlace::New => self.index.insert(key, &version),
            PlainPlace::Replaces(slot) => self.index.set_version(slot, &version).then_some(slot),
        }?;
        self.shown.insert(&write, EntryPlace::Live(slot));
        self.fingerprint = self.fingerprint.wrapping_add(self.sum(&[write]));

        if let Some(Held::Plain { counter, stamp: held_stamp, value: held_value, .. }) = self.held_mut(slot) {
            let replaced = Dot::new(write.writer, core::mem::replace(counter, write.counter));
            *held_stamp = stamp;
            held_value.set(value);
            self.shown.remove(&replaced);
            self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&[replaced]));
            Some(replaced)
        } else {
            let writer = self.shown.name(write.writer);
            *self.held_mut(slot) = Some(Held::Plain { writer, counter: write.counter, stamp, value: value.into() });
            self.live += 1;
            self.indexed_writes += 1;
            None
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

    /// Returns the keys that will expire.
    pub(crate) fn expiring_keys(&self) -> Vec<Key> {
        self.expiring.iter().map(|(_, key)| key.clone()).collect()
    }

    /// Removes what is known of a key, but keeps its slot in the index.
    fn take_out(&mut self, key: &Key) -> Option<Slot> {
        let slot = self.index.slot(key.as_ref());
        let dots = if let Some(slot) = slot {
            let held = self.items[slot.index()].take()?;
            let dots = held.dots();
            if let Held::Rich(item) = &held {
                if let Some(at) = item.expires {
                    self.expiring.remove(&(at, key.clone()));
                }
            }
            self.count(key, &held, dots.len(), |sum, part| *sum -= part);
            self.fingerprint = self.fingerprint.wrapping_sub(self.sum(&dots));
            dots
        } else {
            let item = self.remains.remove(key)?;
            let dots = item.dots();
            if item.is_deletion() {
                self.deleted_sum = self.deleted_sum.wrapping_sub(self.sum(&dots));
            } else {
                self.hidden_writes -= dots.len();
            }
            dots
        };
        dots.iter().for_each(|dot| self.shown.remove(dot));
        slot
    }

    /// Returns when the next entry expires or the next tombstone may be forgotten.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        crate::time::earliest([self.remains.next_check(), self.expiring.first().map(|(at, _)| *at)])
    }

    /// Returns a key that has expired.
    pub(crate) fn expired(&self, now: Instant) -> Option<Key> {
        self.expiring.first().filter(|(at, _)| *at <= now).map(|(_, key)| key.clone())
    }

    /// Returns the keys of a range that have content, ascending.
    pub(crate) fn range(&self, range: &KeyRange) -> impl Iterator<Item = (&Key, &Held)> + use<'_> {
        self.index.range(range).filter_map(|slot| Some((self.index.key(slot)?, self.at(slot)?)))
    }

    /// Returns all keys with what is known of them, remains included.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, Item)> {
        let live = self.range(&KeyRange::all()).map(|(key, held)| (key, held.open()));
        live.chain(self.remains.from(0).map(|(_, remnant)| (&remnant.key, remnant.open())))
    }

    /// Returns the keys after `last` that have content, ascending.
    pub(crate) fn live_after(&self, last: Option<&Key>) -> impl Iterator<Item = (&Key, &Held)> + use<'_> {
        let low = last.map(|key| [key.as_ref(), &[0]].concat()).unwrap_or_default();
        self.range(&KeyRange { low, high: None })
    }

    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// Number of keys, remains included.
    pub(crate) fn len(&self) -> usize {
        self.index.len() + self.remains.len()
    }

    pub(crate) fn deleted_counters(&self) -> usize {
        self.deleted_counters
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
