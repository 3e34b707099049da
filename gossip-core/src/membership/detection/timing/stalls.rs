//! Adjusts failure detection after this process has stalled. Pending timeouts are extended by the duration of the
//! stall, not restarted.

use gossip_collections::SmallVec;

use crate::explain::explain;
use crate::membership::Membership;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::relay::Signal;
use crate::time::Instant;

impl<P: Peer> Membership<P> {
    /// Detects whether this process has stalled, by comparing the current time with `due`, the time at which the timer
    /// should have fired.
    ///
    /// After a stall, acks may still be in the socket buffer, so the probes that are due send one more ping and defer
    /// their decisions for a grace period.
    pub(crate) fn begin_turn(&mut self, cx: &mut Cx<'_, P>, due: Instant) {
        let grace = cx.config.membership.probe_timeout;
        let turns = &mut cx.table.paths.own_delay.turns;
        let was_late = turns.is_late();
        if !turns.record(cx.now, due, grace) {
            if was_late && !turns.is_late() {
                self.shorten_checks(cx);
            }
            return;
        }
        explain!(INFO, late_by = ?cx.now.since(due), "failure detection postponed: `handle_timeout` was called late");
        let until = cx.now + grace;
        self.promises.postpone(until);
        self.checks.forget_unanswered();
        cx.table.signals.raise(Signal::Stalled(due));

        let mut postponed: SmallVec<MemberIndex, 8> = SmallVec::new();
        for check in self.checks.iter_mut() {
            check.discount_stall(cx.now, cx.now.since(due));
            if check.deadline <= until {
                check.deadline = until;
                postponed.push(check.index);
            }
        }
        for index in postponed {
            if self.is_running() && cx.table.live_row(index).is_some() {
                self.queue_ping(cx, index, None);
            }
        }
    }

    /// Limits the timeouts that were fitted to a slow loop, now that it has recovered. Two pauses in a row look like
    /// such a loop, so a probe could otherwise wait for longer than both together.
    fn shorten_checks(&mut self, cx: &Cx<'_, P>) {
        let probed: SmallVec<MemberIndex, 8> = self.checks.iter_mut().map(|check| check.index).collect();
        for index in probed.into_iter().filter(|index| cx.table.live_row(*index).is_some()) {
            let timeout = super::suspicion_timeout(cx, index);
            if self.checks.get(cx.table, index).is_some_and(|check| check.deadline > cx.now + timeout) {
                self.set_check_timer(cx, index, timeout);
            }
        }
    }
}
