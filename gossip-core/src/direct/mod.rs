//! Reliable, unordered messages to a single member.
//!
//! Send a message with [`Node::send_to`](crate::Node::send_to). It is retransmitted until it is acknowledged or
//! delivery fails, and [`Event::Sent`] reports the outcome. The receiver gets an [`Event::Direct`]. Duplicates are
//! detected by their sequence number within the sender's generation and discarded, as in RFC 9293 §3.4.

mod delayed;
mod facade;
mod inbox;
mod message;
mod outbox;
mod pending;
mod receiver;
mod send_queue;
mod stall_detector;
mod unsaved;

pub use facade::Directs;
pub use message::{Direct, DirectId, Undelivered};

use self::delayed::{AckBatch, DelayedAcks, MAX_WAITING};
use self::inbox::Inbox;
use self::outbox::Outbox;
use crate::budget::Budget;
use crate::config::Config;
use crate::error::CommandError;
use crate::event::Event;
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::membership::Table;
use crate::path::size::SHORT;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::{Cx, Intents, Protocol, Source, Target, Urgency};
use crate::time::{Instant, earliest};
use crate::wire::direct::{Answer, Answers, Held, Message, Section};
use crate::wire::{List, Writer, tag};

/// Number of ports for direct messages. Ports are numbered from 0.
pub const PORTS: u8 = crate::wire::direct::PORTS;

/// Maximum number of queued ack packets. If an ack is dropped, the sender retransmits its message.
const MAX_ANSWERS: usize = 4096;
/// Maximum packet overhead: the packet header, the section header and the message's fields.
const OVERHEAD: usize = 64;

/// A packet that is queued for sending. It is encoded when the driver polls for a packet.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    Message {
        to: NodeId,
        sequence: u64,
        /// Whether the message takes priority over others in the send queue.
        is_urgent: bool,
    },
    /// A liveness probe on the stream lane.
    Ping(NodeId),
    Answers(AckBatch),
    Held(Held),
}

impl Urgency for Intent {
    fn rank(&self) -> usize {
        usize::from(matches!(self, Self::Message { is_urgent: false, .. }))
    }
}

/// State of the protocol for direct messages.
#[derive(Debug)]
pub(crate) struct DirectState<P> {
    /// The queued acks. They are sent before messages, because delaying them causes retransmissions.
    answers: Intents<P, Intent>,
    delayed: DelayedAcks<P>,
    outbox: Outbox<P>,
    inbox: Inbox,
    /// Whether the current packet has already triggered a `DIRECT_HELD` response, which means "received, but not yet
    /// persisted". Allowing only one per packet prevents amplification.
    has_sent_held: bool,
}

