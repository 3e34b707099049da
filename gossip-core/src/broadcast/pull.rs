//! Finds and fetches the messages that this node has missed (anti-entropy: Demers et al., PODC 1987).
//!
//! Repair has three steps:
//!
//! 1. Pings and acks carry the fingerprint of the history. A mismatch starts the repair.
//! 2. The two members exchange the ids of their latest messages, and send each other what is missing.
//! 3. If the mismatch lasts, they exchange *digests*. A digest lists a range of sequence numbers for each origin. Each
//!    side then pulls the numbers that it lacks.
//!
//! Only settled messages are compared. A *full response* has [`MAX_PULLED`] messages, the most that one pull can
//! return.
//!
//! See [`crate::broadcast`] for the terms, [`crate::membership`] for short names, and [`crate::protocol::Cx`] for `cx`.

use gossip_collections::{SmallVec, backoff};

use super::accept::Arrival;
use super::log::Keeping;
use super::log::history::LeaveOut;
use super::message::MessagePlace;
use super::overlay::slots::LinkSlot;
use super::push::flights::Flight;
use super::topics::interests::Interests;
use super::{Broadcast, Intent, MessageId, OpenPull, timing};
use crate::config::BroadcastMode;
use crate::identity::Identity;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::{Announcement, Message as WireMessage, ShortId, Wanted};
use crate::wire::{Item as _, List, Writer, tag};

/// Maximum number of ranges of sequence numbers in one pull request.
const MAX_RANGES_PER_PULL: usize = 32;
/// Width of a range's bitmap. A requested range names one sequence number, and has a bit for each of the next ones.
const RANGE_BITMAP_BITS: u64 = 64;
/// Maximum number of messages in the response to one pull request.
pub(crate) const MAX_PULLED: usize = 64;
/// Maximum number of messages in a response that always goes in datagrams. A larger one may use a stream.
const MAX_SMALL_RESPONSE_MESSAGES: usize = 16;
/// Maximum number of times that the interval between digests doubles while no new message arrives.
const MAX_DIGEST_BACKOFF_EXPONENT: u32 = 5;
/// Number of messages of a full response that may still be missing when the next digest is requested.
const TOLERATED_RESPONSE_LOSSES: usize = 8;
/// Number of origins that always fit into one digest, however long their entries are.
const MIN_ORIGINS_PER_DIGEST: usize = 32;
/// Age at which a fingerprint mismatch is treated as a new one, in multiples of the age at which a message is settled.
const MISMATCH_LIFETIME_FACTOR: u32 = 25;

