//! Pending direct messages, grouped by receiver. A message stays here until it is acknowledged, it times out, or its
//! receiver departs.

use gossip_collections::{BTreeMap, VecDeque};

use super::pending::{PENDING_BYTES, Stage};
use super::receiver::Receiver;
use super::send_queue::SendQueue;
use super::{DirectId, Intent, Undelivered, max_len, settle};
use crate::config::Config;
use crate::error::CommandError;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::time::{Instant, earliest};
use crate::window::WINDOW;
use crate::wire::direct::Message;
use crate::wire::membership::{Ping, Probe};
use crate::wire::{Item as _, Writer, tag};

#[derive(Debug)]
pub(super) struct Outbox<P> {
    queue: SendQueue<P>,
    receivers: BTreeMap<NodeId, Receiver>,
    total: Total,
    /// Highest sequence number assigned so far, across all receivers.
    last: u64,
    timer: Option<Instant>,
}

/// The count and memory usage of all pending messages.
#[derive(Debug, Default)]
struct Total {
    len: usize,
    bytes: usize,
}

impl Total {
    /// Removes a message and reports its outcome.
    fn settle<P: Peer>(
        &mut self,
        cx: &mut Cx<'_, P>,
        receiver: &mut Receiver,
        at: usize,
        result: Result<(), Undelivered>,
    ) {
        let Some(message) = receiver.remove(at) else { return };
        self.len -= 1;
        self.bytes -= message.memory();
        // Only a timeout suggests a faulty stream lane; a departed or busy member does not.
        if message.lane == Lane::Stream && message.transmissions > 0 && result == Err(Undelivered::NoAnswer) {
            cx.table.find(receiver.to.id).into_iter().for_each(|row| cx.table.stream_mut(row).handle_lost(cx.now));
        }
        settle(cx, DirectId { to: receiver.to.id, sequence: receiver.first + at as u64 }, result);
    }
}

