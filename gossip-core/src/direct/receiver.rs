//! Congestion control and loss detection for the direct messages to one member. The state is valid for one generation
//! of each side.
//!
//! Each lane limits its bytes in flight, although a few small messages are exempt. A message is considered lost once a
//! later one on the same lane has been acked (RACK, RFC 8985). Datagrams also have an RTT-based retransmission timeout.

use core::time::Duration;

use bytes::Bytes;
use gossip_collections::VecDeque;

use super::pending::{Pending, Stage, retransmit_timeout};
use super::send_queue::{Round, SendQueue};
use super::stall_detector::StallDetector;
use super::{DirectId, Undelivered, max_len};
use crate::identity::Identity;
use crate::lane::Lane;
use crate::membership::{MemberIndex, Status};
use crate::path::congestion::limit::{Limit, QueueSensor};
use crate::path::size::SHORT;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::relay::{SMALL, Signal};
use crate::time::{Instant, earliest};

/// Maximum number of pending small messages, such as votes and lease renewals, that may bypass the limit on bytes in
/// flight.
const MAX_EXEMPT: usize = 16;
/// Initial congestion window for datagrams. A low measured rate never reduces the window below this; only loss
/// accompanied by queueing delay does.
const INITIAL_LIMIT: usize = 32 << 10;
const DATAGRAMS: usize = Lane::Datagram as usize;
const FRAMES: usize = Lane::Stream as usize;

/// The flow control state of one lane (datagram or stream). It ignores the small messages that are exempt from the
/// limit on bytes in flight.
#[derive(Clone, Copy, Debug, Default)]
struct LaneState {
    in_flight: usize,
    /// When a message that counts against this lane's in-flight limit was last acked.
    progress_at: Instant,
    /// The delivery deadline for messages that are delayed only by earlier messages on this lane. It is extended as
    /// those earlier messages are acked.
    deadline: Instant,
}

/// An outstanding ping on the stream lane, and its position in the transmission order.
#[derive(Clone, Copy, Debug)]
struct PendingPing {
    number: u32,
    order: u64,
}

#[derive(Debug)]
pub(super) struct Receiver {
    pub(super) to: Identity,
    /// Generation of this node.
    pub(super) from: u64,
    /// Sequence number of the first entry in `messages`.
    pub(super) first: u64,
    /// Messages in sequence order. A message that completes before an older one leaves a `None` in its place.
    pub(super) messages: VecDeque<Option<Pending>>,
    pub(super) used: Instant,
    /// A lower bound on the time at which the next timer for this receiver expires.
    pub(super) timer: Option<Instant>,
    last_round: Round,
    lanes: [LaneState; 2],
    /// Number of messages that bypass the limit on bytes in flight.
    exempt: usize,
    /// Number of messages in [`Stage::Waiting`].
    waiting: usize,
    transmissions: u64,
    /// Total bytes delivered, wrapping on overflow.
    delivered: usize,
    /// When the last response arrived.
    answered_at: Instant,
    /// Set if the last response reported a full inbox.
    rejection: Option<Undelivered>,
    /// The congestion window for datagrams. Messages on the stream rely on TCP's congestion control.
    limit: Limit,
    sensor: QueueSensor,
    stall_detector: Option<StallDetector>,
    ping: Option<PendingPing>,
    /// Whether the member has answered a ping over the stream lane.
    is_connected: bool,
}

impl Receiver {
    /// Creates the state for a receiver. Its sequence numbers start after `last`, the highest one used for any
    /// receiver, so that numbers are never reused after a receiver's state is discarded.
    pub(super) fn new<P: Peer>(cx: &Cx<'_, P>, row: MemberIndex, last: u64) -> Self {
        Self {
            to: cx.table.row(row).member,
            from: cx.me.generation,
            first: last + 1,
            messages: VecDeque::new(),
            used: cx.now,
            timer: None,
            last_round: 0,
            lanes: Default::default(),
            exempt: 0,
            waiting: 0,
            transmissions: 0,
            delivered: 0,
            answered_at: Instant::ZERO,
            rejection: None,
            limit: Limit::new(INITIAL_LIMIT),
            sensor: QueueSensor::NEW,
            stall_detector: None,
            ping: None,
            is_connected: false,
        }
    }

