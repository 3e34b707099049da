//! Messages in flight. Each is repeated at growing intervals until it is answered or overdue, or its receiver is gone.
//!
//! A stream keeps its frames in order, and a repeated one only lengthens its queue. So a frame is repeated once a later
//! one is acknowledged (as in RACK, RFC 8985). While none is, only the oldest frame is repeated.

use core::time::Duration;

use bytes::Bytes;
use gossip_collections::{BTreeMap, VecDeque};

use super::send_queue::{Round, SendQueue};
use super::{DirectId, Intent, Undelivered, max_len, settle};
use crate::config::Config;
use crate::error::CommandError;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::{MemberIndex, Status};
use crate::path::size::SHORT;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::relay::Signal;
use crate::time::{Instant, earliest};
use crate::window::WINDOW;
use crate::wire::direct::{Answer, Message};
use crate::wire::{Item as _, Writer, tag};

/// Memory of a message in flight besides its payload: its slot, its intent, and a part of its receiver.
const PENDING_BYTES: usize = 384;

#[derive(Debug)]
pub(super) struct Outbox<P> {
    queue: SendQueue<P>,
    receivers: BTreeMap<NodeId, Receiver>,
    /// Number of messages in flight.
    len: usize,
    /// Their size, with [`PENDING_BYTES`] for each.
    bytes: usize,
    /// Highest number given to any message.
    last: u64,
    timer: Option<Instant>,
}

/// The messages from one generation of this node to one generation of a member.
#[derive(Debug)]
struct Receiver {
    to: Identity,
    /// Generation of this node.
    from: u64,
    /// Number of the first message in the list.
    first: u64,
    /// Messages in the order of their numbers. One that is settled before an older one leaves a hole.
    messages: VecDeque<Option<Pending>>,
    used: Instant,
    last_round: Round,
    /// The latest time at which a frame was sent that has been acknowledged.
    arrived_until: Instant,
}

#[derive(Debug)]
struct Pending {
    port: u8,
    data: Bytes,
    deadline: Instant,
    retry: Instant,
    /// Time to wait after the next transmission.
    patience: Duration,
    /// Whether the intent of the message is queued.
    queued: bool,
    /// When it was last sent.
    sent_at: Option<Instant>,
    /// The reason that the receiver has given since the last transmission for not acknowledging the message.
    obstacle: Option<Undelivered>,
}

