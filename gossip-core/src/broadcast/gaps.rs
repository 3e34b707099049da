//! Reports messages that are missing for good to the application.

use core::time::Duration;

use super::{Broadcast, timing};
use crate::event::Event;
use crate::identity::Identity;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Interval at which missing numbers are checked, while there are any.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) fn report_gap<P>(cx: &mut Cx<'_, P>, origin: Identity, first: u64, last: u64) {
    cx.stats.broadcast_gaps += 1;
    cx.events.push(Event::Gap { origin, first, last });
}

impl<P: Peer> Broadcast<P> {
    /// Whether this node was in the cluster at that time. The loss of an older message is no gap.
    pub(super) fn was_member_at(&self, at: Instant) -> bool {
        self.joined.is_none_or(|joined| at >= joined)
    }

    /// Reports missing numbers that no history can hold any more, and those of origins that have restarted. It needs no
    /// later message of the origin.
    pub(super) fn tend_gaps(&mut self, cx: &mut Cx<'_, P>) {
        if self.joined.is_none() && cx.table.live().len() > 1 {
            self.joined = Some(cx.now);
        }
        if self.log.holes_at.is_some_and(|at| at <= cx.now) {
            self.log.check_holes(cx.now, timing::kept_for(cx));
        }
        for (origin, (first, last, count)) in core::mem::take(&mut self.log.given_up) {
            cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(count);
            report_gap(cx, origin, first, last);
        }
    }
}
