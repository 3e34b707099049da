//! The send queue (*outbox*) of a link. It holds messages and control entries, such as acks and requests, and coalesces
//! them into as few packets as possible. Each control entry is the short id of a message.
//!
//! A message's *class* is its priority. See [`crate::broadcast`] for the other terms.

use alloc::vec::Vec;

use gossip_collections::VecDeque;

use crate::broadcast::Broadcast;
use crate::broadcast::log::history::{ContentFilter, History};
use crate::broadcast::message::{HistoryIndex, Message};
use crate::broadcast::overlay::slots::LinkSlot;
use crate::broadcast::topics::interests::Interests;
use crate::budget::Budget;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::stats::Stats;
use crate::time::Instant;
use crate::wire::broadcast::{Class, ShortId};
use crate::wire::{Item as _, Writer, tag};

/// Maximum number of messages of each class, and of short ids of each kind, queued for a link.
pub(crate) const MAX_WAITING: usize = 4096;

/// The kinds of control entry, such as acks and requests. They are written into a packet in this order, before any
/// messages.
const CONTROL_TAGS: [u8; 5] = [tag::PUSH_ACK, tag::PRUNE, tag::GRAFT, tag::GRAFT_NAMED, tag::ASK];

/// Controls which messages are sent to a neighbour, and when.
pub(crate) trait SendGate {
    /// Whether the send window allows another message.
    fn has_capacity(&mut self) -> bool;
    /// Whether the neighbour may still need the message. If not, the message is skipped.
    fn is_needed(&mut self, index: HistoryIndex) -> bool;
    /// Records that a message was written, or was dropped because it could not be written.
    fn written(&mut self, index: HistoryIndex);
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// History indices and sizes of the queued messages, by class.
    messages: [VecDeque<(HistoryIndex, u32)>; Class::ALL.len()],
    /// Counter (modulo 8) that selects which priority class goes first in a packet, so that no class starves. It
    /// advances only when messages of several classes are queued.
    turn: u8,
    /// Size of the queued messages in bytes.
    queued_bytes: usize,
    lists: [Vec<ShortId>; CONTROL_TAGS.len()],
    announced: Vec<ShortId>,
    /// Whether a packet is already scheduled for this outbox, as an `Intent::Outbox`.
    pub(crate) queued: bool,
}

impl Outbox {
    /// Queues a message of the given size. Returns false if the queue is full.
    pub(crate) fn push(&mut self, class: Class, index: HistoryIndex, bytes: usize, budget: &Budget) -> bool {
        let queue = &mut self.messages[class as usize];
        let room = queue.len() < budget.cap(MAX_WAITING);
        if room {
            queue.push_back((index, bytes as u32));
            self.queued_bytes += bytes;
        }
        room
    }

    /// Drains the queued messages of a class.
    pub(crate) fn take_queued(&mut self, class: Class) -> impl Iterator<Item = HistoryIndex> + use<> {
        let waiting = core::mem::take(&mut self.messages[class as usize]);
        self.queued_bytes -= waiting.iter().map(|(_, bytes)| *bytes as usize).sum::<usize>();
        waiting.into_iter().map(|(index, _)| index)
    }

    /// Number of queued messages of a class.
    pub(crate) fn waiting(&self, class: Class) -> usize {
        self.messages[class as usize].len()
    }

    /// Size of the queued messages in bytes.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Returns the message of a class that has waited longest.
    pub(crate) fn first(&self, class: Class) -> Option<HistoryIndex> {
        self.messages[class as usize].front().map(|(index, _)| *index)
    }

    /// Queues a short id for the section with this tag. Returns false if the queue is full.
    pub(crate) fn push_control(&mut self, tag: u8, id: ShortId, budget: &Budget) -> bool {
        let list = match CONTROL_TAGS.iter().position(|of| *of == tag) {
            Some(at) => &mut self.lists[at],
            None => &mut self.announced,
        };
        let room = list.len() < budget.cap_small(MAX_WAITING);
        if room {
            list.push(id);
        }
        room
    }

    pub(crate) fn has_messages(&self) -> bool {
        self.messages.iter().any(|waiting| !waiting.is_empty())
    }

    /// Whether any control entries or announcements are queued.
    pub(crate) fn has_control_entries(&self) -> bool {
        self.lists.iter().any(|ids| !ids.is_empty()) || !self.announced.is_empty()
    }

    /// Returns the order of the classes in the next packet. Urgent messages usually go first, but to prevent
    /// starvation, normal and bulk messages each lead one packet in eight.
    fn order(&mut self) -> [Class; Class::ALL.len()] {
        let [urgent, normal, bulk] = Class::ALL;
        if self.messages.iter().filter(|waiting| !waiting.is_empty()).count() > 1 {
            self.turn = (self.turn + 1) % 8;
        }
        match self.turn {
            4 => [normal, urgent, bulk],
            7 => [bulk, urgent, normal],
            _ => [urgent, normal, bulk],
        }
    }

