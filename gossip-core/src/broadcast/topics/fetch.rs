//! Fetches message content that topic filtering omitted but that this node needs.
//!
//! The first request goes to the neighbour that omitted the content, which may not have known about the subscription
//! yet. Retries go to the origin, which stores its own messages, or to neighbours that receive the topic.
//! Finally, the members are asked in turn.

use gossip_collections::SmallVec;
use gossip_collections::map::BTreeMap;

use crate::broadcast::accept::{LastHop, MessageKind};
use crate::broadcast::log::Retention;
use crate::broadcast::log::gaps::report_gap;
use crate::broadcast::message::{HistoryIndex, StoredMessage};
use crate::broadcast::overlay::slots::LinkSlot;
use crate::broadcast::{Broadcast, Intent, MessageId};
use crate::membership::ME;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::stats::QueueUsage;
use crate::time::Instant;
use crate::wire::broadcast::{Body, Message as WireMessage, TopicHash, Wanted};
use crate::wire::tag;

/// Maximum number of messages fetched at a time.
const MAX_FETCHES: usize = 1024;
/// Number of requests for each message to the members that are likely to have it.
const TRIES: u8 = 12;
/// Maximum number of members that are asked in turn after that, because only subscribers store the content.
const MAX_SEARCHED: usize = 128;

#[derive(Debug)]
struct Fetch {
    index: HistoryIndex,
    topic: TopicHash,
    /// The neighbour that omitted the content.
    slot: Option<LinkSlot>,
    tries: u8,
    due: Instant,
}

/// Messages whose content is being fetched.
#[derive(Debug, Default)]
pub(crate) struct Fetches {
    open: BTreeMap<MessageId, Fetch>,
    next: Option<Instant>,
    peak: usize,
}

impl Fetches {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    pub(crate) fn fill(&self) -> QueueUsage {
        QueueUsage { peak: self.peak, limit: MAX_FETCHES }
    }

    /// Returns the messages whose content is being fetched.
    #[cfg(feature = "kv")]
    pub(crate) fn open(&self) -> &BTreeMap<MessageId, impl Sized> {
        &self.open
    }

    pub(crate) fn forget_link(&mut self, slot: LinkSlot) {
        self.open.values_mut().for_each(|fetch| _ = fetch.slot.take_if(|of| *of == slot));
    }
}

impl<P: Peer> Broadcast<P> {
    /// Fetches a new message's omitted content if this node subscribes to its topic. If the message was pushed, the
    /// content is also fetched on behalf of downstream subscribers.
    pub(in crate::broadcast) fn fetch_if_wanted(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: HistoryIndex,
        last_hop: &LastHop<'_, P>,
    ) {
        let Some(topic) = self.log.history.omitted(index) else { return };
        cx.stats.broadcast_left_out += 1;
        let wanted = self.topics.may_want(topic) || last_hop.pushed && self.is_wanted(topic, last_hop.slot);
        let Some(id) = self.log.history.id(index).filter(|_| wanted) else { return };
        let slot = last_hop.slot.filter(|_| last_hop.pushed);
        slot.into_iter().for_each(|slot| self.readvertise_topics(slot));
        if self.fetches.open.len() >= cx.budget.cap(MAX_FETCHES) {
            return self.report_unavailable(cx, id, topic);
        }
        self.fetches.open.insert(id, Fetch { index, topic, slot, tries: 0, due: cx.now });
        self.fetches.peak = self.fetches.peak.max(self.fetches.open.len());
        self.fetches.next = Some(cx.now);
    }

    pub(in crate::broadcast) fn is_being_fetched(&self, index: HistoryIndex) -> bool {
        self.log.history.id(index).is_some_and(|id| self.fetches.open.contains_key(&id))
    }

    /// Sends the requests that are due.
    pub(in crate::broadcast) fn fetch(&mut self, cx: &mut Cx<'_, P>) {
        if self.fetches.next.is_none_or(|next| next > cx.now) {
            return;
        }
        let is_due = |(id, fetch): (&MessageId, &Fetch)| (fetch.due <= cx.now).then_some(*id);
        let due: SmallVec<MessageId, 16> = self.fetches.open.iter().filter_map(is_due).collect();
        let mut pull: Option<(Target<P>, Wanted)> = None;
        for id in due {
            let Some((to, one)) = self.fetch_one(cx, id) else { continue };
            // Combine requests to the same member.
            let joins = pull.as_mut().is_some_and(|(of, wanted)| of.addr == to.addr && add(wanted, &one));
            if !joins {
                let before = pull.replace((to, one));
                self.send_fetch(cx, before);
            }
        }
        self.send_fetch(cx, pull);
        self.fetches.next = self.fetches.open.values().map(|fetch| fetch.due).min();
    }

