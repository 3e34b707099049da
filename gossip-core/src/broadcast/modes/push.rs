//! Push gossip and rumour mongering: sends each message to random members a fixed number of times, or until enough of
//! them report it as a duplicate.

use super::StopCondition;
use crate::broadcast::receipts::to_row;
use crate::broadcast::{Broadcast, Intent};
use crate::config::BroadcastConfig;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Protocol as _};
use crate::wire::List;
use crate::wire::broadcast::ShortId;

/// Returns how many times a member sends each message: the configured number, or `4 * ceil(log10(members + 1))` as in
/// memberlist.
pub(super) fn transmits(config: &BroadcastConfig, members: usize) -> u16 {
    match config.transmits {
        0 => members.checked_ilog10().map_or(4, |log| 4 * (log as u16 + 1)),
        transmits => transmits,
    }
}

impl<P: Peer> Broadcast<P> {
    /// Runs one round of `push` mode. Sends each new message to `fanout` members, or to fewer if the message reaches
    /// its transmission limit.
    pub(super) fn push_blindly(&mut self, cx: &mut Cx<'_, P>) {
        let receivers = self.receivers(cx);
        if receivers.is_empty() {
            return;
        }
        for (already, row) in receivers.into_iter().enumerate() {
            let sent =
                |stop: &StopCondition| matches!(stop, StopCondition::Sends(left) if usize::from(*left) > already);
            let indices = self.gossip.hot.iter().filter(|hot| sent(&hot.stop)).map(|hot| hot.index).collect();
            self.intents.push(cx.stats, to_row(cx, row), Intent::Messages(indices));
        }
        let fanout = cx.config.broadcast.fanout as u16;
        self.gossip.hot.retain_mut(|hot| {
            let StopCondition::Sends(left) = &mut hot.stop else { return false };
            *left = left.saturating_sub(fanout);
            *left > 0
        });
    }

    /// Runs one round of `rumour` mode, which sends all active rumours to `fanout` members.
    pub(super) fn spread_rumours(&mut self, cx: &mut Cx<'_, P>) {
        for row in self.receivers(cx) {
            let indices = self.gossip.hot.iter().map(|hot| hot.index).collect();
            self.intents.push(cx.stats, to_row(cx, row), Intent::Messages(indices));
        }
    }

    /// Handles a receiver's report of duplicates, which suggests that few members still need those messages.
    pub(super) fn handle_feedback(&mut self, had: List<'_, ShortId>) {
        for id in had.iter() {
            let Some(index) = self.log.history.find_short(id) else { continue };
            let Some(StopCondition::Duplicates(left)) = self.gossip.find(index) else { continue };
            *left = left.saturating_sub(1);
            if *left == 0 {
                self.gossip.forget(index);
            }
        }
    }

    /// Chooses this round's receivers. Returns an empty list if messages from an earlier round are still queued.
    fn receivers(&self, cx: &mut Cx<'_, P>) -> gossip_collections::SmallVec<MemberIndex, 16> {
        if self.gossip.hot.is_empty() || self.has_intents() {
            return gossip_collections::SmallVec::new();
        }
        cx.table.pick(cx.rng, cx.config.broadcast.fanout, |_| true)
    }
}
