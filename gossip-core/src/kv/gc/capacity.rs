//! Keeps the key-value store within `kv.max_entries` and its share of the memory budget.
//!
//! Only keys with content count against these limits. Tombstones and expired entries (*dead entries*) use the remaining
//! space, and the oldest are evicted when it runs out.

use alloc::vec::Vec;

use gossip_crdt::Dot;

use super::doubts::Doubts;
use crate::budget::{Budget, KEY_SLOT_BYTES};
use crate::identity::Identity;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::is_expired_entry;
use crate::kv::data::size::Size;
use crate::kv::data::store::Store;
use crate::kv::{KvError, KvState, Scope};
use crate::peer::Peer;
use crate::protocol::Cx;

/// The average number of counter ranges per writer that a memory budget allows in the causal context.
const RUNS_PER_WRITER: usize = 4;
/// The number of reserved keys (keys that tasks, the committee or access control depend on) that each member may own.
const RESERVED_KEYS_PER_MEMBER: usize = 3;
/// Maximum number of dead entries that one eviction scan may skip.
const MAX_SKIPPED: usize = 512;

/// The origin of a write, which determines how much of the store's memory budget it may fill.
///
/// The discriminant is the limit for such a write, in sixteenths of the budget. Remote writes have the higher limit, so
/// that a write accepted locally also fits on all members with the same budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::kv) enum WriteOrigin {
    Local = 14,
    Remote = 15,
}

fn max_reserved_keys<P>(cx: &Cx<'_, P>) -> usize {
    cx.config.membership.max_members.saturating_mul(RESERVED_KEYS_PER_MEMBER)
}

impl<P: Peer> KvState<P> {
    /// Applies the node's memory budget. The store must be empty.
    pub(crate) fn keep_to(&mut self, cx: &Cx<'_, P>) {
        self.intents.keep_to(cx.budget);
        if cfg!(feature = "fast") {
            // Recreate the store, because the size of its reconciliation sketch depends on the maximum number of keys.
            self.store = Store::new(cx.hashes, cx.config.kv.max_entries);
        }
        self.store.count_bytes();
        self.retention.limit_to(cx.budget.keys);
        self.context.max_runs = Some(cx.budget.writers * RUNS_PER_WRITER);
        self.doubts = Doubts::new(cx.budget.writers * RUNS_PER_WRITER);
    }

    /// Whether the memory budget allows a new key from another member with a value of `len` bytes.
    pub(crate) fn has_capacity_for_remote(&self, budget: &Budget, len: usize) -> bool {
        self.store.size().bytes + len + KEY_SLOT_BYTES <= budget.keys / 16 * WriteOrigin::Remote as usize
    }

    /// Fails if storing `item` under `key` would exceed the store's capacity. Call [`Self::trim_dead_entries`] after
    /// storing it.
    pub(in crate::kv) fn ensure_capacity(
        &mut self,
        cx: &Cx<'_, P>,
        origin: WriteOrigin,
        key: &Key,
        item: &Item,
    ) -> Result<(), KvError> {
        let growth = self.store.growth(key, item);
        let is_dead = item.is_deletion() || is_expired_entry(item, cx.now);
        // A deletion may need extra space, because the record of a deleted counter can be slightly larger than the
        // counter itself.
        let may_grow = origin == WriteOrigin::Local || self.store.size().bytes + growth.bytes <= cx.budget.keys;
        let is_deletion = growth.keys == 0 && (is_dead || !item.is_visible() && may_grow);
        let needs_no_space = is_deletion || is_dead && origin == WriteOrigin::Remote;
        if needs_no_space || key.is_reserved() && self.has_reserved_capacity(cx, key, growth) {
            return Ok(());
        }
        self.ensure_capacity_for_growth(cx, origin, growth, usize::from(!self.store.contains(key)))
    }