    fn send_fetch(&mut self, cx: &mut Cx<'_, P>, pull: Option<(Target<P>, Wanted)>) {
        if let Some((to, wanted)) = pull {
            self.intents.push(cx.stats, to, Intent::Fetch(SmallVec::from([wanted])));
        }
    }

    /// Makes one attempt to fetch a message. Returns the pull request to send, if any. If a neighbour omitted the
    /// content, the first attempt sends that neighbour a graft (a request to push the message) instead of a pull
    /// request.
    fn fetch_one(&mut self, cx: &mut Cx<'_, P>, id: MessageId) -> Option<(Target<P>, Wanted)> {
        let Fetch { index, topic, slot, tries, .. } = *self.fetches.open.get(&id)?;
        let gone = self.log.history.id(index) != Some(id);
        let has_asked_all = usize::from(tries) >= usize::from(TRIES) + cx.table.live().len().min(MAX_SEARCHED);
        if has_asked_all || gone || self.log.history.omitted(index).is_none() {
            self.fetches.open.remove(&id);
            self.stop_fetching(cx, id, topic, (!gone).then_some(index));
            return None;
        }
        if !self.pull_rate_limit.allows(cx.now) {
            cx.stats.broadcast_catch_up_waits += 1;
            self.fetches.open.get_mut(&id)?.due = self.pull_rate_limit.poll_timeout(true).unwrap_or(cx.now);
            return None;
        }
        self.pull_rate_limit.spend(self.log.history.average_bytes());
        cx.stats.broadcast_fetches += 1;
        let fetch = self.fetches.open.get_mut(&id)?;
        fetch.tries += 1;
        let doublings = if tries < TRIES { tries / 3 } else { 0 };
        fetch.due = cx.now + cx.table.typical_response_timeout() * (1 << doublings);
        let first = slot.filter(|_| tries == 0);
        if let Some((slot, short)) = first.zip(self.log.history.short(index)) {
            self.send_control(cx, slot, tag::GRAFT_NAMED, short);
            return None;
        }
        let to = self.choose_source(cx, id, topic, tries)?;
        Some((to, Wanted { origin: id.origin(), first: id.sequence, more: 0 }))
    }

    /// Chooses the member to ask, alternating between the origin and either a neighbour that receives the topic or a
    /// random member. If that fails, chooses one member after the other.
    fn choose_source(&self, cx: &mut Cx<'_, P>, id: MessageId, topic: TopicHash, tries: u8) -> Option<Target<P>> {
        if let Some(turn) = tries.checked_sub(TRIES) {
            let row = cx.table.live_at(usize::from(turn));
            return (row != ME).then(|| Target::member(cx.table, row));
        }
        let origin = cx.table.find(id.origin).filter(|row| cx.table.is_member(*row, id.origin()));
        let origin = origin.map(|row| cx.table.row(row).addr.clone());
        if let Some(origin) = origin.filter(|_| tries <= 1 || tries % 2 == 1) {
            return Some(Target::to(origin));
        }
        let wanting = self.links.iter().filter(|(_, link)| link.wanted.contains(topic)).map(|(_, link)| &link.addr);
        let wanting: SmallVec<&P, 12> = wanting.collect();
        if wanting.is_empty() || tries.is_multiple_of(4) {
            let row = cx.table.pick(cx.rng, 1, |_| true).first().copied()?;
            return Some(Target::member(cx.table, row));
        }
        Some(Target::to(wanting[cx.rng.below(wanting.len())].clone()))
    }

    /// Gives up fetching a message's content. This happens if the message has expired, been replaced or cancelled, or
    /// left the history, or if no member supplied the content.
    fn stop_fetching(&mut self, cx: &mut Cx<'_, P>, id: MessageId, topic: TopicHash, index: Option<HistoryIndex>) {
        let withdrawn = index.is_some_and(|index| self.log.history.omitted(index).is_none());
        if !withdrawn {
            self.report_unavailable(cx, id, topic);
        }
        let Some(index) = index else { return };
        if let Some(short) = self.log.history.short(index) {
            self.release_dependents(cx, short);
        }
        self.push_again(cx, index);
    }