impl<P: Peer> Outbox<P> {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            queue: SendQueue::new(config.direct.max_pending),
            receivers: BTreeMap::new(),
            len: 0,
            bytes: 0,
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
        let (member, target) = (row.member, target(cx, index, data.len()));
        let config = &cx.config.direct;
        let receiver = self.receivers.get(&to);
        let waiting = receiver.map_or(0, |receiver| receiver.messages.iter().flatten().count());
        // A repetition must not fall behind the receiver's window, however many later messages are settled.
        let spread = receiver.map_or(0, |receiver| receiver.messages.len());
        for (max, len) in [
            (config.max_pending, self.len),
            (config.max_pending_per_peer, waiting),
            (cx.budget.cap(config.max_pending_per_peer.max(WINDOW as usize - 1)), spread),
        ] {
            if len >= max {
                return Err(CommandError::TooManyPending { max });
            }
        }
        if self.bytes + data.len() + PENDING_BYTES > cx.budget.direct {
            return Err(CommandError::TooManyPending { max: self.len });
        }
        if receiver.is_some_and(|receiver| receiver.to != member || receiver.from != cx.me.generation) {
            self.give_up(cx, to, Undelivered::Restarted);
        }
        let last = self.last;
        let receiver = self.receivers.entry(to).or_insert_with(|| Receiver::new(member, cx, last));
        receiver.used = cx.now;
        let sequence = receiver.first + receiver.messages.len() as u64;
        let mut message = Pending::new(cx, port, data.into_bytes());
        if message.needs_frame(cx.config) {
            cx.table.stream_mut(index).handle_sent(cx.now);
        }
        if let Some(target) = target {
            message.queued = self.queue.push(cx.stats, target, DirectId { to, sequence }, &mut receiver.last_round);
        }
        self.timer = earliest([self.timer, Some(message.due())]);
        self.bytes += message.bytes();
        receiver.messages.push_back(Some(message));
        self.last = self.last.max(sequence);
        self.len += 1;
        Ok(DirectId { to, sequence })
    }

    /// Handles the receiver's answer to a message.
    pub(super) fn answered(&mut self, cx: &mut Cx<'_, P>, from: Identity, answer: Answer) {
        let id = DirectId { to: from.id, sequence: answer.sequence };
        let Some(receiver) = self.receivers.get_mut(&from.id).filter(|receiver| receiver.to == from) else { return };
        let Some(slot) = receiver.slot(answer.sequence) else { return };
        if answer.taken {
            self.bytes -= slot.as_ref().map_or(0, Pending::bytes);
            if let Some(frame) = slot.take().filter(|message| message.needs_frame(cx.config)) {
                receiver.arrived_until = receiver.arrived_until.max(frame.sent_at.unwrap_or(Instant::ZERO));
                receiver.report_frame(cx, Ok(()));
            }
            receiver.used = cx.now;
            receiver.trim();
            if cx.budget.is_set() && receiver.messages.is_empty() {
                // Otherwise each idle receiver would keep the memory of its last burst.
                receiver.messages = VecDeque::new();
            }
            self.len -= 1;
            settle(cx, id, Ok(()));
        } else if let Some(message) = slot {
            message.obstacle = Some(Undelivered::InboxFull);
        }
    }

    /// Notes that a message waits for its receiver's disk.
    pub(super) fn note_held(&mut self, from: Identity, sequence: u64) {
        let receiver = self.receivers.get_mut(&from.id).filter(|receiver| receiver.to == from);
        if let Some(Some(message)) = receiver.and_then(|receiver| receiver.slot(sequence)) {
            message.obstacle = Some(Undelivered::NotSaved);
        }
    }

    pub(super) fn write(&mut self, cx: &mut Cx<'_, P>, to: NodeId, sequence: u64, packet: &mut Writer<'_>) {
        let Some(receiver) = self.receivers.get_mut(&to) else { return };
        let short = cx.hashes.short(receiver.to);
        let known = receiver.from == cx.me.generation;
        let Some(Some(message)) = receiver.slot(sequence) else { return };
        message.queued = false;
        message.obstacle = None;
        message.retry = cx.now + message.patience;
        message.patience = gossip_collections::doubled(message.patience, cx.config.membership.probe_interval);
        self.timer = earliest([self.timer, Some(message.due())]);
        let wire = Message { to: short, port: message.port, sequence, payload: &message.data };
        // Under a new generation of this node it would be another message. The next timeout gives it up.
        if known && packet.section(tag::DIRECT, |w| wire.write(w)).is_ok() {
            let is_repeated = message.sent_at.replace(cx.now).is_some();
            if is_repeated && message.data.len() > SHORT {
                cx.table.find(to).into_iter().for_each(|row| cx.table.request_mtu_probe(row));
            }
            let counter = if is_repeated { &mut cx.stats.direct_repeated } else { &mut cx.stats.direct_sent };
            *counter += 1;
        }
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Cx<'_, P>) {
        if self.timer.is_none_or(|timer| timer > cx.now) {
            return;
        }
        self.timer = None;
        let (idle, wait) = (cx.config.direct.timeout, cx.config.membership.probe_interval);
        let Self { receivers, queue, len, bytes, timer, .. } = self;
        receivers.retain(|to, receiver| {
            let (fate, mut is_silent, mut has_lost_frame) = (receiver.fate(cx), false, false);
            // While other frames are answered, a frame only waits in a queue.
            let lane = cx.table.find(*to).and_then(|row| cx.table.stream(row));
            let answers_frames = lane.is_some_and(|lane| lane.has_acknowledged_within(cx.now, wait));
            let mut needs_probe = !answers_frames;
            for at in 0..receiver.messages.len() {
                let sequence = receiver.first + at as u64;
                let Some(message) = &mut receiver.messages[at] else { continue };
                if let Some(reason) = fate.or_else(|| message.overdue(cx.now)) {
                    *bytes -= message.bytes();
                    if receiver.messages[at].take().is_some_and(|message| message.needs_frame(cx.config)) {
                        receiver.report_frame(cx, Err(reason));
                    }
                    *len -= 1;
                    settle(cx, DirectId { to: *to, sequence }, Err(reason));
                    continue;
                }
                let is_on_its_way = message.is_in_stream(cx.config, receiver.arrived_until);
                let may_repeat = !is_on_its_way || core::mem::take(&mut needs_probe);
                if !message.queued && message.retry <= cx.now {
                    message.retry = cx.now + message.patience;
                    let (row, age) = (cx.table.find(*to), idle.saturating_sub(message.deadline.since(cx.now)));
                    let is_unanswered = message.sent_at.is_some() && message.obstacle.is_none();
                    is_silent |= is_unanswered && row.is_some_and(|row| age >= usual_wait(cx, row));
                    has_lost_frame |= is_unanswered && age >= wait && message.needs_frame(cx.config);
                    if let Some(target) =
                        row.filter(|_| may_repeat).and_then(|index| target(cx, index, message.data.len()))
                    {
                        let id = DirectId { to: *to, sequence };
                        message.queued = queue.push(cx.stats, target, id, &mut receiver.last_round);
                    }
                }
                *timer = earliest([*timer, Some(message.due())]);
            }
            if let Some(row) = cx.table.find(*to).filter(|_| is_silent) {
                cx.table.signals.raise(Signal::Silent(row));
            }
            if let Some(row) = cx.table.find(*to).filter(|_| has_lost_frame && !answers_frames) {
                cx.table.signals.raise(Signal::FrameLost(row));
            }
            receiver.trim();
            if receiver.messages.is_empty() {
                let over = receiver.used + idle;
                *timer = earliest([*timer, (over > cx.now).then_some(over)]);
                return over > cx.now;
            }
            true
        });
    }

    /// Repeats the messages to a member at once, because there is a new way to it.
    pub(super) fn repeat_now(&mut self, now: Instant, to: NodeId) {
        let messages = self.receivers.get_mut(&to).into_iter().flat_map(|receiver| receiver.messages.iter_mut());
        for message in messages.flatten() {
            (message.retry, self.timer) = (now, Some(now));
        }
    }

    /// Gives up all messages to a member.
    fn give_up(&mut self, cx: &mut Cx<'_, P>, to: NodeId, reason: Undelivered) {
        let Some(receiver) = self.receivers.remove(&to) else { return };
        if let Some(row) = cx.table.find(to).filter(|_| receiver.has_frames(cx.config)) {
            cx.table.stream_mut(row).handle_idle();
        }
        for (at, message) in receiver.messages.iter().enumerate() {
            if let Some(message) = message {
                self.bytes -= message.bytes();
                self.len -= 1;
                settle(cx, DirectId { to, sequence: receiver.first + at as u64 }, Err(reason));
            }
        }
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
        self.len
    }

    pub(super) fn contains(&self, id: DirectId) -> bool {
        let place = self.receivers.get(&id.to).and_then(|receiver| {
            let at = usize::try_from(id.sequence.checked_sub(receiver.first)?).ok()?;
            receiver.messages.get(at)
        });
        matches!(place, Some(Some(_)))
    }
}

