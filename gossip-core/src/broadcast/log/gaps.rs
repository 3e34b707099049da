//! Reports messages that are missing for good to the application.

use core::time::Duration;

use super::Keeping;
use crate::broadcast::{Broadcast, Intent};
use crate::event::Event;
use crate::identity::Identity;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::Instant;

/// Interval at which missing numbers are checked, while there are any.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time for which other members may still offer a message that its origin has dropped.
pub(crate) const DROPPED_PATIENCE: Duration = Duration::from_secs(10);
/// Maximum number of origins that are asked for their digests in one check.
const MAX_ASKED: usize = 4;

pub(crate) fn report_gap<P>(cx: &mut Cx<'_, P>, origin: Identity, first: u64, last: u64) {
    cx.stats.broadcast_gaps += 1;
    cx.events.push(Event::Gap { origin, first, last });
}

impl<P: Peer> Broadcast<P> {
    /// Whether this node was in the cluster at that time. The loss of an older message is no gap.
    pub(in crate::broadcast) fn was_member_at(&self, at: Instant) -> bool {
        self.joined.is_none_or(|joined| at >= joined)
    }

    /// Reports missing numbers that no history can hold any more. It needs no later message of the origin.
    pub(in crate::broadcast) fn tend_gaps(&mut self, cx: &mut Cx<'_, P>) {
        if self.joined.is_none() && cx.table.live().len() > 1 {
            self.joined = Some(cx.now);
        }
        if self.log.holes_at.is_some_and(|at| at <= cx.now) {
            let mut origins = self.log.check_holes(cx.now, &Keeping::new(cx));
            if origins.len() > MAX_ASKED {
                cx.rng.shuffle(&mut origins);
            }
            let rows = origins.iter().filter_map(|of| cx.table.find(of.id).filter(|row| cx.table.is_member(*row, *of)));
            let live = rows.filter(|row| cx.config.broadcast.repair && cx.table.row(*row).status.is_live());
            for row in live.take(MAX_ASKED) {
                self.intents.push(cx.stats, Target::member(cx.table, row), Intent::Digest { wants_answer: true });
            }
        }
        self.check_former_generations(cx);
        for (origin, (first, last, count)) in core::mem::take(&mut self.log.given_up) {
            cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(count);
            report_gap(cx, origin, first, last);
        }
    }
}