    /// Returns the member's row in the member table, or the reason why messages can no longer reach the member.
    pub(super) fn row<P: Peer>(&self, cx: &Cx<'_, P>) -> Result<MemberIndex, Undelivered> {
        let index = cx.table.find(self.to.id).ok_or(Undelivered::Down)?;
        let row = cx.table.row(index);
        match row.status {
            _ if row.member != self.to || self.from != cx.me.generation => Err(Undelivered::Restarted),
            Status::Alive | Status::Suspect if !row.has_direct() => Err(Undelivered::NoAnswer),
            Status::Alive | Status::Suspect => Ok(index),
            Status::Down => Err(Undelivered::Down),
            Status::Left => Err(Undelivered::Left),
        }
    }

    /// Returns the index of a pending message.
    pub(super) fn find(&self, sequence: u64) -> Option<usize> {
        let at = usize::try_from(sequence.checked_sub(self.first)?).ok()?;
        self.messages.get(at)?.is_some().then_some(at)
    }

    /// Adds a message and returns its sequence number.
    pub(super) fn push<P>(&mut self, cx: &Cx<'_, P>, port: u8, data: Bytes) -> u64 {
        let lane = if data.len() > max_len(cx.config, Lane::Datagram) { Lane::Stream } else { Lane::Datagram };
        let is_exempt = data.len() <= SMALL && self.exempt < MAX_EXEMPT;
        let deadline = cx.now + cx.config.direct.timeout;
        self.messages.push_back(Some(Pending::new(port, data, lane, is_exempt, deadline)));
        self.exempt += usize::from(is_exempt);
        self.waiting += 1;
        self.used = cx.now;
        self.wake_by(deadline);
        self.first + self.messages.len() as u64 - 1
    }

    /// Removes a message without shifting the others.
    pub(super) fn remove(&mut self, at: usize) -> Option<Pending> {
        let message = self.messages[at].take()?;
        self.lanes[message.lane as usize].in_flight -= message.bytes_in_flight();
        self.exempt -= usize::from(message.is_exempt);
        self.waiting -= usize::from(message.stage == Stage::Waiting);
        Some(message)
    }

    fn set_stage(&mut self, at: usize, stage: Stage) {
        let Some(message) = &mut self.messages[at] else { return };
        let state = &mut self.lanes[message.lane as usize];
        state.in_flight -= message.bytes_in_flight();
        self.waiting -= usize::from(message.stage == Stage::Waiting);
        message.stage = stage;
        state.in_flight += message.bytes_in_flight();
        self.waiting += usize::from(stage == Stage::Waiting);

        if !matches!(stage, Stage::Queued | Stage::Sent(_)) && core::mem::take(&mut message.is_behind_others) {
            message.deadline = message.deadline.max(state.deadline);
        }
        self.timer = earliest([self.timer, self.retransmit_at(at)]);
    }

    fn wake_by(&mut self, at: Instant) {
        self.timer = earliest([self.timer, Some(at)]);
    }

    /// Returns when to retransmit a message if it is still unacknowledged.
    fn retransmit_at(&self, at: usize) -> Option<Instant> {
        let message = self.messages[at].as_ref()?;
        match message.stage {
            Stage::Sent(wait) if message.is_exempt => Some(message.sent_at + wait),
            Stage::Sent(wait) if message.lane == Lane::Datagram => {
                Some(message.sent_at.max(self.lanes[DATAGRAMS].progress_at) + wait)
            }
            Stage::Overtaken(at) | Stage::Paused(at) => Some(at),
            Stage::Waiting | Stage::Queued | Stage::Sent(_) => None,
        }
    }

