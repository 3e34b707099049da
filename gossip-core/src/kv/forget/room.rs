//! Keeps the store within `kv.max_entries` and its share of a memory budget.
//!
//! Only keys with content count against those limits. Remains use the rest, and the oldest go when it gets short.

use alloc::vec::Vec;

use gossip_crdt::Dot;

use super::doubts::Doubts;
use crate::budget::{Budget, KEY_SLOT_BYTES};
use crate::identity::Identity;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::is_hidden;
use crate::kv::data::size::Size;
use crate::kv::data::store::Store;
use crate::kv::{KvError, KvState, Scope};
use crate::peer::Peer;
use crate::protocol::Cx;

/// Number of runs in the causal context for each writer that a budget allows, on average.
const RUNS_PER_WRITER: usize = 4;
/// Number of reserved keys that a member may own.
const RESERVED_KEYS_PER_MEMBER: usize = 3;
/// Maximum number of remains that one search for room passes over.
const MAX_PASSED_OVER: usize = 512;

/// The writers of changes, with the sixteenths of the share that each may fill. A member accepts more than it writes, so
/// its writes fit at all members with the same budget.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::kv) enum Claim {
    Local = 14,
    Remote = 15,
}

fn max_reserved_keys<P>(cx: &Cx<'_, P>) -> usize {
    cx.config.membership.max_members.saturating_mul(RESERVED_KEYS_PER_MEMBER)
}

impl<P: Peer> KvState<P> {
    /// Applies the node's budget. The store must be empty.
    pub(crate) fn keep_to(&mut self, cx: &Cx<'_, P>) {
        self.intents.keep_to(cx.budget);
        if cfg!(feature = "fast") {
            // The index has a sketch, whose size follows the number of keys.
            self.store = Store::new(cx.hashes, cx.config.kv.max_entries);
        }
        self.store.count_bytes();
        self.retention.limit_to(cx.budget.keys);
        self.context.max_runs = Some(cx.budget.writers * RUNS_PER_WRITER);
        self.doubts = Doubts::new(cx.budget.writers * RUNS_PER_WRITER);
    }

    /// Whether a new key of another member fits, whose value has this length.
    pub(crate) fn has_room_for_remote(&self, budget: &Budget, len: usize) -> bool {
        self.store.size().bytes + len + KEY_SLOT_BYTES <= budget.keys / 16 * Claim::Remote as usize
    }

    /// Fails unless there is room for this state of a key. Call [`Self::trim_remains`] after storing it.
    pub(in crate::kv) fn claim_room(
        &mut self,
        cx: &Cx<'_, P>,
        claim: Claim,
        key: &Key,
        item: &Item,
    ) -> Result<(), KvError> {
        let growth = self.store.growth(key, item);
        let is_remains = item.is_deletion() || is_hidden(item, cx.now);
        // The record of a deleted counter may be a little larger than the counter.
        let may_grow = claim == Claim::Local || self.store.size().bytes + growth.bytes <= cx.budget.keys;
        let is_deletion = growth.keys == 0 && (is_remains || !item.is_visible() && may_grow);
        let needs_no_room = is_deletion || is_remains && claim == Claim::Remote;
        if needs_no_room || key.is_reserved() && self.has_reserved_room(cx, key, growth) {
            return Ok(());
        }
        self.claim_growth(cx, claim, growth, usize::from(!self.store.contains(key)))
    }

    /// Fails unless the keys with content may grow so much. `unknown_keys` of the new ones have no remains.
    pub(in crate::kv) fn claim_growth(
        &mut self,
        cx: &Cx<'_, P>,
        claim: Claim,
        growth: Size,
        unknown_keys: usize,
    ) -> Result<(), KvError> {
        // Other members have filled the store of a node that refuses keys. It must still be able to write.
        let sixteenths = if claim == Claim::Local && self.has_refused_keys() { 16 } else { claim as usize };
        // A renewal or a removal may add a little, so it gets half a sixteenth more than a new key.
        let margin = if growth.keys == 0 && sixteenths < 16 { cx.budget.keys / 32 } else { 0 };
        let mut max_entries = cx.config.kv.max_entries;
        let mut used = self.store.size();
        if claim == Claim::Remote {
            // The writer may have got the reserved keys only after this write.
            max_entries = max_entries.saturating_add(self.store.reserved().keys.min(max_reserved_keys(cx)));
            used.bytes -= self.store.reserved().bytes.min(cx.budget.keys / 16);
        }
        if growth.keys > 0 && used.keys + growth.keys > max_entries {
            return Err(KvError::Full { max: max_entries });
        }
        if growth.bytes > 0 && used.bytes + growth.bytes > cx.budget.keys / 16 * sixteenths + margin {
            return Err(KvError::OverBudget { max: cx.budget.keys });
        }

        // Only deletions that are still to be sent can take the room now.
        self.trim_remains(cx, unknown_keys);
        if unknown_keys > 0 && self.store.len() + unknown_keys > max_entries {
            return Err(KvError::Full { max: max_entries });
        }
        if growth.bytes > 0 && used.bytes + self.store.remains().bytes() > cx.budget.keys {
            return Err(KvError::OverBudget { max: cx.budget.keys });
        }
        Ok(())
    }

    /// Reserved keys may take a sixteenth of the share, however full the store is. The only shared one always fits.
    fn has_reserved_room(&self, cx: &Cx<'_, P>, key: &Key, growth: Size) -> bool {
        let used = self.store.reserved();
        let shared_bytes = if key.scope() == Scope::Shared { cx.budget.value } else { 0 };
        let max_bytes = (cx.budget.keys / 16).saturating_add(shared_bytes);
        (used.keys + growth.keys <= max_reserved_keys(cx) || shared_bytes > 0) && used.bytes + growth.bytes <= max_bytes
    }

    /// Forgets the oldest remains until the store fits its limits, with so many further keys.
    pub(in crate::kv) fn trim_remains(&mut self, cx: &Cx<'_, P>, further_keys: usize) {
        while self.store.len() + further_keys > cx.config.kv.max_entries || self.store.memory() > cx.budget.keys {
            if !self.forget_oldest(cx, 1, &|_| true) {
                return;
            }
        }
    }

    /// Forgets up to `count` of the oldest remains whose heads `selects` accepts. Returns false if there are none. A
    /// deletion stays until it is sent, and while the application waits for its acks.
    pub(in crate::kv) fn forget_oldest(
        &mut self,
        cx: &Cx<'_, P>,
        count: usize,
        selects: &dyn Fn(&Dot<Identity>) -> bool,
    ) -> bool {
        let may_go = |head: &Dot<Identity>| selects(head) && !self.is_unsent(cx, head) && !self.awaiting.has(head);
        let oldest = self.store.remains().oldest_first().take(count + MAX_PASSED_OVER);
        let selected = oldest.filter(|remnant| remnant.open().heads().iter().all(may_go)).take(count);
        let mut keys: Vec<Key> = Vec::new();
        for remnant in selected {
            keys.push(remnant.key.clone());
        }
        keys.iter().for_each(|key| self.forget_remains(cx, key));
        !keys.is_empty()
    }
}
