//! Hands off this node's messages before it leaves: asks a few members, the *handoff targets*, which messages they
//! have, and resends the missing ones.

use alloc::vec::Vec;

use gossip_collections::{BTreeMap, SmallVec};

use crate::broadcast::bulk::MAX_ASKED;
use crate::broadcast::message::HistoryIndex;
use crate::broadcast::moment::Moment;
use crate::broadcast::{Broadcast, Intent, timing};
use crate::handoff_targets::{HandoffTargets, TargetSet};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::{MAX_RECEIPT, Receipt, ShortId};
use crate::wire::bulk::Have;
use crate::wire::streamed::{Section, Status};
use crate::wire::tag;

/// Maximum number of recent messages to hand off even though a neighbour has already acked them.
const MAX_ACKNOWLEDGED: usize = 256;
/// Number of messages above which a repeated handoff stops tracking those that the history has evicted.
const MAX_TRACKED: usize = 1024;
/// Maximum number of queries per target in each round.
const QUERIES_PER_ROUND: usize = 4;
/// Maximum number of messages resent per round.
const RESENDS_PER_ROUND: usize = 256;

#[derive(Debug)]
struct Pending {
    index: HistoryIndex,
    short: ShortId,
    /// Whether any member, not necessarily a handoff target, has the message.
    is_acknowledged: bool,
    holders: TargetSet,
}

/// The payload of a message that is sent in parts.
#[derive(Debug)]
struct Payload {
    parts: u32,
    /// Whether the payload was confirmed along the broadcast tree. This does not prove that every handoff target has
    /// the payload, because a target that has just joined may not be in the tree yet.
    is_confirmed: bool,
    holders: TargetSet,
}

#[derive(Debug, Default)]
pub(crate) struct MessageHandOver {
    /// The messages to hand off. Each chunk of [`MAX_RECEIPT`] messages forms one receipt query.
    messages: Vec<Pending>,
    payloads: BTreeMap<ShortId, Payload>,
    /// The number of unacknowledged messages that are no longer tracked.
    abandoned: usize,
    /// The first history index that has not been scanned yet.
    next_place: HistoryIndex,
    /// The token of each receipt query, which matches a response to its chunk of messages.
    tokens: Vec<u16>,
    resends_left: usize,
    /// The live targets that have responded. The handoff waits until each of these targets has every payload, because
    /// members other than the publisher only cache payloads and may evict them.
    answering: TargetSet,
}

impl MessageHandOver {
    /// Adds the messages that the application has sent since the last call.
    pub(crate) fn begin<P: Peer>(&mut self, cx: &mut Cx<'_, P>, broadcast: &mut Broadcast<P>) {
        self.forget_evicted(broadcast);
        let history = &broadcast.log.history;
        let indices = history.indices();
        let recent = Some(Moment::before(cx.now, timing::recent(cx)));
        let known = self.messages.len();
        for index in (indices.start.max(self.next_place)..indices.end).rev() {
            let Some((message, short)) = history.get(index).zip(history.short(index)) else { continue };
            if message.id.origin() != *cx.me || message.topic().first() == Some(&0) {
                continue;
            }
            let is_acknowledged = history.is_acknowledged(index);
            let is_recent = history.published_at(index) >= recent && self.messages.len() < known + MAX_ACKNOWLEDGED;
            if is_acknowledged && !is_recent && !broadcast.bulk.is_in_demand(cx.now, short) {
                continue;
            }
            self.messages.push(Pending { index, short, is_acknowledged, holders: 0 });
            if let Some(parts) = broadcast.bulk.parts(short) {
                // Let any member request any part. Offering each part to a single member (super-seeding) saves
                // bandwidth, but a lost offer would stall the transfer for seconds.
                broadcast.bulk.open(short);
                self.payloads.insert(short, Payload { parts, is_confirmed: false, holders: 0 });
            }
        }
        self.messages[known..].reverse();
        self.next_place = indices.end;
        self.tokens.resize_with(self.messages.len().div_ceil(MAX_RECEIPT), || broadcast.tokens.take());
    }

    /// Bounds the memory of a node that hands off many times. An evicted message cannot be resent anyway. Whole chunks
    /// are removed with their tokens, so that responses in flight still match.
    fn forget_evicted<P: Peer>(&mut self, broadcast: &Broadcast<P>) {
        let first_kept = broadcast.log.history.indices().start;
        let is_gone = |message: &Pending| message.index < first_kept && broadcast.bulk.parts(message.short).is_none();
        let excess = &self.messages[..self.messages.len().saturating_sub(MAX_TRACKED)];
        let chunks = excess.as_chunks::<MAX_RECEIPT>().0.iter().take_while(|chunk| chunk.iter().all(is_gone)).count();

        self.tokens.drain(..chunks);
        self.abandoned +=
            self.messages.drain(..chunks * MAX_RECEIPT).filter(|message| !message.is_acknowledged).count();
    }

    pub(crate) fn unconfirmed(&self) -> usize {
        let is_missing =
            |payload: &Payload| !payload.is_confirmed && payload.holders == 0 || self.answering & !payload.holders != 0;
        let lacks_payload = |short: &ShortId| self.payloads.get(short).is_some_and(is_missing);
        let is_unconfirmed = |message: &&Pending| !message.is_acknowledged || lacks_payload(&message.short);
        self.abandoned + self.messages.iter().filter(is_unconfirmed).count()
    }

