//! Eager push along links (Plumtree, Leitão et al., SRDS 2007). Neighbours acknowledge each message. Without an answer
//! it is sent once more, and then the neighbour is asked for it, so that redundancy follows the loss.

pub(super) mod flights;
pub(super) mod lazy;
mod neighbour;
pub(super) mod outbox;
mod pressure;
mod repeats;
mod send_window;

use core::cmp::Reverse;
use core::time::Duration;

use gossip_collections::SmallVec;

use self::flights::Due;
use super::message::MessagePlace;
use super::overlay::estimate::Path;
use super::overlay::slots::{LinkSlot, MAX_LINKS, Slots};
use super::{Broadcast, Intent};
use crate::broadcast::push::send_window::Measured;
use crate::lane::Lane;
use crate::path::size::SHORT;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::{Class, ShortId};
use crate::wire::tag;

/// Number of times that a message is sent to a neighbour without an acknowledgement, one more under high loss. After
/// that the neighbour is only asked whether it has the message, up to `TRIES` in total.
const SENDS: u8 = 2;
const TRIES: u8 = 6;
/// Maximum number of times that a neighbour can graft a message. Copies may be lost, but requests must come to an end.
pub(crate) const GRAFTS: u8 = 5;
/// Time for which acknowledgements are collected.
const ACK_DELAY: Duration = Duration::from_millis(4);
/// Minimum number of neighbours that an urgent message is pushed to.
const URGENT_FANOUT: usize = 3;

impl<P: Peer> Broadcast<P> {
    /// Pushes a new message to the neighbours that should get it at once.
    pub(super) fn push(&mut self, cx: &mut Cx<'_, P>, class: Class, place: MessagePlace, have: Slots) {
        let (begins_here, is_congested) = (have == Slots::default(), self.flights.window.is_congested());
        self.tree.dirty |= self.tree.load.count(cx.now, begins_here, is_congested, self.links.len());
        let branches = self.tree.branches(&self.links);
        // A manifest is one short message, however many parts follow it. So only the uplink shows their load.
        if self.bulk.is_busy() && cx.uplink.backlog.is_nearly_full(cx.now) {
            self.tree.dirty |= self.tree.load.note_full(cx.now, branches.len());
        }
        let mut to = branches;
        if class == Class::Urgent {
            to = to.and(self.shortest_besides(branches));
        }
        let topic = self.topic_of(cx, place);
        let to = to.without(have);
        // The order alternates, see `uplink`.
        let slots: SmallVec<[LinkSlot; MAX_LINKS]> =
            if is_ascending(place) { to.iter().collect() } else { to.iter().rev().collect() };
        for slot in slots {
            match topic {
                Some(topic) if !self.links.get(slot).is_some_and(|link| link.wanted.contains(topic)) => {
                    if branches.contains(slot) {
                        self.push_named(cx, slot, class, place);
                    }
                }
                Some(_) if self.is_fetched(place) => (),
                _ => self.push_to(cx, slot, class, place),
            }
        }
    }

    /// Returns the shortest links outside the tree, as many as an urgent message needs.
    fn shortest_besides(&self, branches: Slots) -> Slots {
        let mut others: SmallVec<[(Duration, LinkSlot); MAX_LINKS]> = SmallVec::new();
        others.extend(self.links.iter().map(|(slot, link)| (link.way.shortest, slot)));
        others.retain(|(_, slot)| !branches.contains(*slot));
        others.sort_unstable();
        others.iter().take(URGENT_FANOUT.saturating_sub(branches.len())).map(|(_, slot)| *slot).collect()
    }

    /// Pushes a message to a neighbour, which has to acknowledge it.
    pub(super) fn push_to(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, class: Class, place: MessagePlace) {
        let manifest = self.is_manifest(place).then(|| self.log.history.short(place)).flatten();
        manifest.into_iter().for_each(|short| self.bulk.await_confirmation(short, slot));
        if self.enqueue(cx, slot, class, place) {
            if manifest.is_some() && !self.bulk.will_order(cx.now, slot, self.flights.is_busy(cx.now)) {
                self.herald(slot, place);
            }
            self.flush(cx, slot);
        }
    }