    /// Fills an empty packet. A message that is too large even for an empty packet is dropped, to avoid blocking the
    /// queue. `omit` selects the messages whose content is omitted.
    pub(crate) fn write(
        &mut self,
        now: Instant,
        history: &History,
        packet: &mut Writer<'_>,
        stats: &mut Stats,
        omit: ContentFilter<'_>,
        gate: &mut impl SendGate,
    ) {
        let before = packet.len();
        for (tag, list) in CONTROL_TAGS.iter().zip(&mut self.lists) {
            write_ids(packet, *tag, list);
        }
        let mut order = self.order().into_iter();
        let mut class = order.next();
        packet.list(tag::PUSH, |w| {
            while let Some(of) = class {
                let waiting = &mut self.messages[of as usize];
                let Some((index, bytes)) = waiting.front().copied() else {
                    class = order.next();
                    continue;
                };
                let needed = gate.is_needed(index);
                if needed && !gate.has_capacity() {
                    class = None;
                    break;
                }
                let message = if needed { history.to_pushed(now, index, omit) } else { None };
                match &message {
                    Some(message) => message.write(w)?,
                    None => stats.broadcast_outdated += u64::from(needed),
                }
                waiting.pop_front();
                self.queued_bytes -= bytes as usize;
                if needed {
                    gate.written(index);
                }
                if message.is_some() {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        write_ids(packet, tag::IHAVE, &mut self.announced);
        let unfit = class.filter(|_| packet.len() == before);
        if let Some((index, bytes)) = unfit.and_then(|of| self.messages[of as usize].pop_front()) {
            self.queued_bytes -= bytes as usize;
            gate.written(index);
            stats.broadcast_unfit += 1;
        }
    }
}

impl<P: Peer> Broadcast<P> {
    /// Writes the queued messages and short ids of a neighbour.
    pub(in crate::broadcast) fn write_outbox(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: &Target<P>,
        slot: LinkSlot,
        packet: &mut Writer<'_>,
    ) {
        let Some(link) = self.links.get_mut(slot).filter(|link| link.addr == to.addr) else { return };
        link.outbox.queued = false;
        if link.advert.is_none() {
            // The link is new. Tell the neighbour which topics this node wants, because the neighbour may start pushing
            // messages soon.
            link.write_wanted(packet);
        }

        let due = cx.now + link.path.timeout();
        let flights = &mut self.flights;
        let key = cx.hashes;
        let wanted = &link.wanted;
        let unwanted = |message: &Message| Some(key.topic(message.topic())).filter(|topic| !wanted.contains(*topic));
        let omit = |message: &Message| if *wanted == Interests::All { None } else { unwanted(message) };
        let mut gate = flights.gate(cx.now, slot, due, cx.uplink.backlog.bytes(cx.now));
        let before = packet.len();
        link.outbox.write(cx.now, &self.log.history, packet, cx.stats, &omit, &mut gate);
        // If not even one id fits into the caller's buffer, another packet would not help.
        let needs_another_packet =
            if link.outbox.has_control_entries() { packet.len() > before } else { link.outbox.has_messages() };
        if needs_another_packet {
            self.flush(cx, slot);
        }
    }
}

fn write_ids(packet: &mut Writer<'_>, tag: u8, ids: &mut Vec<ShortId>) {
    if ids.is_empty() {
        return;
    }
    let mut left = ids.iter();
    let written = packet.list(tag, |w| left.next().map_or(Ok(false), |id| id.write(w).map(|()| true)));
    ids.drain(..written);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::message::{Message, MessageId, StoredMessage};
    use crate::identity::{Identity, NodeId};
    use crate::random::{MapHasher, Rng};
    use crate::wire::ClusterKey;
    use crate::wire::broadcast::Content;

    /// A gate that admits a fixed number of messages.
    struct Room(usize);

    impl SendGate for Room {
        fn has_capacity(&mut self) -> bool {
            self.0 > 0
        }

        fn is_needed(&mut self, _: HistoryIndex) -> bool {
            true
        }

        fn written(&mut self, _: HistoryIndex) {
            self.0 -= 1;
        }
    }

    #[test]
    fn no_class_starves_while_more_urgent_ones_fill_every_packet() {
        let now = Instant::ZERO;
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let mut outbox = Outbox::default();
        let me = Identity::new(NodeId::from_name("a"), 1);
        for sequence in 1..=60 {
            let class = Class::ALL[sequence as usize % 3];
            let id = MessageId { origin: me.id, generation: 1, sequence };
            let held = StoredMessage::Content(
                Message::new(id, class, &Content { topic: b"t", payload: &[0; 400], ..Content::default() }),
                None,
            );
            assert!(outbox.push(class, history.push(now, now.into(), held, 7).index, 400, &Budget::NONE));
        }
        for _ in 0..8 {
            let (mut buf, mut ids) = ([0; 600], Vec::new());
            let mut packet = Writer::new(&mut buf, &mut ids, &ClusterKey::new(""), me, true).unwrap();
            outbox.write(now, &history, &mut packet, &mut Stats::default(), &|_| None, &mut Room(100));
        }
        assert_eq!(Class::ALL.map(|class| 20 - outbox.waiting(class)), [6, 1, 1]);
    }

    #[test]
    fn a_message_that_fits_no_packet_does_not_hold_up_the_next() {
        let now = Instant::ZERO;
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let mut outbox = Outbox::default();
        let me = Identity::new(NodeId::from_name("a"), 1);
        for (sequence, payload) in [(1, [0; 900].as_slice()), (2, b"short")] {
            let id = MessageId { origin: me.id, generation: 1, sequence };
            let content = Content { topic: b"t", payload, ..Content::default() };
            let held = StoredMessage::Content(Message::new(id, Class::Normal, &content), None);
            assert!(outbox.push(
                Class::Normal,
                history.push(now, now.into(), held, 7).index,
                payload.len(),
                &Budget::NONE
            ));
        }
        let mut write = || {
            let (mut buf, mut ids) = ([0; 600], Vec::new());
            let mut packet = Writer::new(&mut buf, &mut ids, &ClusterKey::new(""), me, true).unwrap();
            let header = packet.len();
            let mut stats = Stats::default();
            outbox.write(now, &history, &mut packet, &mut stats, &|_| None, &mut Room(100));
            (stats.broadcast_unfit, packet.len() > header, !outbox.has_messages())
        };
        assert_eq!(write(), (1, false, false));
        assert_eq!(write(), (0, true, true));
        assert_eq!(outbox.queued_bytes(), 0);
    }
}
