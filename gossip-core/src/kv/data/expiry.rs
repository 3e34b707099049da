//! The end of keys that expire, also while the node sleeps or is off.

use core::time::Duration;

use super::item::Item;
use super::join::Visibility;
use crate::kv::{KvState, Version};
use crate::peer::Peer;
use crate::protocol::Cx;

impl<P: Peer> KvState<P> {
    /// Removes the entries that have expired.
    pub(in crate::kv) fn expire(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(key) = self.store.expired(cx.now) {
            let before = self.store.open(&key).unwrap_or_default();
            if let Some(head) = before.heads().last() {
                let visibility = Visibility { before: before.is_visible(), after: false };
                self.emit_key_event(cx, &key, Version::from(head), visibility);
            }
            // The writes stay in the context, and there is no value: every member treats that as gone.
            self.store_item(cx, &key, Item::default());
            if self.wall_clock_expiries.keys.remove(&key) {
                // But one member's date deletes nothing at the others. If it was wrong, the writes arrive again.
                let writer = self.writer_identity(*cx.me);
                for dot in before.dots().iter().filter(|dot| dot.writer != writer) {
                    self.context.forget(cx.hashes, dot);
                    if dot.writer.id == cx.me.id {
                        self.wall_clock_expiries.own_writes.push(*dot);
                    }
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
            self.count_sleep(cx, time);
        }
    }
}