    /// Returns the error for a message whose deadline has passed. A message that was never sent fails with `InboxFull`
    /// if the receiver's last response reported a full inbox, and with `NoAnswer` otherwise.
    pub(super) fn overdue(&self, now: Instant, at: usize) -> Option<Undelivered> {
        let message = self.messages[at].as_ref()?;
        let rejection = if message.transmissions == 0 { self.rejection } else { message.rejection };
        (self.deadline(at)? <= now).then_some(rejection.unwrap_or(Undelivered::NoAnswer))
    }

    fn deadline(&self, at: usize) -> Option<Instant> {
        let message = self.messages[at].as_ref()?;
        let postponed =
            if message.is_behind_others { self.lanes[message.lane as usize].deadline } else { Instant::ZERO };
        Some(message.deadline.max(postponed))
    }

    /// Queues the messages that fit within the limit on bytes in flight, and updates stall detection for the stream
    /// lane. Call this after every change to the receiver's state.
    pub(super) fn advance<P: Peer>(&mut self, cx: &mut Cx<'_, P>, queue: &mut SendQueue<P>) {
        while let Some(None) = self.messages.front() {
            self.messages.pop_front();
            self.first += 1;
        }
        if self.waiting == 0 && self.stall_detector.is_none() && self.lanes[FRAMES].in_flight == 0 {
            return;
        }
        let Some(row) = cx.table.find(self.to.id) else { return };
        self.queue_waiting(cx, row, queue);
        self.watch_frames(cx, row, queue);
    }

    fn queue_waiting<P: Peer>(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, queue: &mut SendQueue<P>) {
        let max_in_flight = cx.table.link_to(Some(row)).max_in_flight();
        let limits = [max_in_flight.max(INITIAL_LIMIT).min(self.limit.bytes()), max_in_flight];
        // On a saturated uplink, prioritise small messages so that, for example, a consensus vote is not delayed for
        // seconds. Otherwise preserve the send order.
        let is_uplink_full = cx.uplink.backlog.has_capacity_at() > cx.now || cx.uplink.limit(cx.now).is_some();
        for at in 0..self.messages.len() {
            let Some(message) = self.messages[at].as_ref().filter(|it| it.stage == Stage::Waiting) else { continue };
            let lane = message.lane;
            if !message.is_exempt && self.lanes[lane as usize].in_flight >= limits[lane as usize] {
                continue;
            }
            let id = DirectId { to: self.to.id, sequence: self.first + at as u64 };
            let target = Target { lane, ..Target::member(cx.table, row) };
            let has_lane = lane == Lane::Datagram || !cx.table.row(row).has_no_stream_lane();
            let is_urgent = message.is_exempt && is_uplink_full;
            let is_queued = has_lane && queue.push(cx.stats, target, id, is_urgent, &mut self.last_round);
            let retry = Stage::Paused(cx.now + cx.config.membership.probe_timeout);
            self.set_stage(at, if is_queued { Stage::Queued } else { retry });
        }
    }

    fn watch_frames<P: Peer>(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, queue: &mut SendQueue<P>) {
        let state = &mut self.lanes[FRAMES];
        if state.in_flight == 0 {
            if self.stall_detector.take().is_some() {
                cx.table.stream_mut(row).set_stall_time(None);
            }
            return;
        }
        let link = cx.table.link_to(Some(row));
        let is_proven = self.is_connected || cx.table.stream_mut(row).has_worked();
        if !is_proven && self.stall_detector.is_none() {
            queue.push_ping(self.to.id, Target::member(cx.table, row));
        }

        let stream = cx.table.stream_mut(row);
        let stall_detector = self.stall_detector.get_or_insert_with(|| StallDetector::new(cx.now, stream.busy_until));
        let deadline = stall_detector.expect(cx.now, cx.config, &link, state.in_flight, is_proven);
        stream.set_stall_time(Some(stall_detector.stalls_at));
        state.deadline = state.deadline.max(deadline);
        self.timer = earliest([self.timer, Some(stall_detector.poll_timeout())]);
    }