    /// Notes a manifest that goes to a neighbour for the first time. Parts of the payload may follow it.
    fn herald(&mut self, slot: LinkSlot, place: MessagePlace) {
        if let Some(flight) = self.flights.get_mut(place).filter(|flight| flight.tries[usize::from(slot)] == 1) {
            self.heralded.extend(self.links.get(slot).map(|link| (flight.short, (link.row, Path::of(&link.way)))));
        }
    }

    /// Queues a message that a neighbour has to acknowledge. Returns false if it is queued already or has no room.
    pub(super) fn enqueue(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, class: Class, place: MessagePlace) -> bool {
        let Some(link) = self.links.get_mut(slot) else { return false };
        if self.flights.get_mut(place).is_some_and(|flight| flight.queued.contains(slot)) {
            return false;
        }
        if !link.outbox.push(class, place, self.log.history.bytes_of(place)) {
            cx.stats.broadcast_outbox_full += 1;
            return false;
        }
        self.outbox_peak = self.outbox_peak.max(link.outbox.waiting(class));
        let due = cx.now + self.flights.repeats.patience(link.way.retry_after(is_lossy(cx)));
        let is_measured = self.flights.repeats.is_measured;
        let Some(flight) = self.flights.get_mut(place) else { return true };
        let waits = flight.pending.contains(slot);
        flight.pending.insert(slot);
        flight.queued.insert(slot);
        flight.tries[usize::from(slot)] += 1;
        if flight.tries[usize::from(slot)] == 1 {
            self.log.history.push_one(place, true);
        }
        // A message that is grafted before it is acknowledged has a timer already.
        if !waits {
            // The uplink first carries what is queued. Before the first answer, that may include all copies.
            let copies = if is_measured { 0 } else { flight.pending.len() * self.log.history.bytes_of(place) };
            let behind = cx.uplink.backlog.bytes(cx.now) + copies as u64;
            self.flights.due.push(Reverse(Due { at: due, place, slot, behind }));
        }
        true
    }

    /// Sends a message that a neighbour asks for.
    pub(super) fn handle_graft(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, id: ShortId) {
        let Some(place) = self.log.history.find_short(id) else { return };
        let Some(class) = self.log.history.class(place) else { return };
        if self.may_graft(cx, slot, place) && self.flights.repeats.spend() {
            // The acknowledgement answers this copy, not an earlier question.
            self.flights.repeats.note(cx.now, place, slot, None);
            // A copy that was on its way is lost.
            self.flights.give_up(place, slot);
            self.push_to(cx, slot, class, place);
        }
    }

    /// Whether a neighbour may graft a message once more. Older messages are pulled by ranges.
    pub(super) fn may_graft(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, place: MessagePlace) -> bool {
        let Some(flight) = self.flights.get_mut(place) else { return false };
        let grafts = &mut flight.grafts[usize::from(slot)];
        let may = *grafts < GRAFTS;
        if may {
            *grafts += 1;
        } else {
            cx.stats.broadcast_grafts_refused += 1;
        }
        may
    }

