//! Finds and fetches the messages that this node has missed (anti-entropy: Demers et al., PODC 1987).
//!
//! Pings and acks carry the fingerprint of the history. After a mismatch, the two members page through each other's
//! *digests*, which list a range of sequence numbers for each origin (see [`walk`]). Each side then pulls the messages
//! that it is missing.
//!
//! Only settled messages, which are old enough to have reached all members, are compared. A *full response* has
//! [`MAX_PULLED`] messages, the most that one pull can return.
//!
//! See [`crate::broadcast`] for the terms, [`crate::membership`] for short names, and [`crate::protocol::Cx`] for `cx`.

mod recent;
pub(super) mod request;
pub(super) mod walk;

use core::time::Duration;

use gossip_collections::SmallVec;

use super::accept::LastHop;
use super::log::history::ContentFilter;
use super::message::HistoryIndex;
use super::overlay::slots::LinkSlot;
use super::topics::interests::Interests;
use super::{Broadcast, Intent, MessageId};
use crate::config::BroadcastMode;
use crate::identity::Identity;
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::time::Instant;
use crate::wire::broadcast::{Message as WireMessage, ShortId, Wanted};
use crate::wire::{Item as _, List, Writer, tag};

/// Maximum number of messages in the response to one pull request.
pub(crate) const MAX_PULLED: usize = 64;
/// Responses with up to this many messages always use datagrams. Larger ones may use the stream transport.
const MAX_SMALL_RESPONSE_MESSAGES: usize = 16;
/// If the queue of responses stays non-empty for this long, the node considers itself overloaded by pull requests.
const STANDING_QUEUE: Duration = Duration::from_secs(1);