    /// Fails if the store has no capacity for `growth`. `unknown_keys` is the number of new keys that do not replace a
    /// tombstone or an expired entry.
    pub(in crate::kv) fn ensure_capacity_for_growth(
        &mut self,
        cx: &Cx<'_, P>,
        origin: WriteOrigin,
        growth: Size,
        unknown_keys: usize,
    ) -> Result<(), KvError> {
        // If this node is rejecting other members' keys, their writes have already filled its store. Let local writes
        // use the whole budget so that the node can still write.
        let sixteenths = if origin == WriteOrigin::Local && self.has_refused_keys() { 16 } else { origin as usize };
        // Renewing a key or removing an element may add a few bytes, so existing keys may use an extra 1/32 of the
        // budget.
        let margin = if growth.keys == 0 && sixteenths < 16 { cx.budget.keys / 32 } else { 0 };
        let mut max_entries = cx.config.kv.max_entries;
        let mut used = self.store.size();
        if origin == WriteOrigin::Remote {
            // Do not count reserved (system) keys against the limits for a remote write. The member that made the write
            // may not have had those keys yet, so it could not leave space for them.
            max_entries = max_entries.saturating_add(self.store.reserved().keys.min(max_reserved_keys(cx)));
            used.bytes -= self.store.reserved().bytes.min(cx.budget.keys / 16);
        }
        if growth.keys > 0 && used.keys + growth.keys > max_entries {
            return Err(KvError::Full { max: max_entries });
        }
        if growth.bytes > 0 && used.bytes + growth.bytes > cx.budget.keys / 16 * sixteenths + margin {
            return Err(KvError::OverBudget { max: cx.budget.keys });
        }

        // Evict tombstones and expired entries to free space. The store may still be full afterwards, because a
        // tombstone cannot be evicted until its deletion has been replicated.
        self.trim_dead_entries(cx, unknown_keys);
        if unknown_keys > 0 && self.store.len() + unknown_keys > max_entries {
            return Err(KvError::Full { max: max_entries });
        }
        if growth.bytes > 0 && used.bytes + self.store.dead_entries().bytes() > cx.budget.keys {
            return Err(KvError::OverBudget { max: cx.budget.keys });
        }
        Ok(())
    }

    /// Whether a reserved key (one that tasks, the committee or access control depend on) fits in the space set aside
    /// for such keys.
    ///
    /// That space is 1/16 of the budget and is available even if the store is full. The committee's key, which is the
    /// only shared reserved key, is exempt from the key count limit, and gets extra space for its value.
    fn has_reserved_capacity(&self, cx: &Cx<'_, P>, key: &Key, growth: Size) -> bool {
        let used = self.store.reserved();
        let shared_bytes = if key.scope() == Scope::Shared { cx.budget.value } else { 0 };
        let max_bytes = (cx.budget.keys / 16).saturating_add(shared_bytes);
        (used.keys + growth.keys <= max_reserved_keys(cx) || shared_bytes > 0) && used.bytes + growth.bytes <= max_bytes
    }

    /// Evicts the oldest tombstones and expired entries until the store is within its limits and has capacity for
    /// `extra_keys` more keys.
    pub(in crate::kv) fn trim_dead_entries(&mut self, cx: &Cx<'_, P>, extra_keys: usize) {
        while self.store.len() + extra_keys > cx.config.kv.max_entries || self.store.memory() > cx.budget.keys {
            if !self.evict_oldest(cx, 1, &|_| true) {
                return;
            }
        }
    }

    /// Evicts up to `count` of the oldest tombstones and expired entries whose latest writes all satisfy `selects`.
    /// Returns whether any were evicted.
    ///
    /// A tombstone is retained until the deletion has been sent, and while the application is waiting for
    /// acknowledgements of the deletion.
    pub(in crate::kv) fn evict_oldest(
        &mut self,
        cx: &Cx<'_, P>,
        count: usize,
        selects: &dyn Fn(&Dot<Identity>) -> bool,
    ) -> bool {
        let may_go = |head: &Dot<Identity>| selects(head) && !self.is_unsent(cx, head) && !self.pending_acks.has(head);
        let oldest = self.store.dead_entries().oldest_first().take(count + MAX_SKIPPED);
        let selected = oldest.filter(|dead_entry| dead_entry.open().heads().iter().all(may_go)).take(count);
        let mut keys: Vec<Key> = Vec::new();
        for dead_entry in selected {
            keys.push(dead_entry.key.clone());
        }
        keys.iter().for_each(|key| self.remove_dead_entry(cx, key));
        !keys.is_empty()
    }
}
