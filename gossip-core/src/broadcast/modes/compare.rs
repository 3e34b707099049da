//! Pull and push-pull gossip: in each round, a node compares its messages with a random member and fetches the missing
//! ones.

use gossip_collections::SmallVec;

use crate::broadcast::log::Retention;
use crate::broadcast::message::HistoryIndex;
use crate::broadcast::pull::MAX_PULLED;
use crate::broadcast::topics::interests::Interests;
use crate::broadcast::{Broadcast, Intent, timing};
use crate::config::BroadcastMode;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::List;
use crate::wire::broadcast::ShortId;

impl<P: Peer> Broadcast<P> {
    /// Responds to a mismatched fingerprint with a digest, so that the member can pull what it is missing. In
    /// `push_pull` mode, also requests the member's digest.
    pub(super) fn answer_call(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, fingerprint: u32) {
        // These modes have no walks. The members exchange digests in every round instead.
        self.record_comparison(cx);
        if fingerprint != self.log.fingerprint(cx.now, &Retention::new(cx)) {
            let wants_answer = cx.config.broadcast.mode == BroadcastMode::PushPull;
            self.intents.push(cx.stats, Target::answer(from), Intent::Digest { wants_answer });
        }
    }

    /// Sends a member the recent messages that are not in its list. If the member started the exchange and listed
    /// messages that are missing here, this node also sends its own list.
    pub(super) fn push_unlisted(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        interests: &Interests,
        ids: List<'_, ShortId>,
    ) {
        let known: SmallVec<ShortId, 16> = ids.iter().take(MAX_PULLED).collect();
        // Compare only the newest messages, because the member may have older ones that it did not list.
        let recent = self.flights.recent(cx.now, timing::recent(cx) / 2).take(MAX_PULLED);
        let lacking = recent.filter(|(_, flight)| !known.contains(&flight.short)).map(|(index, _)| index);
        let indices: SmallVec<HistoryIndex, 4> = lacking.collect();
        self.send_filtered(cx, Target::answer(from), indices, interests);
        let called = from.row.is_some() && self.gossip.called == from.row;
        if !called && known.iter().any(|id| self.log.history.find_short(*id).is_none()) {
            self.intents.push(cx.stats, Target::answer(from), Intent::Recent);
        }
    }
}
