//! The end of keys that expire, also while the node sleeps or is off.

use core::time::Duration;

use super::item::Item;
use super::join::Visibility;
use super::key::Key;
use crate::kv::{KvState, Version};
use crate::peer::Peer;
use crate::protocol::Cx;

impl<P: Peer> KvState<P> {
    /// Removes the entries that have expired.
    pub(in crate::kv) fn expire(&mut self, cx: &mut Cx<'_, P>) {
        (self.expire)(self, cx);
    }

    pub(in crate::kv) fn expire_by_clock(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(key) = self.store.expired(cx.now) {
            self.expire_key(cx, &key);
        }
    }

    fn expire_key(&mut self, cx: &mut Cx<'_, P>, key: &Key) {
        let before = self.store.open(key).unwrap_or_default();
        if let Some(head) = before.heads().last() {
            let visibility = Visibility { before: before.is_visible(), after: false };
            self.emit_key_event(cx, key, Version::from(head), visibility);
        }
        // The writes stay in the context, and there is no value: every member treats that as gone.
        self.store_item(cx, key, Item::default());
    }

    /// One member's date deletes nothing at the others. So it forgets those writes, and gets them again if it was wrong.
    fn expire_by_date(&mut self, cx: &mut Cx<'_, P>) {
        let writer = self.writer_identity(*cx.me);
        while let Some(key) = self.store.expired(cx.now) {
            let before = self.store.open(&key).unwrap_or_default();
            self.expire_key(cx, &key);
            if !self.wall_clock_expiries.keys.remove(&key) {
                continue;
            }
            for dot in before.dots().iter().filter(|dot| dot.writer != writer) {
                self.context.forget(cx.hashes, dot);
                if dot.writer.id == cx.me.id {
                    self.wall_clock_expiries.own_writes.push(*dot);
                }
            }
        }

        // All members may have forgotten those writes. Their writer closes the gaps.
        if cx.now >= self.wall_clock_expiries.certain_at {
            for dot in &core::mem::take(&mut self.wall_clock_expiries).own_writes {
                self.mark_seen(cx, dot);
            }
        }
    }

    /// Counts time that the node's clock has missed.
    pub(crate) fn count_sleep(&mut self, cx: &mut Cx<'_, P>, time: Duration) {
        for key in self.store.expiring_keys() {
            let Some(mut item) = self.store.open(&key) else { continue };
            item.expires = item.expires.map(|at| cx.now + at.since(cx.now).saturating_sub(time));
            self.store_item(cx, &key, item);
        }
        self.expire(cx);
    }

    /// Counts the time for which the node was off. Only the date tells it, and that may be wrong.
    pub(in crate::kv) fn count_absence(&mut self, cx: &mut Cx<'_, P>, time: Duration) {
        if !time.is_zero() {
            self.wall_clock_expiries.keys.extend(self.store.expiring_keys());
            self.wall_clock_expiries.certain_at = self.store.last_expiry().unwrap_or(cx.now);
            self.expire = Self::expire_by_date;
            self.count_sleep(cx, time);
        }
    }
}
