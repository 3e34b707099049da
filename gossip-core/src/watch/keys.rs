//! Watches the keys under a prefix.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::{Hash as _, Hasher as _};

use bytes::Bytes;
use siphasher::sip::SipHasher13;

use crate::event::Event;
use crate::kv::{Content, Kv, Scope, StoredKey, Version};
use crate::reserved;

/// A key with its value.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyEntry {
    /// The scope of the key.
    pub scope: Scope,
    /// The full key, including the prefix.
    pub key: Vec<u8>,
    /// The value. It is empty if the key has only [`Self::typed`] content.
    pub value: Bytes,
    /// The content of a key that holds a CRDT, such as a counter or a set, instead of a plain value.
    pub typed: Option<Box<Content>>,
    /// The write that set [`Self::value`]. For typed content, it is the highest version among the latest writes.
    pub version: Version,
    merged: Option<Bytes>,
}

impl KeyEntry {
    /// Returns copies of the entries whose keys start with `prefix`, sorted by scope and key. If `scope` is `None`, all
    /// scopes are included.
    pub fn list(kv: &Kv<'_>, scope: Option<Scope>, prefix: impl AsRef<[u8]>) -> Vec<Self> {
        Filter { scope, prefix: prefix.as_ref().to_vec() }.entries(kv)
    }

    /// Returns the key's concurrent values, combined by its [merge function](crate::kv::KvMut::merge_with). If the key
    /// has only one value or no such function, this is [`Self::value`].
    pub fn merged(&self) -> &Bytes {
        self.merged.as_ref().unwrap_or(&self.value)
    }

    pub(super) fn of(kv: &Kv<'_>, held: &StoredKey<'_>) -> Option<Self> {
        let version = held.entry().map(|entry| entry.version).or_else(|| held.versions().pop())?;
        let value = held.value_bytes();
        let typed = value.is_none().then(|| Box::new(held.content()));
        let merged = kv.merge_siblings(held.scope(), held.key()).map(Bytes::from);
        Some(Self {
            scope: held.scope(),
            key: held.key().to_vec(),
            value: value.unwrap_or_default(),
            typed,
            version,
            merged,
        })
    }
}

/// A change to one key.
// Exhaustive: a key either exists or does not.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyUpdate {
    /// The key was created or updated.
    Set(KeyEntry),
    /// The key was deleted, or has expired.
    Deleted {
        /// The scope of the key.
        scope: Scope,
        /// The full key, including the prefix.
        key: Vec<u8>,
    },
}

#[derive(Debug)]
struct Filter {
    scope: Option<Scope>,
    prefix: Vec<u8>,
}

impl Filter {
    fn accepts(&self, scope: Scope, key: &[u8]) -> bool {
        self.scope.is_none_or(|wanted| wanted == scope)
            && key.starts_with(&self.prefix)
            && !reserved::key::is_internal(scope == Scope::Shared, key)
    }

    fn entries(&self, kv: &Kv<'_>) -> Vec<KeyEntry> {
        self.select(kv).filter_map(|held| KeyEntry::of(kv, &held)).collect()
    }

    fn select<'a>(&self, kv: &Kv<'a>) -> impl Iterator<Item = StoredKey<'a>> {
        kv.keys(self.scope, &self.prefix).filter(|held| self.accepts(held.scope(), held.key()))
    }
}

type Name = (Scope, Arc<[u8]>);

/// Tracks changes to the keys under a prefix for one reader. It stores the keys but not their values.
#[derive(Debug)]
pub struct KeyView {
    filter: Filter,
    /// For each key, a hash of the versions that the reader has seen.
    seen: BTreeMap<Name, u64>,
    /// The keys that have changed since the last refresh. The set is bounded, because each of these keys is either in
    /// the store or in `seen`.
    changed: BTreeSet<Name>,
    /// Whether changes may have been missed, so that a full scan is needed.
    needs_scan: bool,
}

impl KeyView {
    /// Creates a view of the keys under `prefix`. If `scope` is `None`, it covers the shared keys and those of all
    /// members.
    pub fn new(scope: Option<Scope>, prefix: impl AsRef<[u8]>) -> Self {
        let filter = Filter { scope, prefix: prefix.as_ref().to_vec() };
        Self { filter, seen: BTreeMap::new(), changed: BTreeSet::new(), needs_scan: true }
    }

    /// Processes an event and returns whether it affects this view. You must call this for every event of the node.
    pub fn handle_event<P>(&mut self, event: &Event<P>) -> bool {
        match event {
            Event::Kv(change) if !self.needs_scan && self.filter.accepts(change.scope, &change.key) => {
                let name = (change.scope, Arc::clone(&change.key));
                if change.deleted && !self.seen.contains_key(&name) {
                    self.changed.remove(&name);
                } else {
                    self.changed.insert(name);
                }
            }
            Event::Lagged(_) => self.needs_scan = true,
            _ => return false,
        }
        true
    }

    /// Returns the changes since the last call, at most one per key, sorted by scope and key.
    pub fn refresh(&mut self, kv: &Kv<'_>) -> Vec<KeyUpdate> {
        if core::mem::take(&mut self.needs_scan) {
            self.scan(kv);
        }
        let mut updates = Vec::new();
        for name in core::mem::take(&mut self.changed) {
            if let Some(held) = kv.key(name.0, &name.1) {
                self.seen.insert(name, hash_of_writes(&held));
                updates.extend(KeyEntry::of(kv, &held).map(KeyUpdate::Set));
            } else if self.seen.remove(&name).is_some() {
                updates.push(KeyUpdate::Deleted { scope: name.0, key: name.1.to_vec() });
            }
        }
        updates
    }

    /// Finds the changed keys by comparing the view with the store.
    fn scan(&mut self, kv: &Kv<'_>) {
        self.changed.extend(self.seen.keys().filter(|(scope, key)| kv.key(*scope, key).is_none()).cloned());
        for held in self.filter.select(kv) {
            let name = (held.scope(), held.key().into());
            if self.seen.get(&name) != Some(&hash_of_writes(&held)) {
                self.changed.insert(name);
            }
        }
    }
}

fn hash_of_writes(held: &StoredKey<'_>) -> u64 {
    let mut hasher = SipHasher13::new();
    held.versions().hash(&mut hasher);
    hasher.finish()
}
