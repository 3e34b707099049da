//! Read access to the key-value store.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use gossip_crdt::Register;
use gossip_reconcile::KeyRange;

use super::data::content::Content;
use super::data::item::Held;
use super::data::key::Key;
use super::data::lifetime::ends_with_run;
use super::data::stable::Stability;
use super::data::store::Store;
#[cfg(feature = "reports")]
use super::reports::acks::{Acks, Awaiting};
use super::retire::records::{Record, runs_in};
use super::{KvState, Scope, Version, own};
use crate::identity::Identity;
use crate::peer::Peer;
use crate::time::Instant;

/// An entry of the store: a key whose value was set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The scope of the key.
    pub scope: Scope,
    /// The key.
    pub key: &'a [u8],
    /// The value. If concurrent writes set several, this is the last one by the owner of an owned key, or else the one
    /// with the latest stamp. See [`Kv::siblings`].
    pub value: &'a [u8],
    /// The write that set the value.
    pub version: Version,
}

impl<'a> Entry<'a> {
    fn of(key: &'a Key, held: &'a Held) -> Option<Self> {
        let scope = key.scope();
        let (dot, value) = held.value(matches!(scope, Scope::Own(_))).filter(|_| !key.is_record())?;
        Some(Self { scope, key: key.name(), value, version: Version::from(&dot) })
    }
}

fn shown(key: &Key, held: &Held) -> Content {
    let content = held.view().content().clone();
    if matches!(key.scope(), Scope::Own(_)) { own::content(content) } else { content }
}

/// A key that holds something of any kind, from [`Kv::key`] and [`Kv::keys`]. Cheap to create.
#[derive(Clone, Copy, Debug)]
pub struct Holding<'a> {
    key: &'a Key,
    held: &'a Held,
    now: Instant,
}

impl<'a> Holding<'a> {
    /// Returns the scope of the key.
    pub fn scope(&self) -> Scope {
        self.key.scope()
    }

    /// Returns the key.
    pub fn key(&self) -> &'a [u8] {
        self.key.name()
    }

    /// Returns the value and the write that set it, if one was set.
    pub fn entry(&self) -> Option<Entry<'a>> {
        Entry::of(self.key, self.held)
    }

    /// Returns the value of [`Self::entry`] as [`Bytes`]. A long value is shared with the store, not copied.
    pub fn value_bytes(&self) -> Option<Bytes> {
        self.held.bytes(matches!(self.scope(), Scope::Own(_)))
    }

    /// Whether [`Self::entry`] is all that the key holds: one value that never expires. Cheaper than to read the rest.
    pub fn is_plain(&self) -> bool {
        matches!(self.held, Held::Plain { .. })
    }

    /// Returns everything that the key holds, including counters, sets and so on.
    pub fn content(&self) -> Content {
        shown(self.key, self.held)
    }

    /// Calls `read` with the key's [content](Self::content). This avoids copying a large set or map.
    pub fn with_content<R>(&self, read: impl FnOnce(&Content) -> R) -> R {
        match self.held {
            // Only registers carry signatures, which `content` has to remove.
            Held::Rich(item) if item.content().siblings().is_none() => read(item.content()),
            _ => read(&self.content()),
        }
    }

    /// Returns the last writes of the key, none of which replaces another. Usually there is one.
    pub fn versions(&self) -> Vec<Version> {
        self.held.heads().iter().map(Version::from).collect()
    }

    /// Returns the remaining lifetime, if the key expires.
    pub fn expires_in(&self) -> Option<Duration> {
        self.held.view().expires.map(|at| at.since(self.now))
    }

    /// Whether this own key has the lifetime [`THIS_RUN`](super::WriteOptions::THIS_RUN).
    pub fn ends_with_run(&self) -> bool {
        self.key.owner().is_some() && matches!(self.held, Held::Rich(item) if ends_with_run(item, self.now))
    }
}

/// Combines the values of a key that concurrent writes have set. The arguments are the key and the values, ascending by
/// version. Members only agree on the result if they register the same function.
pub type Merge = fn(&[u8], &[&[u8]]) -> Vec<u8>;

/// Read access to the store, from [`crate::Node::kv`]. Cheap to create.
#[derive(Clone, Copy, Debug)]
pub struct Kv<'a> {
    pub(super) store: &'a Store,
    #[cfg(feature = "reports")]
    awaiting: &'a Awaiting,
    stability: &'a Stability,
    records: &'a [Record],
    merge_functions: &'a [(Vec<u8>, Merge)],
    fingerprint: u64,
    max_expired_bytes: usize,
    pub(super) now: Instant,
    /// The Unix time in milliseconds, if the node knows it.
    pub(super) date: Option<u64>,
}