/// How long an answer may take before another way is looked for. Relays make the measured waits long and uneven.
fn usual_wait<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex) -> Duration {
    let patience = cx.table.response_timeout(index);
    if cx.table.paths.connectivity.uses_relays() { patience.min(cx.config.membership.probe_timeout) } else { patience }
}

/// Returns where to send a message of this length. `None` if it needs a frame and the member takes none.
fn target<P: Peer>(cx: &Cx<'_, P>, index: MemberIndex, len: usize) -> Option<Target<P>> {
    let target = Target::member(cx.table, index);
    if len <= max_len(cx.config, Lane::Datagram) {
        return Some(target);
    }
    (!cx.table.row(index).has_no_stream_lane()).then_some(Target { lane: Lane::Stream, ..target })
}

impl Receiver {
    /// Numbers continue from the highest of all, so that a receiver that was forgotten here never sees one again.
    fn new<P>(to: Identity, cx: &Cx<'_, P>, last: u64) -> Self {
        Self {
            to,
            from: cx.me.generation,
            first: last + 1,
            messages: VecDeque::new(),
            used: cx.now,
            last_round: 0,
            arrived_until: Instant::ZERO,
        }
    }

    /// Returns the entry of a message in flight.
    fn slot(&mut self, sequence: u64) -> Option<&mut Option<Pending>> {
        let at = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        self.messages.get_mut(at).filter(|slot| slot.is_some())
    }

