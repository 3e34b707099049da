//! Decides how long tombstones stay while there is room. See [`super::retention`] for hidden keys.
//!
//! A tombstone spares a member that has missed the deletion a comparison of keys. It is not needed to keep a deleted
//! value away.

use core::time::Duration;

use gossip_crdt::Dot;

use super::retention::MIN_RETENTION;
use crate::config::Safeguard;
use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::{age, is_hidden};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// The least time between two checks of the same tombstone.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

impl<P: Peer> KvState<P> {
    /// Returns the earliest time at which an item may be forgotten. None unless it is remains.
    pub(in crate::kv) fn first_check(cx: &Cx<'_, P>, item: &Item) -> Option<Instant> {
        if item.is_deletion() {
            return Some(cx.now + cx.config.kv.tombstone_ttl.saturating_sub(age(item, cx.now).unwrap_or_default()));
        }
        is_hidden(item, cx.now).then(|| cx.now + MIN_RETENTION)
    }

    /// Forgets the tombstones whose time is over.
    pub(in crate::kv) fn forget_old_remains(&mut self, cx: &Cx<'_, P>) {
        if self.store.remains().due(cx.now).is_some() {
            self.update_stability(cx);
        }
        while let Some(remnant) = self.store.remains().due(cx.now) {
            match self.overdue(cx, &remnant.open()) {
                // The checks get rare while a member stays down.
                Some(time) => self.store.postpone_check(cx.now + CHECK_INTERVAL.max(time / 8)),
                None => self.forget_remains(cx, &remnant.key.clone()),
            }
        }
    }

    /// Returns for how long a tombstone has waited for other members. None if it may go.
    fn overdue(&self, cx: &Cx<'_, P>, item: &Item) -> Option<Duration> {
        let ttl = cx.config.kv.tombstone_ttl;
        let age = age(item, cx.now)?;
        // A write behind a lost one never becomes stable, and neither does a retired one.
        let overdue = age.saturating_sub(ttl);
        let has_heard_all = self.stability.has_heard_all_since(cx.now.saturating_sub(overdue));
        let is_stable = |head: &Dot<Identity>| {
            let is_behind_gap = self.context.through(head.writer) < head.counter;
            self.stability.is_stable(head) || self.context.is_retired(head) || is_behind_gap && has_heard_all
        };
        let waits = cx.config.has_safeguard(Safeguard::Stability) && !item.heads().iter().all(is_stable);
        waits.then_some(overdue)
    }

    pub(super) fn forget_remains(&mut self, cx: &Cx<'_, P>, key: &Key) {
        if self.store.is_hidden(key) {
            self.drop_and_doubt(cx, key);
        } else {
            // The tombstone may be the only proof that these writes are gone.
            let tombstone = self.store.open(key).unwrap_or_default();
            tombstone.past().for_each(|deleted| self.doubts.remove(&deleted));
            self.store_item(cx, key, Item::default());
        }
    }
}
