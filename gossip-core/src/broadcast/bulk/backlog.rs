//! The queue of downloads that are waiting for space in the payload store.

use gossip_collections::BTreeMap;

use crate::broadcast::message::Message;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::budget::Budget;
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
    /// The neighbour from which to stream the payload, if any.
    pub(super) supplier: Option<LinkSlot>,
}

/// The sort key, as `(is stale, arrival order)`. A payload is *stale* if it is old, or its download has stalled. Stale
/// payloads come last, because they may no longer be available anywhere.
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
    pub(super) fn push(&mut self, deferred: Deferred, stale: bool, budget: &Budget) -> bool {
        let has_capacity = self.queue.len() < budget.cap(MAX_DEFERRED);
        if has_capacity {
            self.pushed += 1;
            self.keys.insert(deferred.short, (stale, self.pushed));
            self.queue.insert((stale, self.pushed), deferred);
        }
        has_capacity
    }

    pub(super) fn remove(&mut self, short: ShortId) -> Option<Deferred> {
        self.queue.remove(&self.keys.remove(&short)?)
    }
}
