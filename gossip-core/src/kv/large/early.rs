//! Keeps changes of large keys that have arrived before their base.
//!
//! A busy key changes while it is fetched. Without those changes the fetched state would be behind again, for ever.

use core::time::Duration;

use gossip_collections::VecDeque;
use gossip_crdt::{Change, Codec as _, Dot};

use crate::identity::Identity;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::{Blob, KvState};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Maximum memory of the changes, unless a budget lowers it.
const MAX_BYTES: usize = 1 << 20;
const MAX_AGE: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Early {
    key: Key,
    change: Change<Identity, Blob>,
    expires: Option<Instant>,
    arrived_at: Instant,
    bytes: usize,
}

/// The changes in the order of their arrival.
#[derive(Debug, Default)]
pub(in crate::kv) struct EarlyChanges {
    queue: VecDeque<Early>,
    bytes: usize,
}

impl EarlyChanges {
    pub(in crate::kv) fn push<P>(
        &mut self,
        cx: &Cx<'_, P>,
        key: Key,
        change: Change<Identity, Blob>,
        ttl: Option<u64>,
    ) {
        let bytes = size_of::<Early>() + key.as_ref().len() + change.size();
        let expires = ttl.map(|millis| cx.now + Duration::from_millis(millis));
        self.bytes += bytes;
        self.queue.push_back(Early { key, change, expires, arrived_at: cx.now, bytes });
        self.trim(cx);
    }

    pub(in crate::kv) fn trim<P>(&mut self, cx: &Cx<'_, P>) {
        while let Some(oldest) = self.queue.front() {
            if self.bytes <= MAX_BYTES.min(cx.budget.value / 2) && cx.now < oldest.arrived_at + MAX_AGE {
                return;
            }
            self.bytes -= oldest.bytes;
            self.queue.pop_front();
        }
        self.queue = VecDeque::new();
    }

    /// Takes a change whose base is known now, and returns the state after it.
    fn take(&mut self, key: &Key, known: &Item) -> Option<Item> {
        let mut next = None;
        self.queue.retain(|early| {
            if early.key != *key || next.is_some() {
                return true;
            }
            let is_known = early.change.counters().all(|it| known.covers(&Dot::new(*early.change.writer(), it)));
            if !is_known {
                let Some(mut item) = early.change.complete(known) else { return true };
                item.expires = early.expires;
                next = Some(item);
            }
            self.bytes -= early.bytes;
            false
        });
        next
    }
}

impl<P: Peer> KvState<P> {
    /// Returns the state of a key after its next early change.
    pub(in crate::kv) fn next_early_change(&mut self, key: &Key) -> Option<Item> {
        self.early_changes.queue.iter().find(|early| early.key == *key)?;
        self.early_changes.take(key, &self.store.get(key)?.open())
    }
}