impl<'a> Kv<'a> {
    pub(super) fn new<P: Peer>(state: &'a KvState<P>, now: Instant) -> Self {
        let KvState { store, stability, merge_functions, .. } = state;
        Self {
            store,
            #[cfg(feature = "reports")]
            awaiting: &state.awaiting,
            stability,
            records: &state.context.records.all,
            merge_functions,
            fingerprint: state.fingerprint(),
            max_expired_bytes: state.retention.max_bytes(),
            now,
            date: None,
        }
    }

    pub(crate) fn with_date(self, date: Option<u64>) -> Self {
        Self { date, ..self }
    }

    /// Returns the entry of a key, if its value was set.
    pub fn get(&self, scope: Scope, key: &[u8]) -> Option<Entry<'a>> {
        let slot = self.store.index().slot(Key::new(scope, key).as_ref())?;
        Entry::of(self.store.index().key(slot)?, self.store.at(slot)?)
    }

    /// Returns a key, if it holds something of any kind.
    pub fn key(&self, scope: Scope, key: &[u8]) -> Option<Holding<'a>> {
        let slot = self.store.index().slot(Key::new(scope, key).as_ref())?;
        let holding = Holding { key: self.store.index().key(slot)?, held: self.store.at(slot)?, now: self.now };
        (holding.held.is_visible() && !holding.key.is_record()).then_some(holding)
    }

    /// Returns the keys of a scope that start with `prefix` and hold something, ascending. Without a scope, returns all
    /// keys, whatever the prefix: shared ones first, then by owner.
    pub fn keys(&self, scope: Option<Scope>, prefix: &[u8]) -> impl Iterator<Item = Holding<'a>> + use<'a> {
        self.holdings(&scope.map_or(KeyRange::all(), |scope| Key::range(scope, prefix)))
    }

    /// Returns those keys of [`Self::keys`] that follow `last`. An application can read a large map page by page this
    /// way, so that the node works in between.
    pub fn keys_after(
        &self,
        scope: Option<Scope>,
        prefix: &[u8],
        last: (Scope, &[u8]),
    ) -> impl Iterator<Item = Holding<'a>> + use<'a> {
        let mut range = scope.map_or(KeyRange::all(), |scope| Key::range(scope, prefix));
        let mut next = Key::new(last.0, last.1).as_ref().to_vec();
        next.push(0);
        range.low = range.low.max(next);
        self.holdings(&range)
    }

    fn holdings(&self, range: &KeyRange) -> impl Iterator<Item = Holding<'a>> + use<'a> {
        let now = self.now;
        let held = self.store.range(range).filter(|(key, held)| held.is_visible() && !key.is_record());
        held.map(move |(key, held)| Holding { key, held, now })
    }

    /// Returns the values of a key that concurrent writes have set, ascending by version. Usually there is one.
    pub fn siblings(&self, scope: Scope, key: &[u8]) -> Vec<(Version, Vec<u8>)> {
        let item = self.store.view_unless_hidden(&Key::new(scope, key));
        let register = item.as_ref().and_then(|item| item.content().siblings());
        let values = register.into_iter().flat_map(Register::values);
        let own = matches!(scope, Scope::Own(_));
        values.map(|(dot, _, value)| (Version::from(dot), own::seen(own, value).to_vec())).collect()
    }

    /// Returns the value of a key. If concurrent writes have set several, they are combined by the function that was
    /// registered for the longest prefix of the key with [`KvMut::merge_with`](super::KvMut::merge_with). Without one,
    /// returns the value of [`Self::get`].
    pub fn merged(&self, scope: Scope, key: &[u8]) -> Option<Vec<u8>> {
        let siblings = self.siblings(scope, key);
        let merge = self
            .merge_functions
            .iter()
            .filter(|(prefix, _)| key.starts_with(prefix))
            .max_by_key(|(prefix, _)| prefix.len());
        match (siblings.as_slice(), merge) {
            ([_, _, ..], Some((_, merge))) => {
                let values: Vec<&[u8]> = siblings.iter().map(|(_, value)| value.as_slice()).collect();
                Some(merge(key, &values))
            }
            _ => self.get(scope, key).map(|entry| entry.value.to_vec()),
        }
    }

    /// Returns everything that a key holds, including counters, sets and so on.
    pub fn content(&self, scope: Scope, key: &[u8]) -> Option<Content> {
        let held = self.store.get(&Key::new(scope, key)).filter(|held| held.is_visible())?;
        Some(shown(&Key::new(scope, key), held))
    }

    /// Returns the concurrent last writes of a key, usually one. A remembered deletion counts as a write.
    pub fn versions(&self, scope: Scope, key: &[u8]) -> Vec<Version> {
        let item = self.store.view_unless_hidden(&Key::new(scope, key)).unwrap_or_default();
        item.heads().iter().map(Version::from).collect()
    }

    /// Returns the remaining lifetime of a key, if it expires.
    pub fn expires_in(&self, scope: Scope, key: &[u8]) -> Option<Duration> {
        self.key(scope, key)?.expires_in()
    }

    /// Returns the entries whose key starts with `prefix`, ascending.
    pub fn prefix(&self, scope: Scope, prefix: &[u8]) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        self.store.range(&Key::range(scope, prefix)).filter_map(|(key, held)| Entry::of(key, held))
    }

    /// Returns all entries, ascending by key: shared ones first, then by owner.
    pub fn iter(&self) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        self.store.range(&KeyRange::all()).filter_map(|(key, held)| Entry::of(key, held))
    }

    /// Returns the number of keys that hold something.
    pub fn len(&self) -> usize {
        self.store.live()
    }

    /// Whether the store holds nothing.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of deleted keys that are still remembered. They give way when room is short.
    pub fn tombstones(&self) -> usize {
        self.store.remains().len() - self.store.remains().hidden()
    }

    /// Returns the approximate memory, in bytes, of the expired counters, sets and other typed keys that are retained.
    /// They prevent an absent member from resurrecting an older value when it returns.
    pub fn expired_bytes(&self) -> usize {
        self.store.remains().hidden_bytes()
    }

    /// Returns the limit on [`Self::expired_bytes`], above which the oldest keys are evicted. Keys that expired in the
    /// last ten seconds may exceed it.
    pub fn max_expired_bytes(&self) -> usize {
        self.max_expired_bytes
    }

    /// Returns the number of deleted keys that still take room, because they record the totals of a counter or sketch.
    /// Such a key becomes a tombstone when no member can count on from those totals.
    pub fn deleted_counters(&self) -> usize {
        self.store.deleted_counters()
    }

    /// Returns the counter up to which every member has seen all writes of a writer, as far as this node knows.
    /// `writer` is an id with a [life](Version::life) as its generation. No member will send what these writes replaced
    /// (causal stability; Baquero et al., "Making Operation-Based CRDTs Operation-Based", 2014). Failed members count
    /// until they are forgotten.
    pub fn stable_through(&self, writer: Identity) -> u64 {
        let through = self.stability.through(writer);
        if through > 0 {
            return through;
        }
        let stable = self.records.iter().filter(|record| self.stability.is_stable(&record.write));
        stable.map(|record| runs_in(core::slice::from_ref(record), writer).through(&writer)).max().unwrap_or(0)
    }

    /// Whether every member has seen a write and all earlier ones of its writer: see [`Self::stable_through`].
    pub fn is_stable(&self, version: Version) -> bool {
        self.stable_through(version.writer()) >= version.counter
    }

    /// Returns a hash that is equal on two members that hold the same entries and have seen the same writes.
    pub fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Returns the acknowledgements of a write that is [awaited](super::KvMut::await_acks).
    #[cfg(feature = "reports")]
    pub fn acks(&self, version: Version) -> Option<Acks<'a>> {
        self.awaiting.acks(version)
    }

    /// Returns a number that grows with each change of an entry: a cheap way to see whether anything has changed.
    pub fn revision(&self) -> u64 {
        self.store.revision()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Node, NodeId};

    #[test]
    fn pages_of_keys_make_the_whole_list() {
        let me = Identity::new(NodeId::from_name("a"), 1);
        let mut node = Node::<u64>::new(me, 1, Config::lan(), [1; 32], Instant::ZERO).unwrap();
        let own = Scope::Own(me.id);
        for (scope, key) in [(Scope::Shared, "a"), (own, "a"), (Scope::Shared, "a\0"), (own, ""), (Scope::Shared, "b")]
        {
            node.kv_mut(Instant::ZERO).set(scope, key.as_bytes(), b"v").unwrap();
        }
        let kv = node.kv();
        for (scope, prefix) in [(None, ""), (Some(Scope::Shared), ""), (Some(Scope::Shared), "a"), (Some(own), "a")] {
            let names = |holding: Holding<'_>| (holding.scope(), holding.key().to_vec());
            let all: Vec<_> = kv.keys(scope, prefix.as_bytes()).map(names).collect();
            for (at, (of, last)) in all.iter().enumerate() {
                let rest: Vec<_> = kv.keys_after(scope, prefix.as_bytes(), (*of, last)).map(names).collect();
                assert_eq!(rest, all[at + 1..]);
            }
        }
    }
}