    pub(crate) fn is_held_by(&self, target: TargetSet) -> bool {
        self.messages.iter().all(|message| message.holders & target != 0)
            && self.payloads.values().all(|payload| payload.holders & target != 0)
    }

    fn lacks_payload(&self, target: TargetSet, message: &Pending) -> bool {
        self.payloads.get(&message.short).is_some_and(|payload| payload.holders & target == 0)
    }

    pub(crate) fn ask<P: Peer>(&mut self, cx: &mut Cx<'_, P>, broadcast: &mut Broadcast<P>, targets: &HandoffTargets) {
        self.review(broadcast);
        self.answering &= targets.live(cx.table).fold(0, |live, (target, _)| live | target);
        // If packets are still queued, the uplink is saturated, and sending more would only lengthen the queue.
        let has_capacity = broadcast.intents.is_empty();
        self.resends_left = if has_capacity { RESENDS_PER_ROUND } else { 0 };

        for (target, to) in targets.live(cx.table) {
            let questions = self.messages.chunks(MAX_RECEIPT).enumerate();
            let is_open = |message: &Pending| message.holders & target == 0 || self.lacks_payload(target, message);
            let open = questions.filter(|(_, chunk)| chunk.iter().any(is_open));
            for (number, chunk) in open.take(if has_capacity { QUERIES_PER_ROUND } else { 1 }) {
                let token = self.tokens[number];
                let ids = chunk.iter().map(|message| message.short).collect();
                broadcast.intents.push(cx.stats, to.clone(), Intent::ReceiptQuery(token, ids));
            }

            let lacking = self.payloads.iter().filter(|(_, payload)| payload.holders & target == 0);
            let ids: SmallVec<ShortId, 1> = lacking.map(|(short, _)| *short).take(MAX_ASKED).collect();
            if !ids.is_empty() {
                broadcast.intents.push(cx.stats, to, Intent::PayloadQuery(ids));
            }
        }
    }

    /// Applies the acks and confirmations from neighbours. Withdrawn messages count as acknowledged.
    fn review<P: Peer>(&mut self, broadcast: &Broadcast<P>) {
        let history = &broadcast.log.history;
        for message in &mut self.messages {
            let is_withdrawn = history.indices().contains(&message.index) && history.get(message.index).is_none();
            message.is_acknowledged |= is_withdrawn || history.is_acknowledged(message.index);
        }
        self.payloads.retain(|short, payload| {
            payload.is_confirmed = broadcast.bulk.is_confirmed(*short);
            broadcast.bulk.parts(*short).is_some()
        });
    }

    /// Handles a target's response to a receipt query, and resends the messages that the target is missing. Returns
    /// whether the target confirmed any message for the first time.
    pub(crate) fn handle_receipt<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        broadcast: &mut Broadcast<P>,
        from: &Source<'_, P>,
        target: TargetSet,
        receipt: &Receipt<'_>,
    ) -> bool {
        let Receipt::Answer { token, bits } = receipt else { return false };
        let Some(number) = self.tokens.iter().position(|asked| asked == token) else { return false };
        let Some(chunk) = self.messages.chunks_mut(MAX_RECEIPT).nth(number) else { return false };
        self.answering |= target;

        let mut is_progress = false;
        let mut lacking = SmallVec::new();
        for (at, message) in chunk.iter_mut().enumerate().filter(|(_, message)| message.holders & target == 0) {
            if bits.get(at / 8).is_some_and(|byte| byte >> (at % 8) & 1 == 1) {
                message.holders |= target;
                message.is_acknowledged = true;
                is_progress = true;
            } else if self.resends_left > 0 && !broadcast.is_propagating(cx, message.index) {
                self.resends_left -= 1;
                lacking.push(message.index);
            }
        }
        if !lacking.is_empty() {
            broadcast.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Messages(lacking));
        }
        is_progress
    }

    /// Handles a target's report of which parts it has. Returns true if the report shows for the first time that the
    /// target has a complete payload.
    pub(crate) fn handle_have(&mut self, target: TargetSet, have: &Have<'_>) -> bool {
        let is_whole = |payload: &Payload| have.ranges().next() == Some(0..payload.parts);
        self.payloads.get(&have.body).is_some_and(is_whole) && self.record_holder(target, have.body)
    }

    /// Like [`Self::handle_have`], but for a `BODY_STATUS` section. Such a section also lists payloads that the target
    /// has since evicted or does not need.
    pub(crate) fn handle_status(&mut self, target: TargetSet, body: &[u8]) -> bool {
        let Ok(Section::Status(Status::Confirmed | Status::Doubtful, ids)) = Section::read(tag::BODY_STATUS, body)
        else {
            return false;
        };
        ids.iter().filter(|short| self.record_holder(target, *short)).count() > 0
    }

    /// Records that a target has a payload, and returns whether this is new information.
    fn record_holder(&mut self, target: TargetSet, short: ShortId) -> bool {
        let payload = self.payloads.get_mut(&short).filter(|payload| payload.holders & target == 0);
        payload.map(|payload| payload.holders |= target).is_some()
    }
}

impl<P: Peer> Broadcast<P> {
    /// Whether a message is still queued for a neighbour, or is too recent to have reached all members.
    fn is_propagating(&mut self, cx: &Cx<'_, P>, index: HistoryIndex) -> bool {
        let spread_time = cx.config.membership.gossip_interval;
        self.flights
            .get_mut(index)
            .is_some_and(|flight| flight.is_queued() || cx.now < flight.accepted_at + spread_time)
    }
}