    /// Records a transmission and starts its timer.
    pub(super) fn on_sent<P: Peer>(&mut self, cx: &mut Cx<'_, P>, at: usize) {
        let Some(message) = &mut self.messages[at] else { return };
        let row = cx.table.find(self.to.id);
        if let Some(row) = row.filter(|_| message.transmissions > 0 && message.data.len() > SHORT) {
            cx.table.request_mtu_probe(row);
        }
        let link = cx.table.link_to(row);
        let bytes = if message.is_exempt { 0 } else { self.lanes[FRAMES].in_flight + message.packet_len() };
        let wait =
            retransmit_timeout(cx.config, link.response_timeout() + link.send_time(bytes), message.transmissions);

        self.transmissions += 1;
        message.order = self.transmissions;
        message.transmissions = message.transmissions.saturating_add(1);
        message.sent_at = cx.now;
        message.delivered_before = self.delivered;
        message.rejection = None;
        // The round trip begins when the packet has left the queue of this node's uplink.
        let queued_for = cx.uplink.backlog.leaves_at(cx.now, 0).since(cx.now);
        self.set_stage(at, Stage::Sent(queued_for + wait));
    }

    /// Handles a response to a message. If `rejection` is set, the message remains pending.
    pub(super) fn on_answer<P: Peer>(&mut self, cx: &mut Cx<'_, P>, at: usize, rejection: Option<Undelivered>) {
        self.answered_at = cx.now;
        self.rejection = rejection.filter(|it| *it == Undelivered::InboxFull);
        let Some(row) = cx.table.find(self.to.id) else { return };
        let Some(message) = &mut self.messages[at] else { return };
        let Pending { lane, order, transmissions, sent_at, is_exempt, .. } = *message;
        if !is_exempt && rejection.is_none() {
            self.lanes[lane as usize].deadline = cx.now + cx.config.direct.timeout;
        }
        if core::mem::replace(&mut message.rejection, rejection).is_some() {
            return;
        }

        // The ack of a retransmitted message is ambiguous, so it yields no RTT sample (Karn's algorithm).
        let rtt = (transmissions == 1).then(|| cx.now.since(sent_at));
        if !is_exempt {
            self.measure(cx, row, at, rtt);
        }
        if rtt.is_some() {
            self.overtake(cx, lane, order, at);
        }
        if rejection.is_some() {
            let least = if lane == Lane::Stream { cx.config.membership.probe_interval } else { Duration::ZERO };
            let pause = retransmit_timeout(cx.config, least, transmissions.saturating_sub(1));
            self.set_stage(at, Stage::Paused(cx.now + pause));
        }
    }

    /// Updates the rate estimate, the congestion window and the lane's health after a message has arrived.
    fn measure<P: Peer>(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, at: usize, rtt: Option<Duration>) {
        let Some(message) = &self.messages[at] else { return };
        let state = &mut self.lanes[message.lane as usize];
        state.progress_at = cx.now;
        self.delivered = self.delivered.wrapping_add(message.packet_len());
        if let Some(rtt) = rtt {
            cx.table.rates_mut(row).outbound.sample(self.delivered.wrapping_sub(message.delivered_before), rtt);
        }

        if message.lane == Lane::Stream {
            let stream = cx.table.stream_mut(row);
            stream.handle_acknowledged();
            self.stall_detector = Some(StallDetector::new(cx.now, stream.busy_until));
            self.ping = None;
        } else {
            rtt.into_iter().for_each(|rtt| self.sensor.sample(rtt));
            self.limit.on_arrival(message.packet_len(), state.in_flight, self.sensor.has_queue());
        }
    }

