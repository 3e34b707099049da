//! Storage for the *dead entries* of the key-value store: tombstones, and expired counters, sets and other typed keys.
//! They are rarely read, so they are kept in encoded form.

use alloc::boxed::Box;

use gossip_collections::{BTreeMap, BTreeSet};
use gossip_crdt::Codec as _;

use super::item::Item;
use super::key::Key;
use crate::budget::KEY_SLOT_BYTES;
use crate::time::Instant;

/// A tombstone or an expired entry.
#[derive(Debug)]
pub(crate) struct DeadEntry {
    pub(in crate::kv) key: Key,
    encoded: Box<[u8]>,
    pub(in crate::kv) expires: Instant,
    /// The time of the entry's next garbage collection check.
    check_at: Instant,
    pub(in crate::kv) is_expired_entry: bool,
}

impl DeadEntry {
    pub(in crate::kv) fn open(&self) -> Item {
        let decoded = Item::from_bytes(&self.encoded);
        debug_assert!(decoded.is_ok(), "a stored item can be decoded");
        let mut item = decoded.unwrap_or_default();
        item.expires = Some(self.expires);
        item
    }

    fn bytes(&self) -> usize {
        KEY_SLOT_BYTES + 2 * self.key.as_ref().len() + self.encoded.len()
    }
}

#[derive(Debug, Default)]
pub(crate) struct DeadEntries {
    /// The entries by sequence number. The number increases with each insertion and wraps around.
    by_number: BTreeMap<u32, DeadEntry>,
    numbers: BTreeMap<Key, u32>,
    /// The tombstones, ordered by the time of their next garbage collection check.
    checks: BTreeSet<(Instant, u32)>,
    /// The expired entries, ordered by the time of their first garbage collection check, which is also their order of
    /// expiry.
    expired: BTreeSet<(Instant, u32)>,
    next_number: u32,
    bytes: usize,
    expired_bytes: usize,
}

impl DeadEntries {
    pub(in crate::kv) fn len(&self) -> usize {
        self.by_number.len()
    }

    /// Returns the number of expired entries.
    pub(in crate::kv) fn expired(&self) -> usize {
        self.expired.len()
    }

    /// Returns the approximate memory used by expired entries, in bytes.
    pub(in crate::kv) fn expired_bytes(&self) -> usize {
        self.expired_bytes
    }

    /// Returns the oldest expired entry and the earliest time at which it may be purged.
    pub(in crate::kv) fn oldest_expired(&self) -> Option<(Instant, &DeadEntry)> {
        let (at, number) = self.expired.first()?;
        Some((*at, self.at(*number)?))
    }

    /// Returns the approximate memory used by all dead entries, in bytes.
    pub(in crate::kv) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::kv) fn get(&self, key: &Key) -> Option<&DeadEntry> {
        self.at(*self.numbers.get(key)?)
    }

    pub(super) fn at(&self, number: u32) -> Option<&DeadEntry> {
        self.by_number.get(&number)
    }

    /// Returns the entries whose sequence number is at least `number`, each with its sequence number.
    pub(in crate::kv) fn from(&self, number: u32) -> impl Iterator<Item = (u32, &DeadEntry)> {
        self.by_number.range(number..).map(|(number, dead_entry)| (*number, dead_entry))
    }

    pub(in crate::kv) fn oldest_first(&self) -> impl Iterator<Item = &DeadEntry> {
        self.from(self.next_number).chain(self.from(0)).map(|(_, dead_entry)| dead_entry).take(self.len())
    }

    pub(in crate::kv) fn next_check(&self) -> Option<Instant> {
        self.checks.first().map(|(at, _)| *at)
    }

    /// Returns the next tombstone to check for garbage collection, if its check is due.
    pub(in crate::kv) fn due(&self, now: Instant) -> Option<&DeadEntry> {
        self.checks.first().filter(|(at, _)| *at <= now).and_then(|(_, number)| self.at(*number))
    }

    /// Postpones the earliest scheduled garbage collection check of a tombstone until `until`.
    pub(super) fn postpone(&mut self, until: Instant) {
        let Some((at, number)) = self.checks.first().copied() else { return };
        self.checks.remove(&(at, number));
        if let Some(dead_entry) = self.by_number.get_mut(&number) {
            dead_entry.check_at = until;
            self.checks.insert((until, number));
        }
    }

    /// Inserts a dead entry and returns its sequence number. The key must not already have one.
    pub(super) fn insert(&mut self, key: &Key, item: &Item, check_at: Instant) -> u32 {
        while self.by_number.contains_key(&self.next_number) {
            self.next_number = self.next_number.wrapping_add(1);
        }
        let number = self.next_number;
        self.next_number = number.wrapping_add(1);

        let dead_entry = DeadEntry {
            key: key.clone(),
            encoded: item.to_bytes().into(),
            expires: item.expires.unwrap_or(check_at),
            check_at,
            is_expired_entry: !item.is_deletion(),
        };
        if dead_entry.is_expired_entry {
            self.expired.insert((check_at, number));
            self.expired_bytes += dead_entry.bytes();
        } else {
            self.checks.insert((check_at, number));
        }
        self.bytes += dead_entry.bytes();
        self.by_number.insert(number, dead_entry);
        self.numbers.insert(key.clone(), number);
        number
    }

    pub(super) fn remove(&mut self, key: &Key) -> Option<Item> {
        let number = self.numbers.remove(key)?;
        let dead_entry = self.by_number.remove(&number)?;
        if dead_entry.is_expired_entry {
            self.expired.remove(&(dead_entry.check_at, number));
            self.expired_bytes -= dead_entry.bytes();
        } else {
            self.checks.remove(&(dead_entry.check_at, number));
        }
        self.bytes -= dead_entry.bytes();
        Some(dead_entry.open())
    }
}