    fn has_frames(&self, config: &Config) -> bool {
        self.messages.iter().flatten().any(|message| message.needs_frame(config))
    }

    /// Tells the path the outcome of a frame that is no longer in the list.
    fn report_frame<P: Peer>(&self, cx: &mut Cx<'_, P>, outcome: Result<(), Undelivered>) {
        let Some(row) = cx.table.find(self.to.id) else { return };
        let stream = cx.table.stream_mut(row);
        match outcome {
            Ok(()) => stream.handle_acknowledged(cx.now),
            Err(Undelivered::NoAnswer) => stream.handle_lost(cx.now),
            // The member was gone or busy, which says nothing about its lane.
            Err(_) => {}
        }
        if !self.has_frames(cx.config) {
            stream.handle_idle();
        }
    }

    /// Removes settled messages at the front.
    fn trim(&mut self) {
        while let Some(None) = self.messages.front() {
            self.messages.pop_front();
            self.first += 1;
        }
    }

    /// Returns why no message can reach this receiver any more, if that is so.
    fn fate<P: Peer>(&self, cx: &Cx<'_, P>) -> Option<Undelivered> {
        let Some(row) = cx.table.find(self.to.id).map(|row| cx.table.row(row)) else { return Some(Undelivered::Down) };
        match row.status {
            _ if row.member != self.to || self.from != cx.me.generation => Some(Undelivered::Restarted),
            Status::Alive | Status::Suspect => None,
            Status::Down => Some(Undelivered::Down),
            Status::Left => Some(Undelivered::Left),
        }
    }
}

impl Pending {
    fn new<P>(cx: &Cx<'_, P>, port: u8, data: Bytes) -> Self {
        let membership = &cx.config.membership;
        // The stream lane takes longer.
        let long = data.len() > max_len(cx.config, Lane::Datagram);
        let patience = if long { membership.probe_interval } else { membership.probe_timeout / 2 };
        Self {
            port,
            data,
            deadline: cx.now + cx.config.direct.timeout,
            retry: cx.now + patience,
            patience,
            queued: false,
            sent_at: None,
            obstacle: None,
        }
    }

    fn bytes(&self) -> usize {
        self.data.len() + PENDING_BYTES
    }

    fn needs_frame(&self, config: &Config) -> bool {
        self.data.len() > max_len(config, Lane::Datagram)
    }

    /// Whether it was sent as a frame, and neither it nor a later frame has been answered.
    fn is_in_stream(&self, config: &Config, arrived_until: Instant) -> bool {
        self.needs_frame(config) && self.obstacle.is_none() && self.sent_at.is_some_and(|at| at >= arrived_until)
    }

    fn overdue(&self, now: Instant) -> Option<Undelivered> {
        let reason = self.obstacle.unwrap_or(Undelivered::NoAnswer);
        (self.deadline <= now).then_some(reason)
    }

    /// When the message needs attention next.
    fn due(&self) -> Instant {
        if self.queued { self.deadline } else { self.deadline.min(self.retry) }
    }
}