impl<P: Peer> Broadcast<P> {
    /// Handles messages that were not pushed over a link: responses to pull requests, and copies sent directly to this
    /// node.
    pub(super) fn handle_messages(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        messages: List<'_, WireMessage<'_>>,
    ) {
        let slot = from.row.and_then(|row| self.links.find(row));
        let mut duplicates = SmallVec::new();
        for wire in messages.iter() {
            let id = MessageId::new(wire.origin, wire.sequence);
            // If this node has only the message's id because of topic filtering, fill in the content.
            if self.find_omitted(id).is_some_and(|index| self.fill(cx, index, &wire, slot)) {
                continue;
            }
            if self.log.knows(id) || is_current_or_later_run(cx, wire.origin) {
                cx.stats.broadcast_duplicates += 1;
                if cx.config.broadcast.mode == BroadcastMode::Rumour {
                    duplicates.push(ShortId::of(cx.hashes.short(wire.origin), wire.sequence));
                }
                continue;
            }
            self.receive(cx, id, &wire, &LastHop { from: from.addr, slot, pushed: false });
            // A message that was dropped for lack of space is no progress.
            if self.log.knows(id) {
                self.record_pulled_message(cx, from.addr);
            }
        }

        // In rumour mongering, the sender stops spreading a message once it learns that other members have it.
        if !duplicates.is_empty() && from.is_known() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Feedback(duplicates));
        }
    }

    /// Writes as many of these messages as fit, and queues the rest for another packet.
    pub(super) fn write_messages(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        indices: &[HistoryIndex],
        packet: &mut Writer<'_>,
    ) {
        let rest = &indices[self.write_from_history(cx, indices, packet, &|_| None)..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::Messages(SmallVec::from(rest)));
        }
    }

    /// Like [`Self::write_messages`], but each message has only its id and a hash of its topic. This is for a receiver
    /// that does not subscribe to those topics.
    pub(super) fn write_without_content(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        indices: &[HistoryIndex],
        packet: &mut Writer<'_>,
    ) {
        let hashes = cx.hashes;
        let consumed = self.write_from_history(cx, indices, packet, &|message| Some(hashes.topic(message.topic())));
        let rest = &indices[consumed..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::IdsOnly(SmallVec::from(rest)));
        }
    }

    /// Writes messages from the history until the packet is full. Returns how many of `indices` were written or
    /// skipped. `omit` selects the messages whose content is omitted.
    pub(super) fn write_from_history(
        &self,
        cx: &mut Cx<'_, P>,
        indices: &[HistoryIndex],
        packet: &mut Writer<'_>,
        omit: ContentFilter<'_>,
    ) -> usize {
        let mut consumed = 0;
        let mut outdated = 0;
        packet.list(tag::MESSAGES, |w| {
            // Messages that have left the history are skipped.
            while let Some(index) = indices.get(consumed) {
                if let Some(message) = self.log.history.to_wire(cx.now, *index, omit) {
                    message.write(w)?;
                    consumed += 1;
                    return Ok(true);
                }
                consumed += 1;
                outdated += 1;
            }
            Ok(false)
        });

        cx.stats.broadcast_outdated += outdated;
        cx.stats.broadcast_unfit += u64::from(consumed == 0 && !indices.is_empty());
        // Also skip a message that is too large even for an empty packet.
        consumed.max(1).min(indices.len())
    }

    /// Handles a neighbour's request for messages with their full ids and content (GRAFT_NAMED). A neighbour sends this
    /// request if it cannot resolve the short name of an origin, or if it got a message without the content.
    pub(super) fn handle_graft_named(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        slot: LinkSlot,
        ids: List<'_, ShortId>,
    ) {
        let mut indices: SmallVec<HistoryIndex, 4> =
            ids.iter().take(MAX_PULLED).filter_map(|id| self.log.history.find_short(id)).collect();
        // If this node lacks the content too, the neighbour has to get it from another member.
        indices.retain(|index| self.log.history.omitted(*index).is_none() && self.try_count_graft(cx, slot, *index));
        for index in &indices {
            if let Some(flight) = self.flights.get_mut(*index) {
                flight.holders.insert(slot);
                flight.pending.remove(slot);
            }
        }
        if !indices.is_empty() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Messages(indices));
        }
    }

    /// Handles a pull request by sending the requested messages that are still in the history. `interests` lists the
    /// topics whose content the requester wants.
    pub(super) fn handle_pull(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        interests: &Interests,
        wanted: List<'_, Wanted>,
    ) {
        let ids = wanted
            .iter()
            .flat_map(|range| range.sequences().map(move |sequence| MessageId::new(range.origin, sequence)));
        let indices = ids.take(4 * MAX_PULLED).filter_map(|id| self.log.history.find(id)).take(MAX_PULLED);
        let mut indices: SmallVec<HistoryIndex, 4> = indices.collect();
        if !indices.is_empty() {
            self.trim_queued_responses(from.addr, &indices);
            self.skip_already_queued(cx.now, &mut indices);
            let to = match from.lane {
                Lane::Stream => Target { lane: Lane::Stream, ..Target::answer(from) },
                Lane::Datagram => target_for(cx, from.addr, indices.len()),
            };
            self.send_filtered(cx, to, indices, interests);
        }
    }

    /// If this node is overloaded, removes messages from `requested` that are already queued for another member. That
    /// member will offer them to its neighbours once it has received them, so they spread without a second copy from
    /// this node.
    fn skip_already_queued(&mut self, now: Instant, requested: &mut SmallVec<HistoryIndex, 4>) {
        let queue = self.intents.queue_of(Lane::Datagram, &Intent::Messages(SmallVec::new()));
        let answers =
            queue.filter_map(|(_, intent)| if let Intent::Messages(indices) = intent { Some(indices) } else { None });
        let mut answers = answers.peekable();
        if answers.peek().is_none() {
            self.answers_queued_since = now;
        } else if now.since(self.answers_queued_since) > STANDING_QUEUE {
            answers.for_each(|queued| requested.retain(|index| !queued.contains(index)));
        }
    }

    /// Removes the messages in `requested` from the responses that are already queued for `member`, to avoid sending
    /// them twice. Also limits the remaining queued messages to one full response.
    ///
    /// Truncating is safe, because the member would get the dropped messages elsewhere before this node could send
    /// them.
    fn trim_queued_responses(&mut self, member: &P, requested: &[HistoryIndex]) {
        let mut room = MAX_PULLED;
        self.intents.retain(|to, intent| match intent {
            Intent::Messages(indices) | Intent::IdsOnly(indices) if to.addr == *member => {
                indices.retain(|index| !requested.contains(index));
                indices.truncate(room);
                room -= indices.len();
                !indices.is_empty()
            }
            _ => true,
        });
    }
}

/// Chooses between datagrams and the stream transport for a response with this many messages.
fn target_for<P: Peer>(cx: &mut Cx<'_, P>, addr: &P, messages: usize) -> Target<P> {
    if messages > MAX_SMALL_RESPONSE_MESSAGES {
        Target::preferring_stream(cx, addr.clone())
    } else {
        Target::to(addr.clone())
    }
}

/// Whether an origin is this node in its current generation or a later one. This node lost the messages of its earlier
/// generations when it restarted, so it pulls them like any other member's messages.
fn is_current_or_later_run<P: Peer>(cx: &Cx<'_, P>, origin: Identity) -> bool {
    origin.id == cx.me.id && origin.generation >= cx.me.generation
}
