//! Handles the traffic from neighbours: pushed messages, acks, announcements and requests.
//!
//! See [`crate::broadcast`] for the terms.

use crate::broadcast::accept::LastHop;
use crate::broadcast::message::HistoryIndex;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::broadcast::{Broadcast, MessageId};
use crate::peer::Peer;
use crate::protocol::{Cx, Source, Target};
use crate::wire::broadcast::{Pushed, Section, ShortId};
use crate::wire::overlay::LinkKind;
use crate::wire::{List, tag};

impl<P: Peer> Broadcast<P> {
    /// Acks each pushed message, and stores and forwards the new ones. `slot` is `None` if this node has no link to the
    /// sender.
    fn handle_pushed(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        slot: Option<LinkSlot>,
        pushed: List<'_, Pushed<'_>>,
    ) {
        for wire in pushed.iter() {
            let short_id = ShortId::of(wire.origin, wire.sequence);
            // Check for a duplicate before copying the payload. Compare the sequence number too, because 4-byte short
            // ids can collide when there are many thousands of messages.
            let is_same =
                |index: &HistoryIndex| self.log.history.id(*index).is_some_and(|id| id.sequence == wire.sequence);
            if let Some(index) = self.log.history.find_short(short_id).filter(is_same) {
                if self.log.history.omitted(index).is_some() && self.fill(cx, index, &wire, slot) {
                    if let Some(slot) = slot {
                        self.acknowledge(cx, slot, tag::PUSH_ACK, short_id);
                    }
                    continue;
                }
                match slot {
                    Some(slot) => self.handle_duplicate(cx, slot, index, short_id),
                    None => cx.stats.broadcast_duplicates += 1,
                }
                continue;
            }

            let Some(row) = cx.table.find_only_short(wire.origin) else {
                // The origin's short name is unknown or ambiguous here, so ask for the message with its full id.
                if let Some(slot) = slot {
                    self.send_control(cx, slot, tag::GRAFT_NAMED, short_id);
                }
                continue;
            };

            let id = MessageId::new(cx.table.row(row).member, wire.sequence);
            if let Some(slot) = slot {
                self.acknowledge(cx, slot, tag::PUSH_ACK, short_id);
            }
            if self.log.knows(id) || id.origin == cx.me.id {
                cx.stats.broadcast_duplicates += 1;
                continue;
            }
            self.receive(cx, id, &wire, &LastHop { from: from.addr, slot, pushed: true });
            self.pull_overdue(cx, from, id);
        }
    }

    /// Handles a duplicate message. If it arrived over a link outside the tree, responds with PRUNE, which tells the
    /// neighbour to stop pushing over that link. A retransmission is only acked again.
    fn handle_duplicate(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, index: HistoryIndex, short_id: ShortId) {
        cx.stats.broadcast_duplicates += 1;
        if self.is_manifest(index) {
            self.bulk.handle_confirmation_query(cx.now, slot, short_id);
        }

        let mut is_retransmission = false;
        if let Some(flight) = self.flights.get_mut(index) {
            is_retransmission = flight.holders.contains(slot) && !flight.pending.contains(slot);
            flight.holders.insert(slot);
        }
        let is_tree_link = self.tree.branches(&self.links).contains(slot);
        let tag = if is_tree_link || is_retransmission { tag::PUSH_ACK } else { tag::PRUNE };
        self.acknowledge(cx, slot, tag, short_id);
    }

    /// Handles a section that only neighbours may send. The sender may mistakenly believe that it is a neighbour.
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
            // Tell the sender that there is no link, but only once per packet.
            let already_told = self.last_rejected.replace((cx.now, row)) == Some((cx.now, row));
            if !already_told && !self.awaits(row) {
                self.send_link_control(cx, Target { row: Some(row), ..Target::answer(from) }, LinkKind::Drop, 0);
            }
            // Pushed messages are still accepted, because the sender may not know yet that the link is gone.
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
            Section::Interests(advertised) => self.handle_interests(cx, slot, &advertised),
            Section::Push(pushed) => self.handle_pushed(cx, from, Some(slot), pushed),
            Section::Ack(ids) => ids.iter().for_each(|id| self.on_ack(cx, slot, id)),
            Section::Prune(ids) => self.handle_pruned(cx, slot, ids),
            Section::IHave(ids) => self.handle_announced(cx, slot, ids, false),
            Section::Ask(ids) => self.handle_announced(cx, slot, ids, true),
            Section::Graft(ids) => ids.iter().for_each(|id| self.handle_graft(cx, slot, id)),
            Section::GraftNamed(ids) => self.handle_graft_named(cx, from, slot, ids),
            _ => (),
        }
    }

    /// Handles PRUNE: the neighbour already had these messages, and does not consider the link part of the tree. This
    /// node stops treating the neighbour as a child, and sends it a new tree advert.
    fn handle_pruned(&mut self, cx: &mut Cx<'_, P>, slot: LinkSlot, ids: List<'_, ShortId>) {
        for id in ids.iter() {
            self.on_ack(cx, slot, id);
        }
        if let Some(link) = self.links.get_mut(slot) {
            link.child = false;
            link.last_sent = None;
            self.tree.dirty = true;
        }
    }
}