    /// Queues a packet for a link, unless one is queued already or nothing may be sent now.
    pub(super) fn flush(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot) else { return };
        if !self.flights.window.has_room(slot) && !link.outbox.has_notes() {
            return;
        }
        if self.intents.is_full(Lane::Datagram) {
            // The messages go with the next packet for this link.
            return;
        }
        if !core::mem::replace(&mut link.outbox.queued, true) {
            let to = Target { row: Some(link.row), ..Target::to(link.addr.clone()) };
            self.intents.push(cx.stats, to, Intent::Outbox(slot));
        }
    }

    /// Sends messages that had to wait for the window.
    fn flush_waiting(&mut self, cx: &mut Cx<'_, P>) {
        for slot in self.flights.window.take_waiting().iter() {
            if self.links.get(slot).is_some_and(|link| link.outbox.has_messages()) {
                self.flush(cx, slot);
            }
        }
    }

    /// Drops queued pushes to a neighbour with a new parent, which pushes them instead. They are still announced.
    pub(super) fn call_back(&mut self, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot) else { return };
        for place in link.outbox.call_back(Class::Normal) {
            let Some(flight) = self.flights.get_mut(place) else { continue };
            flight.queued.remove(slot);
            flight.pending.remove(slot);
            flight.overdue.remove(slot);
            self.flights.give_up(place, slot);
        }
    }

    /// Queues a short id for a neighbour, in the section with this tag.
    pub(super) fn note(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, tag: u8, id: ShortId) {
        if self.keep_note(cx, slot, tag, id) {
            self.flush(cx, slot);
        }
    }

    fn keep_note(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, tag: u8, id: ShortId) -> bool {
        let Some(link) = self.links.get_mut(slot) else { return false };
        let kept = link.outbox.note(tag, id);
        cx.stats.broadcast_notes_full += u64::from(!kept);
        kept
    }

    /// Acknowledges a message that a neighbour pushed.
    pub(super) fn acknowledge(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, tag: u8, id: ShortId) {
        if !self.flights.is_busy(cx.now) {
            self.note(cx, slot, tag, id);
        } else if self.keep_note(cx, slot, tag, id) {
            self.flights.collect(slot, cx.now + ACK_DELAY);
        }
    }

    /// Sends the acknowledgements that were collected.
    pub(super) fn send_collected(&mut self, cx: &mut Cx<'_, P>) {
        if self.flights.collected_at.take_if(|at| *at <= cx.now).is_some() {
            let collecting = core::mem::take(&mut self.flights.collecting);
            collecting.iter().for_each(|slot| self.flush(cx, slot));
        }
    }

    /// Handles the news that a neighbour has a message.
    pub(super) fn acknowledged(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, id: ShortId) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.heard = cx.now;
        let Some(place) = self.log.history.find_short(id) else { return };
        let Some(flight) = self.flights.get_mut(place) else { return };
        if !flight.have.contains(slot) {
            self.log.history.acknowledge(place);
            if let Some(took) = flight.took(cx.now, slot) {
                cx.answered(link.row, took);
            }
        }
        flight.have.insert(slot);
        if flight.pending.contains(slot) {
            flight.pending.remove(slot);
            // An acknowledgement does not show which copy it belongs to (Karn and Partridge, SIGCOMM 1987).
            let once = flight.tries[usize::from(slot)] == 1 && flight.grafts[usize::from(slot)] == 0;
            self.flights.repeats.earn();
            if let Some(took) =
                self.flights.repeats.answered(cx.now, place, slot, &link.way, cx.uplink.backlog.jitter())
            {
                self.flights.repeats.was_hasty(took, link.way.timeout());
                link.way.sample_queue(took);
            }
            let Some(flight) = self.flights.get_mut(place) else { return };
            let took = (!flight.late.contains(slot)).then(|| cx.now.since(flight.since));
            if let Some(took) = took.filter(|_| once) {
                let (place, copies) = order(place, slot, &flight.tries);
                self.tree.load.uplink.sample(place, copies, link.way.lateness(took));
            }
            let measured = self.flights.handle_ack(cx.now, place, slot, (link.way.shortest, cx.uplink.jitter * 2));
            if let Some(Measured { late, queued, .. }) = measured.filter(|_| once) {
                cx.uplink.backlog.measure(cx.now, queued, late);
            }
            let measured = measured.map(|measured| measured.took);
            if self.tree.load.is_high() {
                measured.into_iter().for_each(|took| link.way.sample_queue(took));
            } else if let Some(took) = took.or(measured).filter(|_| once) {
                link.way.sample_queue(took);
            }
            self.flush_waiting(cx);
        } else if let Some(took) = self.flights.repeats.answered_again(place, slot) {
            self.flights.repeats.was_hasty(took, link.way.timeout());
            link.way.sample_late(took);
        }
    }

    /// Looks after messages that were not acknowledged in time.
    pub(super) fn repeat_pushes(&mut self, cx: &mut Cx<'_, P>) {
        while let Some(Reverse(Due { at, place, slot, behind })) = self.flights.due.peek().copied() {
            if at > cx.now {
                break;
            }
            self.flights.due.pop();
            let at = at + cx.uplink.backlog.wait_behind(behind);
            if at > cx.now && self.flights.get_mut(place).is_some_and(|flight| flight.pending.contains(slot)) {
                self.flights.expect(at, place, slot);
            } else {
                self.repeat_push(cx, place, slot);
            }
        }
        self.flush_waiting(cx);
    }

    /// Sends a message again to a neighbour that has not acknowledged it, or asks whether it arrived.
    fn repeat_push(&mut self, cx: &mut Cx<'_, P>, place: MessagePlace, slot: LinkSlot) {
        let Some(link) = self.links.get_mut(slot) else { return };
        let timeout = self.flights.repeats.patience(link.way.retry_after(is_lossy(cx)));
        let Some(flight) = self.flights.get_mut(place).filter(|flight| flight.pending.contains(slot)) else { return };
        if flight.queued.contains(slot) {
            flight.overdue.insert(slot);
            return;
        }
        let (tries, short, since) = (flight.tries[usize::from(slot)], flight.short, flight.since);
        let is_first = tries == 1 && !flight.late.contains(slot);
        if is_first && since + timeout > cx.now {
            // The timeout has grown meanwhile: the path has changed, or has a queue.
            self.flights.expect(since + timeout, place, slot);
            return;
        }
        if tries >= TRIES {
            flight.pending.remove(slot);
            self.flights.give_up(place, slot);
            if link.heard <= since {
                self.lose_link(cx, slot);
            }
            return;
        }
        let Some(class) = self.log.history.class(place) else { return self.flights.give_up(place, slot) };
        let is_silent = link.heard <= since;
        self.lazy.hasten(cx);
        self.flights.repeats.note(cx.now, place, slot, is_first.then_some(since));
        if tries < SENDS + u8::from(cx.table.loss.is_high()) && self.may_repeat() {
            self.flights.give_up(place, slot);
            self.flights.get_mut(place).into_iter().for_each(|flight| flight.pending.remove(slot));
            return self.push_to(cx, slot, class, place);
        }
        if tries == SENDS && self.log.history.bytes_of(place) > SHORT {
            self.links.get(slot).into_iter().for_each(|link| cx.table.doubt_path(link.row));
        }
        self.flights.get_mut(place).into_iter().for_each(|flight| flight.tries[usize::from(slot)] += 1);
        self.flights.expect(cx.now + timeout * (1 << (tries - 1)), place, slot);
        self.note(cx, slot, tag::ASK, short);
        if is_silent {
            self.check(cx, slot);
        }
    }

    /// Whether a late message may be sent again at once. Under load it is more likely late than lost.
    fn may_repeat(&mut self) -> bool {
        !self.tree.load.is_high() && !self.flights.window.is_congested() && self.flights.repeats.spend()
    }
}

/// Whether many packets are lost, so that repairs should begin early. Behind queues they would only add to the delay.
fn is_lossy<P: Peer>(cx: &Cx<'_, P>) -> bool {
    cx.table.loss.is_high() && !cx.uplink.shows_queues(cx.now)
}

/// Whether the copies of a message leave in the order of the links, rather than in reverse.
fn is_ascending(place: MessagePlace) -> bool {
    place % 2 == 0
}

/// Returns the position of a neighbour's copy among all copies of a message, and their number.
fn order(place: MessagePlace, slot: LinkSlot, tries: &[u8; MAX_LINKS]) -> (usize, usize) {
    let copies = tries.iter().filter(|tries| **tries > 0).count();
    let before = tries[..usize::from(slot)].iter().filter(|tries| **tries > 0).count();
    (if is_ascending(place) { before } else { (copies - 1).saturating_sub(before) }, copies)
}