impl<P: Peer> Outbox<P> {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            queue: SendQueue::new(config.direct.max_pending),
            receivers: BTreeMap::new(),
            total: Total::default(),
            last: 0,
            timer: None,
        }
    }

    /// Returns the id of a message from this node to itself.
    pub(super) fn next_own(&mut self, to: NodeId) -> DirectId {
        self.last += 1;
        DirectId { to, sequence: self.last }
    }

    pub(super) fn send(
        &mut self,
        cx: &mut Cx<'_, P>,
        to: NodeId,
        port: u8,
        data: Payload<'_>,
    ) -> Result<DirectId, CommandError> {
        let index = cx.table.find(to).ok_or(CommandError::UnknownMember)?;
        let row = cx.table.row(index);
        if !row.status.is_live() {
            return Err(CommandError::NotLive);
        }
        let datagram = max_len(cx.config, Lane::Datagram);
        if data.len() > datagram && row.has_no_stream_lane() {
            return Err(CommandError::TooLarge { max: datagram });
        }
        let config = &cx.config.direct;
        let receiver = self.receivers.get(&to);
        let waiting = receiver.map_or(0, |receiver| receiver.messages.iter().flatten().count());
        // Limit the range of outstanding sequence numbers, so that a retransmission cannot fall below the receiver's
        // deduplication window.
        let spread = receiver.map_or(0, |receiver| receiver.messages.len());
        for (max, len) in [
            (config.max_pending, self.total.len),
            (config.max_pending_per_peer, waiting),
            (cx.budget.cap(config.max_pending_per_peer.max(WINDOW as usize - 1)), spread),
        ] {
            if len >= max {
                return Err(CommandError::TooManyPending { max });
            }
        }
        if self.total.bytes + data.len() + PENDING_BYTES > cx.budget.direct {
            return Err(CommandError::TooManyPending { max: self.total.len });
        }
        if let Some(Err(reason)) = receiver.map(|receiver| receiver.row(cx)) {
            self.fail_all(cx, to, reason);
        }

        self.total.len += 1;
        self.total.bytes += data.len() + PENDING_BYTES;
        let receiver = self.receivers.entry(to).or_insert_with(|| Receiver::new(cx, index, self.last));
        let sequence = receiver.push(cx, port, data.into_bytes());
        self.last = self.last.max(sequence);
        self.advance(cx, to);
        Ok(DirectId { to, sequence })
    }

    fn advance(&mut self, cx: &mut Cx<'_, P>, to: NodeId) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        receiver.advance(cx, &mut self.queue);
        if cx.budget.is_set() && receiver.messages.is_empty() {
            // Free the buffer, or each idle receiver would retain the capacity from its last burst.
            receiver.messages = VecDeque::new();
        }
        self.timer = earliest([self.timer, receiver.timer]);
    }

    /// Handles the receiver's response to a message. After an error, the message is retried until its deadline.
    pub(super) fn answered(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: Identity,
        sequence: u64,
        result: Result<(), Undelivered>,
    ) {
        let Some(receiver) = self.receivers.get_mut(&from.id).filter(|receiver| receiver.to == from) else { return };
        let Some(at) = receiver.find(sequence) else { return };
        receiver.on_answer(cx, at, result.err());
        if result.is_ok() {
            receiver.used = cx.now;
            self.total.settle(cx, receiver, at, result);
        }
        self.advance(cx, from.id);
    }

    pub(super) fn handle_ping_ack(&mut self, cx: &mut Cx<'_, P>, from: NodeId, number: u32) {
        let Some(receiver) = self.receivers.get_mut(&from) else { return };
        receiver.on_ping_ack(cx, number);
        self.advance(cx, from);
    }

    pub(super) fn handle_no_stream(&mut self, cx: &mut Cx<'_, P>, to: NodeId) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        receiver.on_broken_connection(cx.now);
        self.advance(cx, to);
    }

    pub(super) fn write(&mut self, cx: &mut Cx<'_, P>, to: NodeId, sequence: u64, packet: &mut Writer<'_>) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        let Some(at) = receiver.find(sequence) else { return };
        let Some(message) = receiver.messages[at].as_ref().filter(|it| it.stage == Stage::Queued) else { return };
        let wire = Message { to: cx.hashes.short(receiver.to), port: message.port, sequence, payload: &message.data };
        // If this node's generation has changed, the receiver would treat this as a new message, so do not send it. The
        // next timeout reports it as failed.
        if receiver.from == cx.me.generation && packet.section(tag::DIRECT, |w| wire.write(w)).is_ok() {
            let is_repeated = message.transmissions > 0;
            let counter = if is_repeated { &mut cx.stats.direct_repeated } else { &mut cx.stats.direct_sent };
            *counter += 1;
        }
        receiver.on_sent(cx, at);
        self.timer = earliest([self.timer, receiver.timer]);
    }

    pub(super) fn write_ping(&mut self, cx: &mut Cx<'_, P>, to: NodeId, packet: &mut Writer<'_>) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        let probe = Probe { number: receiver.on_ping_sent(cx), fingerprint: cx.table.fingerprint() };
        _ = packet.section(tag::PING, |w| Ping { probe, promise: 0 }.write(w));
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        if self.timer.take_if(|timer| *timer <= cx.now).is_none() {
            return;
        }
        let Self { receivers, queue, total, timer, .. } = self;
        receivers.retain(|_, receiver| {
            let row = receiver.row(cx);
            for at in 0..receiver.messages.len() {
                if let Some(reason) = row.err().or_else(|| receiver.overdue(cx.now, at)) {
                    total.settle(cx, receiver, at, Err(reason));
                }
            }
            receiver.timer = None;
            if let Ok(row) = row {
                receiver.handle_timeout(cx, row, queue);
            }
            receiver.advance(cx, queue);

            if receiver.messages.is_empty() {
                receiver.timer = Some(receiver.used + cx.config.direct.timeout).filter(|end| *end > cx.now);
            }
            *timer = earliest([*timer, receiver.timer]);
            receiver.timer.is_some()
        });
    }

    /// Retransmits the messages to a member immediately, because a new route to it is available.
    pub(super) fn repeat_now(&mut self, now: Instant, to: NodeId) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        receiver.repeat_now(now);
        self.timer = earliest([self.timer, receiver.timer]);
    }

    /// Fails all pending messages to a member.
    fn fail_all(&mut self, cx: &mut Cx<'_, P>, to: NodeId, reason: Undelivered) {
        let Some(mut receiver) = self.receivers.remove(&to) else { return };
        for at in 0..receiver.messages.len() {
            self.total.settle(cx, &mut receiver, at, Err(reason));
        }
        receiver.advance(cx, &mut self.queue);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.timer
    }

    pub(super) fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.queue.pop(lane)
    }

    pub(super) fn has_intents(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.total.len
    }

    pub(super) fn contains(&self, id: DirectId) -> bool {
        self.receivers.get(&id.to).is_some_and(|receiver| receiver.find(id.sequence).is_some())
    }
}
