//! Changes of large keys that were not broadcast yet. A message carries only the change, not the whole key. A receiver
//! that does not know the state before the change leaves the write unseen, and anti-entropy brings the whole key.

use alloc::vec::Vec;

use gossip_collections::{BTreeMap, BTreeSet};
use gossip_crdt::{Change, Codec as _, Dot};

use crate::identity::Identity;
use crate::kv::Blob;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;

/// Size in bytes from which on only the change of a key is sent.
pub(in crate::kv) const LARGE: usize = 256;
/// Maximum number of keys whose changes are tracked.
const MAX_CHANGED: usize = 64;

/// Tracked changes by key.
#[derive(Debug, Default)]
pub(in crate::kv) struct PendingChanges(BTreeMap<Key, Changed>);

#[derive(Debug)]
struct Changed {
    writer: Identity,
    /// The writer's first write that was not broadcast when it changed the key. `last` is its last write to the key.
    first: u64,
    last: u64,
    /// Heads that these writes replaced, without the writes themselves.
    base: BTreeSet<Dot<Identity>>,
    removed: BTreeSet<Dot<Identity>>,
}

impl PendingChanges {
    /// Tracks the write `head`, which turned `before` into `after`. `told` is the last broadcast write of its writer.
    pub(in crate::kv) fn note(&mut self, key: &Key, head: Dot<Identity>, told: u64, before: &Item, after: &Item) {
        let mut changed =
            self.0.remove(key).filter(|changed| changed.writer == head.writer).unwrap_or_else(|| Changed {
                writer: head.writer,
                first: told.saturating_add(1),
                last: 0,
                base: BTreeSet::new(),
                removed: BTreeSet::new(),
            });
        let last = Dot::new(head.writer, changed.last);
        changed.base.extend(before.heads().iter().copied().filter(|dot| *dot != last));
        // A write that was neither broadcast nor tracked cannot be a base: no other member has it.
        let is_told = |dot: &Dot<Identity>| dot.writer != head.writer || dot.counter < changed.first;
        if after.is_deletion() || self.0.len() == MAX_CHANGED || !changed.base.iter().all(is_told) {
            return;
        }
        changed.last = head.counter;
        let left: BTreeSet<_> = after.dots().into_iter().collect();
        changed.removed.extend(before.dots().into_iter().filter(|dot| !left.contains(dot)));
        self.0.insert(key.clone(), changed);
    }

    /// Returns the change to send instead of the whole key, if it is smaller.
    pub(in crate::kv) fn of(&self, key: &Key, item: &Item) -> Option<Vec<u8>> {
        let Changed { writer, first, last, base, removed } = self.0.get(key)?;
        let change = Change::<Identity, Blob>::new(item, Dot::new(*writer, *last), *first, base, removed)?;
        let bytes = change.to_bytes();
        (bytes.len() < item.size()).then_some(bytes)
    }

    /// Forgets changes up to `through`, which have been broadcast.
    pub(in crate::kv) fn mark_broadcast(&mut self, through: u64) {
        self.0.retain(|_, changed| changed.last > through);
    }
}