    /// Pushes a message to the neighbours that were waiting for its fetch to end, whether or not the content was
    /// obtained.
    fn push_again(&mut self, cx: &mut Cx<'_, P>, index: HistoryIndex) {
        let Some(flight) = self.flights.get_mut(index) else { return };
        let have = flight.holders.union(flight.pending);
        if let Some(class) = self.log.history.class(index) {
            self.push(cx, class, index, have);
        }
    }

    fn report_unavailable(&mut self, cx: &mut Cx<'_, P>, id: MessageId, topic: TopicHash) {
        if !self.topics.may_want(topic) {
            return;
        }
        cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(1);
        report_gap(cx, id.origin(), id.sequence, id.sequence);
    }

    /// Fills in omitted content from another copy of the message. Returns false if the copy adds nothing that is
    /// needed.
    pub(in crate::broadcast) fn fill<O>(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: HistoryIndex,
        wire: &WireMessage<'_, O>,
        slot: Option<LinkSlot>,
    ) -> bool {
        let Some(id) = self.log.history.id(index).filter(|_| self.log.history.omitted(index).is_some()) else {
            return false;
        };
        let wanted = match wire.body {
            Body::Content(content) => self.is_wanted(cx.hashes.topic(content.topic), slot),
            Body::Withdrawn { back: 0 } => true,
            _ => false,
        };
        if !wanted {
            return false;
        }
        let held = self.log.replace_across_generations(StoredMessage::new(cx.now, id, wire.class, &wire.body));
        cx.stats.broadcast_displaced += u64::from(self.log.history.fill(index, held));
        self.fetches.open.remove(&id);
        if let Some((flight, slot)) = self.flights.get_mut(index).zip(slot) {
            flight.holders.insert(slot);
        }
        self.push_again(cx, index);
        self.deliver_if_wanted(cx, index, MessageKind::Ordinary);
        // The content has enlarged the history. Evict only now, because this message may be the oldest.
        self.log.forget_old(cx.now, &Retention::new(cx));
        true
    }

    /// Returns the earlier messages from the same origin and generation whose content the application is waiting for.
    pub(in crate::broadcast) fn awaited_before(&self, id: MessageId) -> impl Iterator<Item = MessageId> + '_ {
        let below = self.fetches.open.range(MessageId { sequence: 0, ..id }..id).map(|(id, _)| *id);
        below.filter(|id| self.awaits_content(*id))
    }

    /// Returns a message's history index if its content was omitted.
    pub(in crate::broadcast) fn find_omitted(&self, id: MessageId) -> Option<HistoryIndex> {
        if !self.log.history.has_omitted() {
            return None;
        }
        self.log.history.find(id).filter(|index| self.log.history.omitted(*index).is_some())
    }

    /// Whether the application is waiting for the content of a message.
    pub(in crate::broadcast) fn awaits_content(&self, id: MessageId) -> bool {
        self.fetches.open.get(&id).is_some_and(|fetch| self.topics.may_want(fetch.topic))
    }
}

/// Merges `one`, a request for a single message, into `wanted`. Returns false if the origins differ, or if the message
/// is outside the range of the bitmap in `wanted`.
fn add(wanted: &mut Wanted, one: &Wanted) -> bool {
    let above = one.first.checked_sub(wanted.first).and_then(|above| above.checked_sub(1)).filter(|above| *above < 64);
    let Some(above) = above.filter(|_| one.origin == wanted.origin) else { return false };
    wanted.more |= 1 << above;
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::{Identity, NodeId};

    #[test]
    fn nearby_requests_merge_without_overflow() {
        let wanted = |first| Wanted { origin: Identity::new(NodeId::from_name("a"), 1), first, more: 0 };
        let mut request = wanted(u64::MAX - 1);
        assert!(add(&mut request, &wanted(u64::MAX)));
        assert!(request.sequences().eq([u64::MAX - 1, u64::MAX]));
        assert!(!add(&mut wanted(u64::MAX), &wanted(1)));
        assert!(!add(&mut wanted(1), &wanted(66)));
    }
}
