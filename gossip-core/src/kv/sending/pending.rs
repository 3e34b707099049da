//! Tracks local changes to large keys until they are broadcast, so that a message can carry the change instead of the
//! whole key.
//!
//! A change applies to a *base*: the key's latest writes (heads) before the change. A receiver without the base cannot
//! apply the change, and gets the whole key later through anti-entropy. See [`crate::kv`] for heads and dots.

use alloc::vec::Vec;

use gossip_collections::{BTreeMap, BTreeSet};
use gossip_crdt::internal::IncrementalExt as _;
use gossip_crdt::{Change, Codec as _, Dot};

use crate::identity::{Identity, NodeId};
use crate::kv::Blob;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::is_expired_entry;
use crate::time::Instant;

/// Minimum size in bytes of an item whose changes are tracked.
const MIN_LARGE_ITEM_SIZE: usize = 256;
/// Maximum number of keys whose changes are tracked. Other keys are broadcast in full.
const MAX_TRACKED_KEYS: usize = 64;

/// The changes that have not been broadcast yet, by key.
#[derive(Debug, Default)]
pub(in crate::kv) struct PendingChanges {
    by_key: BTreeMap<Key, PendingChange>,
}

/// The combined effect of this node's unsent writes to one key.
#[derive(Debug)]
struct PendingChange {
    writer: Identity,
    /// The counter of the writer's oldest unsent write (to any key) at the time that tracking of this key started.
    first_counter: u64,
    /// The counter of the writer's latest write to this key.
    last_counter: u64,
    /// The earlier writes that the change depends on. A receiver must have seen them to apply it.
    base: BTreeSet<Dot<Identity>>,
    /// The writes that the change has removed from the item.
    removed: BTreeSet<Dot<Identity>>,
}

/// The state of a large item before a write.
pub(in crate::kv) struct PreviousState {
    item: Item,
    is_expired: bool,
}

impl PreviousState {
    /// Captures the state of `item` before a write. Returns `None` if the item is too small for its changes to be
    /// tracked.
    pub(in crate::kv) fn new(item: &Item, now: Instant) -> Option<Self> {
        (item.size() >= MIN_LARGE_ITEM_SIZE)
            .then(|| Self { item: item.clone(), is_expired: is_expired_entry(item, now) })
    }
}

impl PendingChanges {
    /// Adds `write`, which turned `before` into `after`, to the key's pending change. `sent_through` is the counter of
    /// the writer's last broadcast write.
    ///
    /// If the write cannot be sent as a change, the key is no longer tracked and will be sent in full.
    pub(in crate::kv) fn record_write(
        &mut self,
        key: &Key,
        write: Dot<Identity>,
        sent_through: u64,
        before: &PreviousState,
        after: &Item,
    ) {
        let mut change = match self.by_key.remove(key) {
            Some(change) if change.writer == write.writer => change,
            _ => PendingChange {
                writer: write.writer,
                first_counter: sent_through.saturating_add(1),
                last_counter: 0,
                base: BTreeSet::new(),
                removed: BTreeSet::new(),
            },
        };

        let last_tracked_write = Dot::new(write.writer, change.last_counter);
        change.base.extend(before.item.heads().iter().copied().filter(|head| *head != last_tracked_write));

        // A change cannot depend on a write that this node has not sent yet, because no other member has that write.
        let is_unsent = |dot: &Dot<Identity>| dot.writer == write.writer && dot.counter >= change.first_counter;
        // Send the whole key if it had expired, because receivers may have dropped it. Also send a deletion in full, so
        // that receivers recognise it as a deletion and do not let it affect the key's TTL.
        let needs_whole_key =
            before.is_expired || after.is_deletion() || !after.is_visible() && before.item.expires.is_some();
        if needs_whole_key || self.by_key.len() == MAX_TRACKED_KEYS || change.base.iter().any(is_unsent) {
            return;
        }

        change.last_counter = write.counter;
        let candidates = before.item.dots_beyond(after);
        let remaining = after.referenced_among(&candidates);
        change.removed.extend(candidates.iter().copied().filter(|dot| !remaining.contains(dot)));
        // While broadcasts are blocked, every overwrite adds to `removed`. Once those dots alone are larger than the
        // item, the change saves nothing.
        if after.size() >= change.removed.len() * size_of::<NodeId>() {
            self.by_key.insert(key.clone(), change);
        }
    }

    /// Encodes the key's pending change. Returns `None` if there is none, or if the whole item should be sent instead.
    pub(in crate::kv) fn encode_change(&self, key: &Key, item: &Item) -> Option<Vec<u8>> {
        let PendingChange { writer, first_counter, last_counter, base, removed } = self.by_key.get(key)?;
        // A change is sent with the item's current TTL. If a concurrent delete has since removed that TTL, a receiver
        // that has missed the delete would keep its content without one.
        if !item.is_visible() && item.heads().len() > 1 {
            return None;
        }

        let last_write = Dot::new(*writer, *last_counter);
        let bytes = Change::<Identity, Blob>::new(item, last_write, *first_counter, base, removed)?.to_bytes();
        (item.size() > bytes.len()).then_some(bytes)
    }

    /// Stops tracking a key, so that its unsent writes need the whole key.
    pub(in crate::kv) fn remove(&mut self, key: &Key) {
        self.by_key.remove(key);
    }

    /// Removes the changes that have been broadcast completely, meaning that none of their writes has a counter above
    /// `sent_through`.
    pub(in crate::kv) fn remove_sent(&mut self, sent_through: u64) {
        self.by_key.retain(|_, change| change.last_counter > sent_through);
    }
}
