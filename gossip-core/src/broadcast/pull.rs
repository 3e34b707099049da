//! Pull repairs what push has missed. Probes carry a fingerprint of the messages that a member keeps. If two differ,
//! the members compare their recent messages, then the ranges of each origin, and ask for what they missed
//! (anti-entropy in the sense of Demers et al., PODC 1987).

use gossip_collections::{SmallVec, backoff};

use super::accept::Arrival;
use super::log::Keeping;
use super::log::history::LeaveOut;
use super::message::MessagePlace;
use super::overlay::slots::LinkSlot;
use super::push::flights::Flight;
use super::topics::interests::Interests;
use super::{Broadcast, Intent, MessageId, timing};
use crate::config::BroadcastMode;
use crate::identity::Identity;
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::{Announcement, Message as WireMessage, ShortId, Wanted};
use crate::wire::{Item as _, List, Writer, tag};

/// Maximum number of origins in a request.
const MAX_WANTED: usize = 32;
/// Maximum number of messages in the answer to a request.
pub(crate) const MAX_PULLED: usize = 64;
/// Maximum number of messages in a small answer, which goes in datagrams.
const MANY_PULLED: usize = 16;
/// Maximum number of times that the time between two comparisons doubles while nothing new comes.
const MAX_DOUBLINGS: u32 = 5;
/// Number of messages of a full answer that may be lost before the next ones are asked for at once.
const TOLERATED_LOSSES: usize = 8;
/// Number of origins that a digest has room for, at least.
const MIN_DIGEST_ORIGINS: usize = 32;