impl<P: Peer> DirectState<P> {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            answers: Intents::new(MAX_ANSWERS),
            delayed: DelayedAcks::new(),
            outbox: Outbox::new(config),
            inbox: Inbox::new(),
            has_sent_held: false,
        }
    }

    pub(crate) fn facade(&self, config: &Config) -> Directs<'_, P> {
        Directs::new(&self.outbox, &self.inbox.unsaved, max_len(config, Lane::Datagram))
    }

    pub(crate) fn max_len_to(config: &Config, table: &Table<P>, to: NodeId) -> usize {
        let lacks_frames = table.find(to).is_some_and(|index| table.row(index).has_no_stream_lane());
        max_len(config, if lacks_frames { Lane::Datagram } else { Lane::Stream })
    }

    pub(crate) fn keep_to(&mut self, budget: &Budget) {
        self.answers.keep_to(budget);
    }

    pub(crate) fn close_port(&mut self, port: u8) {
        self.inbox.close(port);
    }

    /// Sets how many more messages the application can accept on a port.
    pub(crate) fn set_room(&mut self, port: u8, room: usize) {
        self.inbox.set_room(port, room);
    }

    pub(crate) fn defer_acknowledgements(&mut self, port: u8) {
        self.inbox.unsaved.port = Some(port);
    }

    pub(crate) fn piggyback_acknowledgements(&mut self, port: u8) {
        self.delayed.port = Some(port);
    }

    /// Acknowledges the oldest `count` messages that were waiting to be persisted.
    pub(crate) fn acknowledge_saved(&mut self, cx: &mut Cx<'_, P>, count: usize) {
        for _ in 0..count {
            let Some((sender, sequence)) = self.inbox.unsaved.pop_saved() else { continue };
            if sender.id == cx.me.id {
                settle(cx, DirectId { to: sender.id, sequence }, Ok(()));
            } else if let Some(row) = cx.table.find(sender.id) {
                let target = Target::member(cx.table, row);
                self.queue_ack(cx, target, cx.hashes.short(sender), Answer { sequence, taken: true });
            }
        }
    }

    /// Retransmits the pending messages to a member immediately.
    pub(crate) fn repeat_now(&mut self, now: Instant, to: NodeId) {
        self.outbox.repeat_now(now, to);
    }

    /// Handles the failure of the stream connection to `addr`.
    pub(crate) fn handle_no_stream(&mut self, cx: &mut Cx<'_, P>, addr: &P) {
        if let Some(row) = cx.table.find_addr(addr) {
            self.outbox.handle_no_stream(cx, cx.table.row(row).member.id);
        }
    }

    /// Handles a ping ack that arrived over the stream lane.
    pub(crate) fn handle_ping_ack(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, number: u32) {
        self.outbox.handle_ping_ack(cx, from.sender.id, number);
    }

    pub(crate) fn send(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: NodeId,
        port: u8,
        data: Payload<'_>,
    ) -> Result<DirectId, CommandError> {
        if !cx.config.direct.enabled {
            return Err(CommandError::Disabled);
        }
        if port >= PORTS {
            return Err(CommandError::UnknownPort { ports: PORTS });
        }
        let max = max_len(cx.config, Lane::Stream);
        if data.len() > max {
            return Err(CommandError::TooLarge { max });
        }
        if to != cx.me.id {
            return self.outbox.send(cx, to, port, data);
        }
        let id = self.outbox.next_own(to);
        let taken = self.inbox.take(cx, *cx.me, port, &data);
        cx.stats.direct_sent += 1;
        let key = (*cx.me, id.sequence);
        if taken && self.inbox.unsaved.hold(port, key) {
            self.inbox.unsaved.set_own_deadline(key, cx.now + cx.config.direct.timeout);
        } else {
            settle(cx, id, if taken { Ok(()) } else { Err(Undelivered::InboxFull) });
        }
        Ok(id)
    }

    fn handle_message(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, message: Message<'_>) {
        let Some(taken) = self.inbox.handle(cx, from.sender, message) else { return };
        let to = cx.hashes.short(from.sender);
        let sequence = message.sequence;
        if self.delayed.port == Some(message.port) && message.payload.len() <= max_len(cx.config, Lane::Datagram) {
            let batch = AckBatch::new(to, Answer { sequence, taken });
            if let Some((target, full)) = self.delayed.add(cx.now, cx.config, Target::answer(from), batch) {
                self.answers.push(cx.stats, target, Intent::Answers(full));
            }
        } else if !self.inbox.unsaved.contains((from.sender, sequence)) {
            self.queue_ack(cx, Target::answer(from), to, Answer { sequence, taken });
        } else if !core::mem::replace(&mut self.has_sent_held, true) {
            // Report that the message has arrived but is not persisted yet. Without a response, the sender would
            // mistake a slow disk for a network failure.
            self.answers.push(cx.stats, Target::answer(from), Intent::Held(Held { to, sequence }));
        }
    }

    pub(crate) fn handle_held(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, body: &[u8]) {
        match Held::read(body) {
            Ok(held) if from.is_known() && held.to == cx.hashes.short(*cx.me) => {
                self.outbox.answered(cx, from.sender, held.sequence, Err(Undelivered::NotSaved));
            }
            _ => cx.stats.direct_ignored += 1,
        }
    }

    fn queue_ack(&mut self, cx: &mut Cx<'_, P>, target: Target<P>, to: u32, answer: Answer) {
        // Acks for a burst of messages share one packet.
        if let Some((queued, Intent::Answers(AckBatch { to: same, answers }))) = self.answers.last_mut()
            && *same == to
            && queued.addr == target.addr
            && answers.len() < MAX_WAITING
        {
            answers.push(answer);
            return;
        }
        self.answers.push(cx.stats, target, Intent::Answers(AckBatch::new(to, answer)));
    }

    fn handle_answers(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, answers: List<'_, Answer>) {
        for answer in answers.iter() {
            let result = if answer.taken { Ok(()) } else { Err(Undelivered::InboxFull) };
            self.outbox.answered(cx, from.sender, answer.sequence, result);
        }
    }
}

