//! Buffers incremental changes to large keys that arrive before the state that they apply to (their *base*).
//!
//! A frequently written key changes while it is being downloaded. If those changes were discarded, every download would
//! be out of date by the time it finished, and this node's copy would never catch up.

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

/// Maximum size of the buffer in bytes, unless the memory budget lowers it.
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

/// The buffered changes, in order of arrival.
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

    /// Removes from the buffer a change that can be applied to `known`, the key's current state, and returns the state
    /// after that change. Also discards changes that `known` already includes.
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
    /// Returns the state of a key after applying its next buffered change, if there is one.
    pub(in crate::kv) fn next_early_change(&mut self, key: &Key) -> Option<Item> {
        self.early_changes.queue.iter().find(|early| early.key == *key)?;
        self.early_changes.take(key, &self.store.get(key)?.open())
    }
}