impl<P: Peer> Broadcast<P> {
    /// Handles messages with full ids: answers to a pull, and messages for random members.
    pub(super) fn handle_messages(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        messages: List<'_, WireMessage<'_>>,
    ) {
        let slot = from.row.and_then(|row| self.links.find(row));
        let mut had = SmallVec::new();
        for wire in messages.iter() {
            let id = MessageId::new(wire.origin, wire.sequence);
            // The look-up comes before the payload is touched.
            if self.find_left_out(id).is_some_and(|place| self.fill(cx, place, &wire, slot)) {
                continue;
            }
            if self.log.knows(id) || is_own(cx, wire.origin) {
                cx.stats.broadcast_duplicates += 1;
                if cx.config.broadcast.mode == BroadcastMode::Rumour {
                    had.push(ShortId::of(cx.hashes.short(wire.origin), wire.sequence));
                }
                continue;
            }
            self.receive(cx, id, &wire, &Arrival { from: from.addr, slot, pushed: false });
            self.go_on(cx, from.addr);
        }
        if !had.is_empty() && from.is_known() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Feedback(had));
        }
    }

    pub(super) fn write_messages(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
    ) {
        let rest = &places[self.write_places(cx, places, packet, &|_| None)..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::Messages(SmallVec::from_slice(rest)));
        }
    }

    /// Writes messages without their content.
    pub(super) fn write_names(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
    ) {
        let key = cx.hashes;
        let rest = &places[self.write_places(cx, places, packet, &|message| Some(key.topic(message.topic())))..];
        if !rest.is_empty() {
            self.intents.push(cx.stats, to.clone(), Intent::Names(SmallVec::from_slice(rest)));
        }
    }

    /// Writes the first of these messages, as many as fit. Returns how many are done with.
    pub(super) fn write_places(
        &self,
        cx: &mut Cx<'_, P>,
        places: &[MessagePlace],
        packet: &mut Writer<'_>,
        leave_out: LeaveOut<'_>,
    ) -> usize {
        let (mut done, mut outdated) = (0, 0);
        packet.list(tag::MESSAGES, |w| {
            // Messages that have left the history are skipped.
            while let Some(place) = places.get(done) {
                if let Some(message) = self.log.history.to_wire(cx.now, *place, leave_out) {
                    message.write(w)?;
                    done += 1;
                    return Ok(true);
                }
                done += 1;
                outdated += 1;
            }
            Ok(false)
        });
        cx.stats.broadcast_outdated += outdated;
        cx.stats.broadcast_unfit += u64::from(done == 0 && !places.is_empty());
        // A message that does not fit into a packet of its own is skipped, too.
        done.max(1).min(places.len())
    }

    /// Answers a graft with full ids: the neighbour does not know the short names, or the content was left out for it.
    pub(super) fn handle_graft_named(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        slot: LinkSlot,
        ids: List<'_, ShortId>,
    ) {
        let mut places: SmallVec<[MessagePlace; 4]> =
            ids.iter().take(MAX_PULLED).filter_map(|id| self.log.history.find_short(id)).collect();
        // Content that was left out here as well has to come from other members.
        places.retain(|place| self.log.history.left_out(*place).is_none() && self.may_graft(cx, slot, *place));
        for place in &places {
            if let Some(flight) = self.flights.get_mut(*place) {
                flight.have.insert(slot);
                flight.pending.remove(slot);
            }
        }
        if !places.is_empty() {
            self.intents.push(cx.stats, Target::to(from.addr.clone()), Intent::Messages(places));
        }
    }

    /// Counts the messages of a full answer. There are probably more, so this node compares again when it has them.
    fn go_on(&mut self, cx: &mut Cx<'_, P>, from: &P) {
        if let Some((_, left)) = self.pulling.as_mut().filter(|(asked, left)| asked == from && *left > TOLERATED_LOSSES)
        {
            *left -= 1;
            if *left == TOLERATED_LOSSES {
                self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: true });
            }
        }
    }

    pub(super) fn handle_digest(&mut self, cx: &mut Cx<'_, P>, from: &P, digest: List<'_, Announcement>) {
        let mut wanted = SmallVec::new();
        let mut total = 0;
        // The member has answered, so nothing that it was asked for is on its way.
        let has_answered =
            self.pulling.as_ref().is_some_and(|(asked, left)| asked == from && *left == TOLERATED_LOSSES);
        if !self.catch_up.allows(cx.now) {
            cx.stats.broadcast_catch_up_waits += 1;
            return;
        }
        for announcement in digest.iter() {
            let Announcement { origin: of, first, last } = announcement;
            if is_own(cx, of) {
                continue;
            }
            if wanted.len() >= MAX_WANTED {
                break;
            }
            let config = &cx.config.broadcast;
            let patience = if config.mode.compares() { config.gossip_interval } else { timing::settled_after(cx) };
            let (now, known) = (cx.now, cx.table.find(of.id).is_some());
            let Some(origin) = self.log.origin(now, &Keeping::new(cx), known, of) else { continue };
            if origin.from == 0 {
                origin.begin(first);
                origin.history = last;
            }
            if cx.table.find_addr(from).is_some_and(|row| cx.table.row(row).member == of) {
                origin.note_first_kept(now, first);
            }
            let mut holes = origin.missing(first, last).peekable();
            let Some(first) = holes.peek().copied() else { continue };
            // Messages that another member was asked for may be on their way.
            if !has_answered && origin.asked.is_some_and(|asked| now < asked + patience) {
                continue;
            }
            // A few messages may be missing here and there among thousands.
            let mut count = 0;
            while let Some(first) = holes.next_if(|_| count < MAX_PULLED && wanted.len() < MAX_WANTED) {
                let more = core::iter::from_fn(|| holes.next_if(|at| *at - first <= 64));
                let more = more.fold(0, |bits, at| bits | 1 << (at - first - 1));
                let one = Wanted { origin: of, first, more };
                count += one.sequences().count();
                wanted.push(one);
            }
            drop(holes);
            origin.asked = Some(now);
            // A newcomer has time for the history, most of which is old news of the key-value store.
            total += if first >= origin.from && first > origin.history { count } else { 0 };
            cx.stats.broadcast_pulls += count as u64;
            self.catch_up.spend(count * self.log.history.usual_bytes());
        }
        if total >= MAX_PULLED {
            self.pulling = Some((from.clone(), MAX_PULLED));
        } else if has_answered {
            self.pulling = None;
        }
        if !wanted.is_empty() {
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::Pull(wanted));
        }
    }

    pub(super) fn handle_pull(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &P,
        interests: &Interests,
        wanted: List<'_, Wanted>,
    ) {
        let ids = wanted.iter().flat_map(|one| one.sequences().map(move |at| MessageId::new(one.origin, at)));
        let places = ids.take(4 * MAX_PULLED).filter_map(|id| self.log.history.find(id)).take(MAX_PULLED);
        let places: SmallVec<[MessagePlace; 4]> = places.collect();
        if !places.is_empty() {
            let many = places.len() > MANY_PULLED;
            let to = if many { Target::patient(cx, from.clone()) } else { Target::to(from.clone()) };
            self.send_places(cx, to, places, interests);
        }
    }

    /// Compares messages with a member if the fingerprint on its probe differs.
    pub(super) fn handle_fingerprint(&mut self, cx: &mut Cx<'_, P>, from: &P, fingerprint: u32) {
        if self.log.agrees(cx.now, &Keeping::new(cx), fingerprint) {
            self.differed = None;
            return;
        }
        let age = cx.now.since(*self.differed.get_or_insert(cx.now));
        let settled_after = timing::settled_after(cx);
        // Some differences stay until the messages are forgotten: a restarted node lacks those of its earlier
        // generation. So members compare less and less often while nothing new comes (Trickle, RFC 6206). Only when all
        // origins were told in vain, the time doubles.
        let round = 1 + (self.log.origins() / MIN_DIGEST_ORIGINS) as u32;
        let pace = backoff(settled_after, self.vain / round, MAX_DOUBLINGS);
        if cx.now >= self.told_recent + pace / 4 {
            self.tell_recent(cx, from);
        }
        // An old difference may be another one by now, so messages in transit get time to arrive.
        if age > settled_after * 25 {
            self.differed = Some(cx.now);
        } else if age >= timing::skew(settled_after) && cx.now >= self.compared + pace {
            self.compared = cx.now;
            self.vain = self.vain.saturating_add(1);
            self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: true });
        }
    }

    pub(super) fn write_fingerprint(&mut self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        let fingerprint = self.log.fingerprint(cx.now, &Keeping::new(cx));
        _ = packet.section(tag::MESSAGE_FINGERPRINT, |w| w.u32(fingerprint));
    }

    /// Sends the ids of recent messages. They mostly include the difference, so that not everything has to be compared.
    fn tell_recent(&mut self, cx: &mut Cx<'_, P>, to: &P) {
        // Other members count a message as old enough a little sooner or later.
        let (aged, skew, age) =
            (timing::settled_after(cx), timing::skew(timing::settled_after(cx)), timing::recent(cx));
        let edge = |flight: &Flight| cx.now + skew >= flight.since + aged && cx.now <= flight.since + aged + skew;
        let mut recent = self.flights.recent(cx.now, age).map(|(_, flight)| flight);
        let few = self.flights.recent(cx.now, age).take(MAX_PULLED + 1).count() <= MAX_PULLED;
        if cx.now >= self.told_recent + aged / 4 && few && !recent.any(edge) {
            self.told_recent = cx.now;
            self.intents.push(cx.stats, Target::to(to.clone()), Intent::Recent);
        }
    }

    pub(super) fn write_recent(&mut self, cx: &Cx<'_, P>, packet: &mut Writer<'_>) {
        self.write_asked(packet);
        let mut recent = self.flights.recent(cx.now, timing::recent(cx));
        _ = packet.section(tag::MESSAGE_RECENT, |w| recent.try_for_each(|(_, flight)| flight.short.write(w)));
    }

    /// Handles the ids of a member's recent messages: sends it what it lacks, and this node's ids if it has more.
    pub(super) fn handle_recent(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &P,
        interests: &Interests,
        ids: List<'_, ShortId>,
    ) {
        let known: SmallVec<[ShortId; 16]> = ids.iter().take(MAX_PULLED).collect();
        // Younger messages are on their way. Others had the settled ones long before, so they do not list them.
        let aged = timing::settled_after(cx);
        let due = |flight: &Flight| cx.now >= flight.since + aged && !flight.settled;
        // Other members list the messages of at least half that time.
        let recent = self.flights.recent(cx.now, timing::recent(cx) / 2).filter(|(_, flight)| due(flight));
        let lacking = recent.filter(|(_, flight)| !known.contains(&flight.short)).map(|(place, _)| place);
        let places: SmallVec<[MessagePlace; 4]> = lacking.take(MANY_PULLED).collect();
        self.send_places(cx, Target::to(from.clone()), places, interests);
        if known.iter().any(|id| self.log.history.find_short(*id).is_none()) {
            self.tell_recent(cx, from);
        }
    }

    /// Handles a digest that asks for this node's digest in return.
    pub(super) fn handle_compare(&mut self, cx: &mut Cx<'_, P>, from: &P, digest: List<'_, Announcement>) {
        self.handle_digest(cx, from, digest);
        self.intents.push(cx.stats, Target::to(from.clone()), Intent::Digest { wants_answer: false });
    }
}

/// Whether a sender is this node. A former generation of it is not: its messages are lost here, but not elsewhere.
fn is_own<P: Peer>(cx: &Cx<'_, P>, sender: Identity) -> bool {
    sender.id == cx.me.id && sender.generation >= cx.me.generation
}
