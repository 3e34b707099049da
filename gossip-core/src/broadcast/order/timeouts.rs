//! Decides when a buffered message stops waiting for its dependencies.

use crate::broadcast::{Broadcast, MessageId, timing};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Maximum length of a chain of origins that wait for each other. A longer one is treated as a cycle.
const MAX_CHAIN: usize = 64;

impl<P: Peer> Broadcast<P> {
    /// Handles buffered messages whose wait has timed out.
    pub(in crate::broadcast) fn handle_order_timeouts(&mut self, cx: &mut Cx<'_, P>) {
        while let Some((_, id)) = self.order.due.first().copied().filter(|(due, _)| *due <= cx.now) {
            if self.end_round(cx, id) {
                continue;
            }
            // Only an origin's first buffered message gives up. A later one would also skip everything in between.
            if self.order.first_up_to(id) != Some(id) || self.waits_for_other_origin(id) {
                self.order.reschedule(id, cx.now + cx.config.broadcast.ordered_wait);
            } else if let Some(due) = self.gives_up_at(cx, id).filter(|due| cx.now < *due) {
                self.order.reschedule(id, due);
            } else {
                self.skip_dependencies(cx, id);
                // The message after the next hole has been waiting too, so its wait does not start again.
                if let Some(next) = self.order.next_after(id) {
                    self.order.reschedule(next, cx.now);
                }
            }
        }
    }

    /// Whether a message waits for a buffered message of another origin, which has a timeout of its own. Forged
    /// dependencies can form a cycle, which only giving up resolves.
    fn waits_for_other_origin(&self, id: MessageId) -> bool {
        let chain = core::iter::successors(Some(id), |id| self.blocked_by(*id));
        (2..MAX_CHAIN).contains(&chain.take(MAX_CHAIN).count())
    }

    /// If a message has a buffered dependency, returns the first buffered message of that dependency's origin.
    fn blocked_by(&self, id: MessageId) -> Option<MessageId> {
        let dependency = self.order.waiting.get(&id)?.missing.iter().find_map(|short| self.order.ids.get(short))?;
        self.order.first_up_to(*dependency)
    }

    /// Records that a peer has had a chance to supply the missing messages: its fingerprint matches, its whole digest
    /// has been read, or it has started a round of a pull mode.
    pub(in crate::broadcast) fn record_comparison(&mut self, cx: &Cx<'_, P>) {
        self.order.comparisons.record(cx.now, timing::settled_after(cx));
    }

    /// Returns the predecessor of a buffered message, if it has not arrived.
    pub(super) fn missing_predecessor(&self, id: MessageId) -> Option<MessageId> {
        let (previous, _) = self.order.waiting.get(&id)?.message.order()?;
        previous.filter(|previous| !self.log.knows(*previous))
    }

    /// Returns when a buffered message stops waiting. The wait starts again while a backlog is arriving, or while the
    /// origin retains the predecessor and is still trying to deliver it.
    pub(super) fn gives_up_at(&self, cx: &Cx<'_, P>, id: MessageId) -> Option<Instant> {
        let waiting = self.order.waiting.get(&id)?;
        let kept_at = self.missing_predecessor(id).and_then(|previous| self.log.kept_by_origin_at(previous));
        // The catch-up fetches one origin after the other, so it may have yet to reach this one.
        let catch_up_at = self.walk.backlog_at.filter(|_| self.peers_may_help(cx, id));
        let repaired_at = kept_at.max(catch_up_at).max(self.log.last_arrival_before(id));
        let progress_at = repaired_at.map_or(waiting.progress_at, |at| at.max(waiting.progress_at));
        Some(self.wait_ends_at(cx, id, progress_at))
    }

    /// Returns the earliest end of a message's wait that began at `since`. It lasts for `broadcast.ordered_wait`, and
    /// until the peers have had enough chances to supply the missing messages.
    fn wait_ends_at(&self, cx: &Cx<'_, P>, id: MessageId, since: Instant) -> Instant {
        let ends_at = since + cx.config.broadcast.ordered_wait;
        if self.peers_may_help(cx, id) && !self.order.comparisons.are_conclusive_after(since) {
            ends_at.max(cx.now + timing::settled_after(cx))
        } else {
            ends_at
        }
    }

    /// Whether the peers may still have a message's dependencies, which are older and leave the history before it.
    fn peers_may_help(&self, cx: &Cx<'_, P>, id: MessageId) -> bool {
        let published_at = self.log.history.find(id).and_then(|index| self.log.history.published_at(index));
        cx.config.broadcast.repair && published_at.is_some_and(|at| at.age(cx.now) < timing::retention_time(cx))
    }
}
