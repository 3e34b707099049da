//! The queue of downloads that are waiting for space in the payload store.

use gossip_collections::BTreeMap;

use crate::broadcast::message::Message;
use crate::budget::Budget;
use crate::membership::MemberIndex;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::Manifest;

/// Maximum number of deferred downloads, equal to the number of payloads that 16 publishers can retain.
const MAX_DEFERRED: usize = 1 << 16;

/// A payload that is still to be fetched.
#[derive(Debug)]
pub(super) struct Deferred {
    pub(super) short: ShortId,
    pub(super) message: Message,
    pub(super) manifest: Manifest,
    /// When the manifest or the latest part arrived.
    pub(super) progress: Instant,
    /// The neighbour that sent the manifest, or else the origin. `None` once a request to stream this payload has
    /// failed. See [`Bulk::choose_supplier`](super::Bulk::choose_supplier).
    pub(super) supplier: Option<MemberIndex>,
    /// Whether the payload is old, or its download has stalled. It may then no longer be available anywhere.
    pub(super) is_stale: bool,
}

/// The sort key, as `(is stale, arrival order)`, so that stale payloads come last.
type QueueKey = (bool, u64);

#[derive(Debug, Default)]
pub(super) struct Backlog {
    queue: BTreeMap<QueueKey, Deferred>,
    keys: BTreeMap<ShortId, QueueKey>,
    pushed: u64,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Whether any deferred payload is recent enough that its publisher should still have it.
    pub(super) fn has_fresh(&self) -> bool {
        self.queue.first_key_value().is_some_and(|((stale, _), _)| !stale)
    }

    pub(super) fn contains(&self, short: ShortId) -> bool {
        self.keys.contains_key(&short)
    }

    pub(super) fn first(&self) -> Option<&Deferred> {
        self.queue.first_key_value().map(|(_, deferred)| deferred)
    }

    /// Queues a deferred download, and returns false if the backlog is full. No other payload may have the same short
    /// id.
    pub(super) fn push(&mut self, deferred: Deferred, budget: &Budget) -> bool {
        let has_capacity = self.queue.len() < budget.cap(MAX_DEFERRED);
        if has_capacity {
            self.pushed += 1;
            let key = (deferred.is_stale, self.pushed);
            self.keys.insert(deferred.short, key);
            self.queue.insert(key, deferred);
        }
        has_capacity
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<Deferred> {
        self.queue.remove(&self.keys.remove(&short)?)
    }
}
