//! Sections from neighbours, and the packets written for them.

use crate::broadcast::accept::Arrival;
use crate::broadcast::message::MessagePlace;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::broadcast::{Broadcast, MessageId};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::{Pushed, Section, ShortId};
use crate::wire::overlay::LinkKind;
use crate::wire::{List, tag};

impl<P: Peer> Broadcast<P> {
    fn handle_pushed(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        slot: Option<LinkSlot>,
        pushed: List<'_, Pushed<'_>>,
    ) {
        for wire in pushed.iter() {
            let short = ShortId::of(wire.origin, wire.sequence);
            // The look-up comes before the payload is touched, so that a copy costs little.
            // Among many thousands of messages two may share a short id.
            let is_same =
                |place: &MessagePlace| self.log.history.id(*place).is_some_and(|id| id.sequence == wire.sequence);
            if let Some(place) = self.log.history.find_short(short).filter(is_same) {
                if self.log.history.left_out(place).is_some() && self.fill(cx, place, &wire, slot) {
                    slot.into_iter().for_each(|slot| self.acknowledge(cx, slot, tag::PUSH_ACK, short));
                    continue;
                }
                match slot {
                    Some(slot) => self.handle_copy(cx, slot, place, short),
                    None => cx.stats.broadcast_duplicates += 1,
                }
                continue;
            }
            let Some(row) = cx.table.find_only_short(wire.origin) else {
                slot.into_iter().for_each(|slot| self.note(cx, slot, tag::GRAFT_NAMED, short));
                continue;
            };
            let id = MessageId::new(cx.table.row(row).member, wire.sequence);
            slot.into_iter().for_each(|slot| self.acknowledge(cx, slot, tag::PUSH_ACK, short));
            if self.log.knows(id) || id.origin == cx.me.id {
                cx.stats.broadcast_duplicates += 1;
                continue;
            }
            self.receive(cx, id, &wire, &Arrival { from: from.addr, slot, pushed: true });
            self.pull_overdue(cx, from, id);
        }
    }

    /// Handles a copy of a known message. Answers PRUNE if the link is no branch of the tree, except to a repeat.
    fn handle_copy(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, place: MessagePlace, short: ShortId) {
        cx.stats.broadcast_duplicates += 1;
        self.lazy.came_again(cx.now, short);
        if self.is_manifest(place) {
            self.bulk.handle_question(cx.now, slot, short);
        }
        let mut again = false;
        if let Some(flight) = self.flights.get_mut(place) {
            again = flight.have.contains(slot) && !flight.pending.contains(slot);
            flight.have.insert(slot);
        }
        let branch = self.tree.branches(&self.links).contains(slot);
        let tag = if branch || again { tag::PUSH_ACK } else { tag::PRUNE };
        self.acknowledge(cx, slot, tag, short);
    }

    /// Handles a section that only neighbours may send. The sender may wrongly take this node for its neighbour.
    pub(in crate::broadcast) fn handle_neighbour(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        section: Section<'_>,
    ) {
        let Some(row) = from.row.filter(|row| cx.table.is_live_at(*row, from.addr)) else {
            cx.stats.broadcast_strangers += 1;
            return;
        };
        let Some(slot) = self.links.find(row) else {
            cx.stats.broadcast_strangers += 1;
            // All sections of a packet get one answer.
            let told = self.last_rejected.replace((cx.now, row)) == Some((cx.now, row));
            if !told && !self.awaits(row) {
                self.tell_link(cx, Target { row: Some(row), ..Target::answer(from) }, LinkKind::Drop, 0);
            }
            // The message counts all the same: the two ends of a link learn one after the other that the link is gone.
            if let Section::Push(pushed) = section {
                self.handle_pushed(cx, from, None, pushed);
            }
            return;
        };
        if let Some(link) = self.links.get_mut(slot) {
            link.heard = cx.now;
        }
        match section {
            Section::Advert(advert) => self.handle_advert(cx, slot, advert),
            Section::Interests(told) => self.handle_interests(cx, slot, &told),
            Section::Push(pushed) => self.handle_pushed(cx, from, Some(slot), pushed),
            Section::Ack(ids) => ids.iter().for_each(|id| self.acknowledged(cx, slot, id)),
            Section::Prune(ids) => self.handle_pruned(cx, slot, ids),
            Section::IHave(ids) => self.handle_announced(cx, slot, ids, false),
            Section::Ask(ids) => self.handle_announced(cx, slot, ids, true),
            Section::Graft(ids) => ids.iter().for_each(|id| self.handle_graft(cx, slot, id)),
            Section::GraftNamed(ids) => self.handle_graft_named(cx, from, slot, ids),
            _ => (),
        }
    }

    /// Handles PRUNE: the neighbour had the messages, and takes the link for no branch. A new advert settles it.
    fn handle_pruned(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, ids: List<'_, ShortId>) {
        ids.iter().for_each(|id| self.acknowledged(cx, slot, id));
        if let Some(link) = self.links.get_mut(slot) {
            link.child = false;
            link.told = None;
            self.tree.dirty = true;
        }
    }
}
