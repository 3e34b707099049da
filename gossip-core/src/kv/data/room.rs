//! Keeps the store within its share of a memory budget.

use super::store::Store;
use crate::budget::{Budget, KEY_SLOT_BYTES};
use crate::kv::KvState;
use crate::peer::Peer;
use crate::protocol::Cx;

/// Number of runs in the causal context for each writer that a budget allows, on average.
const RUNS_PER_WRITER: usize = 4;

/// The kinds of changes, with the eighths of the store that each may fill. So a node can still write when the cluster has
/// more keys than it can hold, and still delete when it cannot write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::kv) enum Claim {
    Remote = 6,
    LocalWrite = 7,
    LocalDeletion = 8,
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
        self.context.max_runs = Some(cx.budget.writers * RUNS_PER_WRITER);
    }

    /// Whether a new key of another member fits, whose value has this length.
    pub(crate) fn has_room_for_remote(&self, budget: &Budget, len: usize) -> bool {
        self.has_room(budget, Claim::Remote, len + KEY_SLOT_BYTES)
    }

    /// Whether the store may grow by `bytes`.
    fn has_room(&self, budget: &Budget, claim: Claim, bytes: usize) -> bool {
        bytes == 0 || self.store.bytes() + bytes <= budget.keys / 8 * claim as usize
    }

    /// As [`Self::has_room`], but first forgets the oldest tombstones, as many as needed.
    ///
    /// No write after a refused one becomes stable. So the deletions of others do not wait for that. Their writers
    /// spread them, and the context keeps the deleted values from coming back.
    pub(in crate::kv) fn make_room(&mut self, cx: &Cx<'_, P>, claim: Claim, bytes: usize) -> bool {
        while !self.has_room(cx.budget, claim, bytes) {
            self.record_fingerprint();
            self.update_stability(cx);
            if !self.store.forget_oldest(cx.now, &|head| head.writer.id != cx.me.id || self.stability.is_stable(head)) {
                return false;
            }
        }
        true
    }
}