impl<P: Peer> Broadcast<P> {
    /// Handles messages that were not pushed along a link: responses to a pull, and copies sent straight to this node.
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
            // This node may have only the id of the message, because its topic was filtered out. Then add the content.
            if self.find_left_out(id).is_some_and(|place| self.fill(cx, place, &wire, slot)) {
                continue;
            }
            if self.log.knows(id) || is_current_or_later_run(cx, wire.origin) {
                cx.stats.broadcast_duplicates += 1;
                if cx.config.broadcast.mode == BroadcastMode::Rumour {
                    duplicates.push(ShortId::of(cx.hashes.short(wire.origin), wire.sequence));
                }
                continue;
            }
            self.receive(cx, id, &wire, &Arrival { from: from.addr, slot, pushed: false });
            self.count_pulled_message(cx, from.addr);
        }

        // In rumour mongering, the sender stops spreading a message when it hears that others have it.
        if !duplicates.is_empty() && from.is_known() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Feedback(duplicates));
        }
    }

    /// Writes as many of these messages as fit, and queues the rest for another packet.
    pub(super) fn write_messages(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
    ) {
        let rest = &places[self.write_from_history(cx, places, packet, &|_| None)..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::Messages(SmallVec::from_slice(rest)));
        }
    }

    /// Like [`Self::write_messages`], but each message has only its id and a hash of its topic. This is for a receiver
    /// that does not subscribe to those topics.
    pub(super) fn write_without_content(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
    ) {
        let hashes = cx.hashes;
        let consumed = self.write_from_history(cx, places, packet, &|message| Some(hashes.topic(message.topic())));
        let rest = &places[consumed..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::Names(SmallVec::from_slice(rest)));
        }
    }

    /// Writes messages from the history until the packet is full. Returns how many of `places` were written or skipped.
    /// `leave_out` selects the messages that are written without their content.
    pub(super) fn write_from_history(
        &self,
        cx: &mut Cx<'_, P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
        leave_out: LeaveOut<'_>,
    ) -> usize {
        let mut consumed = 0;
        let mut outdated = 0;
        packet.list(tag::MESSAGES, |w| {
            // Messages that have left the history are skipped.
            while let Some(place) = places.get(consumed) {
                if let Some(message) = self.log.history.to_wire(cx.now, *place, leave_out) {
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
        cx.stats.broadcast_unfit += u64::from(consumed == 0 && !places.is_empty());
        // A message that does not fit into a packet of its own is skipped, too.
        consumed.max(1).min(places.len())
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
        let mut places: SmallVec<[MessagePlace; 4]> =
            ids.iter().take(MAX_PULLED).filter_map(|id| self.log.history.find_short(id)).collect();
        // If this node lacks the content too, the neighbour has to get it from another member.
        places.retain(|place| self.log.history.left_out(*place).is_none() && self.try_count_graft(cx, slot, *place));
        for place in &places {
            if let Some(flight) = self.flights.get_mut(*place) {
                flight.holders.insert(slot);
                flight.pending.remove(slot);
            }
        }
        if !places.is_empty() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Messages(places));
        }
    }

    /// Counts a received message towards the full response that this node awaits from `from`, if any. That member
    /// probably has more missing messages. So this node asks for its next digest once most of the response has arrived.
    fn count_pulled_message(&mut self, cx: &mut Cx<'_, P>, from: &P) {
        let Some(pull) = &mut self.open_pull else { return };
        if pull.peer != *from || pull.outstanding <= TOLERATED_RESPONSE_LOSSES {
            return;
        }

        pull.outstanding -= 1;
        if pull.outstanding == TOLERATED_RESPONSE_LOSSES {
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: true });
        }
    }

    /// Handles a member's digest: requests the messages that it lists and this node lacks.
    pub(super) fn handle_digest(&mut self, cx: &mut Cx<'_, P>, from: &P, digest: List<'_, Announcement>) {
        if !self.pull_rate_limit.allows(cx.now) {
            cx.stats.broadcast_catch_up_waits += 1;
            return;
        }

        // If this digest follows the response to the last pull, none of the messages requested then is still in flight.
        let is_last_pull_answered = self
            .open_pull
            .as_ref()
            .is_some_and(|pull| pull.peer == *from && pull.outstanding == TOLERATED_RESPONSE_LOSSES);
        let mut ranges = SmallVec::new();
        let mut urgent_count = 0;
        for Announcement { origin: origin_id, first, last } in digest.iter() {
            if is_current_or_later_run(cx, origin_id) {
                continue;
            }
            if ranges.len() >= MAX_RANGES_PER_PULL {
                break;
            }

            let is_member = cx.table.find(origin_id.id).is_some();
            let Some(origin) = self.log.origin(cx.now, &Keeping::new(cx), is_member, origin_id) else { continue };
            if origin.from == 0 {
                // This node hears of the origin for the first time.
                origin.begin(first);
                origin.history = last;
            }
            let is_sent_by_origin = cx.table.find_addr(from).is_some_and(|row| cx.table.row(row).member == origin_id);
            if is_sent_by_origin {
                origin.note_first_kept(cx.now, first);
            }

            let mut missing = origin.missing(first, last).peekable();
            let Some(first_missing) = missing.peek().copied() else { continue };
            // Do not ask again while the response to an earlier request, perhaps to another member, may be in flight.
            let config = &cx.config.broadcast;
            let retry_after = if config.mode.compares() { config.gossip_interval } else { timing::settled_after(cx) };
            if !is_last_pull_answered && origin.asked.is_some_and(|asked_at| cx.now < asked_at + retry_after) {
                continue;
            }

            // The missing numbers may be scattered. Each range names one of them, and has a bitmap for those after it.
            let mut count = 0;
            while let Some(first) = missing.next_if(|_| count < MAX_PULLED && ranges.len() < MAX_RANGES_PER_PULL) {
                let mut bitmap = 0;
                while let Some(sequence) = missing.next_if(|sequence| *sequence - first <= RANGE_BITMAP_BITS) {
                    bitmap |= 1 << (sequence - first - 1);
                }
                let range = Wanted { origin: origin_id, first, more: bitmap };
                count += range.sequences().count();
                ranges.push(range);
            }
            drop(missing);
            origin.asked = Some(cx.now);

            // Messages from before this node first heard of the origin are not urgent. Most are old key-value updates.
            if first_missing >= origin.from && first_missing > origin.history {
                urgent_count += count;
            }
            cx.stats.broadcast_pulls += count as u64;
            self.pull_rate_limit.spend(count * self.log.history.usual_bytes());
        }

        if urgent_count >= MAX_PULLED {
            self.open_pull = Some(OpenPull { peer: from.clone(), outstanding: MAX_PULLED });
        } else if is_last_pull_answered {
            self.open_pull = None;
        }
        if !ranges.is_empty() {
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::Pull(ranges));
        }
    }

    /// Handles a pull request: sends those of the requested messages that are still in the history. `interests` are
    /// the topics whose content the requester wants.
    pub(super) fn handle_pull(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &P,
        interests: &Interests,
        wanted: List<'_, Wanted>,
    ) {
        let ids = wanted
            .iter()
            .flat_map(|range| range.sequences().map(move |sequence| MessageId::new(range.origin, sequence)));
        let places = ids.take(4 * MAX_PULLED).filter_map(|id| self.log.history.find(id)).take(MAX_PULLED);
        let places: SmallVec<[MessagePlace; 4]> = places.collect();
        if !places.is_empty() {
            self.withdraw_answers(from, &places);
            let is_large = places.len() > MAX_SMALL_RESPONSE_MESSAGES;
            let to = if is_large { Target::preferring_stream(cx, from.clone()) } else { Target::to(from.clone()) };
            self.send_places(cx, to, places, interests);
        }
    }

    /// Drops these messages from the answers that are queued for a member, because it has requested them again. Of
    /// the others, one full response stays. The member would get the rest from elsewhere before they have left.
    fn withdraw_answers(&mut self, member: &P, requested: &[MessagePlace]) {
        let mut room = MAX_PULLED;
        self.intents.retain(|to, intent| match intent {
            Intent::Messages(places) | Intent::Names(places) if to.addr == *member => {
                places.retain(|place| !requested.contains(place));
                places.truncate(room);
                room -= places.len();
                !places.is_empty()
            }
            _ => true,
        });
    }

    /// Handles the hash of a member's history, which came with a ping or an ack. If it differs from this node's, the
    /// member gets the ids of the latest messages. If the mismatch lasts, it gets a digest.
    pub(super) fn handle_fingerprint(&mut self, cx: &mut Cx<'_, P>, from: &P, fingerprint: u32) {
        if self.log.agrees(cx.now, &Keeping::new(cx), fingerprint) {
            self.mismatch_since = None;
            return;
        }
        let mismatch_age = cx.now.since(*self.mismatch_since.get_or_insert(cx.now));
        let settled_after = timing::settled_after(cx);

        // Some mismatches cannot be repaired, and last until the messages leave the history. For example, a restarted
        // node lacks those of its earlier run. So digests back off while no new message arrives (Trickle, RFC 6206).
        // The interval doubles each time that the digests have covered all origins.
        let digests_per_cycle = 1 + (self.log.origins() / MIN_ORIGINS_PER_DIGEST) as u32;
        let fruitless_cycles = self.digests_without_progress / digests_per_cycle;
        let interval = backoff(settled_after, fruitless_cycles, MAX_DIGEST_BACKOFF_EXPONENT);
        if cx.now >= self.recent_ids_sent_at + interval / 4 {
            self.send_recent_ids(cx, from);
        }

        if mismatch_age > settled_after * MISMATCH_LIFETIME_FACTOR {
            // By now the mismatch may have a new cause, such as messages in flight. Give those time to arrive.
            self.mismatch_since = Some(cx.now);
        } else if mismatch_age >= timing::skew(settled_after) && cx.now >= self.digest_sent_at + interval {
            self.digest_sent_at = cx.now;
            self.digests_without_progress = self.digests_without_progress.saturating_add(1);
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: true });
        }
    }

    /// Writes the hash of this node's history into a ping or an ack.
    pub(super) fn write_fingerprint(&mut self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        let fingerprint = self.log.fingerprint(cx.now, &Keeping::new(cx));
        _ = packet.section(tag::MESSAGE_FINGERPRINT, |w| w.u32(fingerprint));
    }

    /// Sends a member the ids of the latest messages. A missed message is usually among them, which saves a digest.
    fn send_recent_ids(&mut self, cx: &mut Cx<'_, P>, to: &P) {
        let settled_after = timing::settled_after(cx);
        let recent_period = timing::recent(cx);
        let is_due = cx.now >= self.recent_ids_sent_at + settled_after / 4;
        let is_short_list = self.flights.recent(cx.now, recent_period).take(MAX_PULLED + 1).count() <= MAX_PULLED;

        // A message enters the fingerprint when it is settled, which happens at slightly different times on each
        // member. A message of about that age can cause a mismatch although nothing is missing, so no ids are sent
        // then.
        let skew = timing::skew(settled_after);
        let is_near_settling = |flight: &Flight| {
            let settles_at = flight.accepted_at + settled_after;
            cx.now + skew >= settles_at && cx.now <= settles_at + skew
        };
        let mut recent = self.flights.recent(cx.now, recent_period).map(|(_, flight)| flight);
        if is_due && is_short_list && !recent.any(is_near_settling) {
            self.recent_ids_sent_at = cx.now;
            self.intents.push(cx.stats, Target::to(to.clone()), Intent::Recent);
        }
    }

    /// Writes the topics that this node wants, and the ids of its latest messages.
    pub(super) fn write_recent(&mut self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        self.write_asked(packet);
        let mut recent = self.flights.recent(cx.now, timing::recent(cx));
        _ = packet.section(tag::MESSAGE_RECENT, |w| recent.try_for_each(|(_, flight)| flight.short.write(w)));
    }

    /// Handles the ids of a member's latest messages. This node sends the member the messages that the list lacks. If
    /// the list has a message that this node lacks, this node sends its own list in return.
    pub(super) fn handle_recent(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &P,
        interests: &Interests,
        ids: List<'_, ShortId>,
    ) {
        let listed: SmallVec<[ShortId; 16]> = ids.iter().take(MAX_PULLED).collect();

        // Skip young messages, which may still be in flight to the member. Also skip those that were already old when
        // they arrived here: the member probably got them too long ago to list them.
        let settled_after = timing::settled_after(cx);
        let should_be_listed = |flight: &Flight| cx.now >= flight.accepted_at + settled_after && !flight.settled;
        // The member's list may cover a shorter period than this node's, so compare only the newer half of this node's
        // period.
        let recent = self.flights.recent(cx.now, timing::recent(cx) / 2).filter(|(_, flight)| should_be_listed(flight));
        let missing_at_peer = recent.filter(|(_, flight)| !listed.contains(&flight.short)).map(|(place, _)| place);
        let places: SmallVec<[MessagePlace; 4]> = missing_at_peer.take(MAX_SMALL_RESPONSE_MESSAGES).collect();
        self.send_places(cx, Target::to(from.clone()), places, interests);

        if listed.iter().any(|id| self.log.history.find_short(*id).is_none()) {
            self.send_recent_ids(cx, from);
        }
    }

    /// Handles a digest that asks for this node's digest in return.
    pub(super) fn handle_compare(&mut self, cx: &mut Cx<'_, P>, from: &P, digest: List<'_, Announcement>) {
        self.handle_digest(cx, from, digest);
        if self.log.has_former_to_announce() {
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::FormerDigest);
        }
        self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: false });
    }
}

/// Whether an origin is this node in its current run or a later one. The messages of its earlier runs are pulled like
/// those of any other member, because the restart has lost them here.
fn is_current_or_later_run<P: Peer>(cx: &Cx<'_, P>, origin: Identity) -> bool {
    origin.id == cx.me.id && origin.generation >= cx.me.generation
}
