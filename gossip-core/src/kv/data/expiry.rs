//! The end of keys that expire, also while the node sleeps or is off.

use core::time::Duration;

use super::item::Item;
use crate::kv::{KvState, Version};
use crate::peer::Peer;
use crate::protocol::Cx;

impl<P: Peer> KvState<P> {
    /// Removes the entries that have expired.
    pub(in crate::kv) fn expire(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(key) = self.store.expired(cx.now) {
            let before = self.store.open(&key).unwrap_or_default();
            if let Some(head) = before.heads().last() {
                self.tell(cx, &key, Version::from(head), before.is_visible(), false);
            }
            // The writes stay in the context, and there is no value: every member treats that as gone.
            self.put(cx, &key, Item::default());
            if self.dated.remove(&key) {
                // But one member's date deletes nothing of others. If it was wrong, their writes arrive again.
                for dot in before.dots().iter().filter(|dot| dot.writer.id != cx.me.id) {
                    self.context.forget(cx.hashes, dot);
                }
            }
        }
        if !self.store.has_expiring() {
            self.dated = Default::default();
        }
    }

    /// Counts time that the node's clock has missed.
    pub(crate) fn count_sleep(&mut self, cx: &mut Cx<'_, P>, time: Duration) {
        for key in self.store.expiring_keys() {
            let Some(mut item) = self.store.open(&key) else { continue };
            item.expires = item.expires.map(|at| cx.now + at.since(cx.now).saturating_sub(time));
            self.put(cx, &key, item);
        }
        self.expire(cx);
    }

    /// Counts the time for which the node was off. Only the date tells it, and that may be wrong.
    pub(in crate::kv) fn count_absence(&mut self, cx: &mut Cx<'_, P>, time: Duration) {
        if !time.is_zero() {
            self.dated.extend(self.store.expiring_keys());
            self.count_sleep(cx, time);
        }
    }
}