    /// Handles an ack on `lane`. Among the first `count` messages, those that were sent on that lane before the acked
    /// transmission are marked as overtaken. They are declared lost unless their own acks arrive within a grace period.
    fn overtake<P: Peer>(&mut self, cx: &Cx<'_, P>, lane: Lane, order: u64, count: usize) {
        for at in 0..count {
            let is_earlier = |it: &Pending| it.lane == lane && it.order < order && matches!(it.stage, Stage::Sent(_));
            if self.messages[at].as_ref().is_some_and(is_earlier) {
                let wait =
                    cx.table.link_to(cx.table.find(self.to.id)).response_timeout() + super::delayed::delay(cx.config);
                let lost_at = self.retransmit_at(at).unwrap_or(Instant::FAR_FUTURE).min(cx.now + wait);
                self.set_stage(at, Stage::Overtaken(lost_at));
            }
        }
    }

    /// Returns the number for an outgoing ping. A retransmitted ping keeps its number and its position in the
    /// transmission order.
    pub(super) fn on_ping_sent<P>(&mut self, cx: &mut Cx<'_, P>) -> u32 {
        self.transmissions += 1;
        self.ping.get_or_insert_with(|| PendingPing { number: cx.rng.u32(), order: self.transmissions }).number
    }

    pub(super) fn on_ping_ack<P: Peer>(&mut self, cx: &Cx<'_, P>, number: u32) {
        let Some(ping) = self.ping.take_if(|ping| ping.number == number) else { return };
        if let (false, Some(stall_detector)) =
            (core::mem::replace(&mut self.is_connected, true), &mut self.stall_detector)
        {
            stall_detector.on_connected(cx.now);
        }
        self.overtake(cx, Lane::Stream, ping.order, self.messages.len());
    }

    pub(super) fn on_broken_connection(&mut self, now: Instant) {
        self.ping = None;
        if let Some(stall_detector) = &mut self.stall_detector {
            stall_detector.stall(now);
        }
    }

    /// Retransmits all messages in flight, because a new route to the member is available.
    pub(super) fn repeat_now(&mut self, now: Instant) {
        for at in 0..self.messages.len() {
            if self.messages[at].as_ref().is_some_and(|it| matches!(it.stage, Stage::Sent(_) | Stage::Overtaken(_))) {
                self.set_stage(at, Stage::Paused(now));
            }
        }
    }

    /// Schedules lost messages for retransmission, and signals an unresponsive member or a stalled lane.
    pub(super) fn handle_timeout<P: Peer>(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex, queue: &mut SendQueue<P>) {
        let in_flight = self.lanes[DATAGRAMS].in_flight;
        let mut is_silent = false;
        for at in 0..self.messages.len() {
            let is_due = self.retransmit_at(at).is_some_and(|due| due <= cx.now);
            if let Some(message) = self.messages[at].as_ref().filter(|_| is_due) {
                is_silent |= matches!(message.stage, Stage::Sent(_)) && self.answered_at <= message.sent_at;
                // A first timeout does not imply loss (RFC 9002 §6.2), since the ack may be queued on the member's
                // uplink.
                let may_be_late = message.transmissions == 1 && matches!(message.stage, Stage::Sent(_));
                if message.lane == Lane::Datagram && message.bytes_in_flight() > 0 && !may_be_late {
                    self.limit.on_loss(
                        cx.now,
                        message.sent_at,
                        message.packet_len(),
                        in_flight,
                        self.sensor.has_queue(),
                    );
                }
                self.set_stage(at, Stage::Waiting);
            }
            self.timer = earliest([self.timer, self.retransmit_at(at), self.deadline(at)]);
        }

        let link = cx.table.link_to(Some(row));
        if let Some(stall_detector) = &mut self.stall_detector {
            if stall_detector.take_ping(cx.now, cx.config, &link) {
                queue.push_ping(self.to.id, Target::member(cx.table, row));
            }
            if stall_detector.take_stall(cx.now, &link) {
                cx.table.signals.raise(Signal::FrameLost(row));
                is_silent = true;
            }
        }
        if is_silent {
            cx.table.signals.raise(Signal::Silent(row));
        }
    }
}
