//! Decides which out-of-order messages enter the reorder buffer.
//!
//! An overflow makes the buffer skip missing messages permanently, whereas a dropped message can be fetched again. The
//! buffer therefore drops messages as it fills up, beginning with those that are needed last.

use core::time::Duration;

use super::{OVERHEAD, ReorderBuffer};
use crate::broadcast::message::StoredMessage;
use crate::broadcast::pull::MAX_PULLED;
use crate::broadcast::{Broadcast, MessageId, timing};
use crate::peer::Peer;
use crate::protocol::Cx;

/// How far a backlog may run ahead of the delivery once the buffer is crowded, in sequence numbers. A lost message can
/// be requested again within this distance.
const BACKLOG_WINDOW: u64 = 4 * MAX_PULLED as u64;

impl ReorderBuffer {
    /// Whether the buffer has space only for the next few messages of a backlog. `limit` is its size.
    fn is_crowded(&self, limit: usize) -> bool {
        self.bytes > limit / 4
    }

    /// Returns the sequence number below which missing messages have been overtaken, given that all before `id` were
    /// requested. That is the last buffered message, or `id` itself if the buffer may have dropped some.
    pub(in crate::broadcast) fn overtaken_before(&self, id: MessageId, limit: usize) -> Option<u64> {
        if self.is_crowded(limit) {
            return Some(id.sequence);
        }
        self.waiting.range(MessageId { sequence: 0, ..id }..id).next_back().map(|(last, _)| last.sequence)
    }
}

impl<P: Peer> Broadcast<P> {
    /// Whether to drop an out-of-order message because the buffer is filling up.
    pub(in crate::broadcast) fn is_too_early(&self, cx: &Cx<'_, P>, held: &StoredMessage, age: Duration) -> bool {
        let StoredMessage::Content(message, _) = held else { return false };
        if !cx.config.broadcast.repair || !self.order.is_crowded(cx.config.broadcast.ordered_bytes) {
            return false;
        }
        let Some(previous) = message.order().and_then(|(previous, _)| previous) else { return false };
        let must_wait = !self.log.knows(previous) || self.is_awaited(previous);
        must_wait && self.order.bytes + message.len() + OVERHEAD > self.fill_limit(cx, message.id, age)
    }

    /// Stops waiting for the messages before `oldest`, which the peers are evicting. While a crowded buffer waits for
    /// them, the messages that it drops would be evicted next.
    pub(in crate::broadcast) fn skip_evicted(&mut self, cx: &mut Cx<'_, P>, oldest: MessageId) {
        if !self.order.is_crowded(cx.config.broadcast.ordered_bytes) {
            return;
        }
        while let Some(first) = self.order.first_up_to(oldest).filter(|first| first.origin() == oldest.origin())
            && self.missing_predecessor(first).is_some_and(|id| self.log.kept_by_origin_at(id).is_none())
        {
            self.skip_dependencies(cx, first);
        }
    }

    /// Returns how far a message may fill the buffer, in bytes.
    fn fill_limit(&self, cx: &Cx<'_, P>, id: MessageId, age: Duration) -> usize {
        let size = cx.config.broadcast.ordered_bytes;
        if self.order.first_up_to(id).is_none() {
            // If no peer has the predecessor of the earliest message, the backlog begins with it after the wait.
            size
        } else if self.log.distance_from_ordered(id) <= BACKLOG_WINDOW {
            size / 8 * 7
        } else if age < timing::settled_after(cx) {
            // A new message is still spreading, and dropping it also delays the members behind this node.
            size / 4 * 3
        } else {
            size / 4
        }
    }
}