impl<P: Peer> Protocol<P> for DirectState<P> {
    type Section<'a> = Section<'a>;
    type Intent = Intent;

    /// Handles a section if it comes from a known address and generation, and is addressed to this node's current
    /// identity.
    fn handle(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_>) {
        let known = from.is_known() && from.row.is_some_and(|row| cx.table.row(row).member == from.sender);
        let to = match section {
            Section::Message(Message { to, .. }) | Section::Answers(Answers { to, .. }) => to,
        };
        if !cx.config.direct.enabled || !known || to != cx.hashes.short(*cx.me) {
            cx.stats.direct_ignored += 1;
            return;
        }
        match section {
            Section::Message(message) => self.handle_message(cx, from, message),
            Section::Answers(Answers { answers, .. }) => self.handle_answers(cx, from, answers),
        }
    }

    fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        self.outbox.handle_timeout(cx);
        while let Some((target, batch)) = self.delayed.pop_due(cx.now) {
            self.answers.push(cx.stats, target, Intent::Answers(batch));
        }
        while let Some((me, sequence)) = self.inbox.unsaved.pop_overdue(cx.now) {
            settle(cx, DirectId { to: me.id, sequence }, Err(Undelivered::NotSaved));
        }
    }

    fn settle(&mut self, _: &mut Cx<'_, P>, _: Option<&Source<'_, P>>) {
        self.has_sent_held = false;
    }

    fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.outbox.poll_timeout(), self.inbox.unsaved.poll_timeout(), self.delayed.poll_timeout()])
    }

    fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.answers.pop(lane).or_else(|| self.outbox.poll_intent(lane))
    }

    fn has_intents(&self) -> bool {
        !self.answers.is_empty() || self.outbox.has_intents()
    }

    fn write(&mut self, cx: &mut Cx<'_, P>, target: &Target<P>, intent: Intent, packet: &mut Writer<'_>) {
        match intent {
            Intent::Message { to, sequence, .. } => {
                self.outbox.write(cx, to, sequence, packet);
                // Piggyback acks only on small datagrams, which can get through where stream traffic and large
                // datagrams fail.
                if target.lane == Lane::Datagram && packet.len() < SHORT {
                    self.delayed.write(&target.addr, packet);
                }
            }
            Intent::Ping(to) => self.outbox.write_ping(cx, to, packet),
            Intent::Held(held) => _ = packet.section(tag::DIRECT_HELD, |w| held.write(w)),
            // Acks that do not fit are dropped, and the sender retransmits.
            Intent::Answers(batch) => _ = batch.write(packet),
        }
    }
}

/// Maximum length of a message on a lane (datagram or stream). A message has to fit into one packet.
fn max_len(config: &Config, lane: Lane) -> usize {
    config.longest(lane).saturating_sub(OVERHEAD).min(config.direct.max_payload)
}

/// Reports the final outcome of a sent message.
fn settle<P>(cx: &mut Cx<'_, P>, id: DirectId, result: Result<(), Undelivered>) {
    match result {
        Ok(()) => cx.stats.direct_delivered += 1,
        Err(_) => cx.stats.direct_failed += 1,
    }
    cx.events.push(Event::Sent { id, result });
}
