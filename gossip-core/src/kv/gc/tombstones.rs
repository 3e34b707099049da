//! Decides how long tombstones are retained while the store has free capacity. See [`super::retention`] for expired
//! entries.
//!
//! Tombstones are an optimisation: they let a member that missed a deletion learn of it without a key-by-key
//! comparison. The causal context alone is enough to prevent a deleted value from being resurrected.

use core::time::Duration;

use gossip_crdt::Dot;

use super::retention::MIN_RETENTION;
use crate::config::Safeguard;
use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::{age, is_expired_entry};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Minimum interval between garbage collection checks of the same tombstone.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl<P: Peer> KvState<P> {
    /// Returns the earliest time at which a tombstone or an expired entry may be garbage-collected, or `None` for
    /// any other item.
    pub(in crate::kv) fn first_gc_check(cx: &Cx<'_, P>, item: &Item) -> Option<Instant> {
        if item.is_deletion() {
            return Some(cx.now + cx.config.kv.tombstone_ttl.saturating_sub(age(item, cx.now).unwrap_or_default()));
        }
        is_expired_entry(item, cx.now).then(|| cx.now + MIN_RETENTION)
    }

    /// Removes the tombstones that are older than `kv.tombstone_ttl` and that no member still needs.
    pub(in crate::kv) fn collect_tombstones(&mut self, cx: &Cx<'_, P>) {
        if self.store.dead_entries().due(cx.now).is_some() {
            self.update_stability(cx);
        }
        while let Some(dead_entry) = self.store.dead_entries().due(cx.now) {
            match self.overdue(cx, &dead_entry.open()) {
                // Back off, so that the checks become less frequent while a member stays down.
                Some(time) => self.store.postpone_check(cx.now + CHECK_INTERVAL.max(time / 8)),
                None => self.remove_dead_entry(cx, &dead_entry.key.clone()),
            }
        }
    }

    /// Returns the time by which a tombstone has outlived `kv.tombstone_ttl` while waiting for other members to see it,
    /// or `None` if it can be removed.
    fn overdue(&self, cx: &Cx<'_, P>, item: &Item) -> Option<Duration> {
        let ttl = cx.config.kv.tombstone_ttl;
        let age = age(item, cx.now)?;
        // A tombstone is normally removable once `stability` shows that every member has seen the deletion. That never
        // happens if an earlier write of the same writer was lost, or if the writer is retired, so check those cases
        // separately.
        let overdue = age.saturating_sub(ttl);
        let have_all_synced = self.stability.have_all_synced_since(cx.now.saturating_sub(overdue));
        let is_stable = |head: &Dot<Identity>| {
            let is_behind_gap = self.context.through(head.writer) < head.counter;
            self.stability.is_stable(head) || self.context.is_retired(head) || is_behind_gap && have_all_synced
        };
        let waits = cx.config.has_safeguard(Safeguard::Stability) && !item.heads().iter().all(is_stable);
        waits.then_some(overdue)
    }

    pub(super) fn remove_dead_entry(&mut self, cx: &Cx<'_, P>, key: &Key) {
        if self.store.is_expired_entry(key) {
            self.drop_and_doubt(cx, key);
        } else {
            // The tombstone may be the only proof that the deleted writes were superseded, so remove them from `doubts`
            // before discarding it.
            let tombstone = self.store.open(key).unwrap_or_default();
            tombstone.past().for_each(|deleted| self.doubts.remove(&deleted));
            self.store_item(cx, key, Item::default());
        }
    }
}
