//! The receiving side of catch-up: buffers messages for future heights, and receives and installs snapshots.
//!
//! Both voting and non-voting members use it when they have missed decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::{Committee, News};
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::State;
use crate::wire::context::Id;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

use super::offers::Offers;
use super::source::MIN_REQUEST_INTERVAL;
use super::transfer::{self, IncomingSnapshot};

/// Maximum number of buffered messages for future heights.
const MAX_BUFFERED_MESSAGES: usize = 128;
/// Maximum number of such messages from one member.
const MAX_BUFFERED_PER_MEMBER: usize = 32;
/// Limits on buffered decisions from the source. They arrive out of order when small ones overtake large or lost ones.
const MAX_BUFFERED_DECISIONS: usize = 4096;
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// Time for which no other snapshot is accepted while the seats are asked to attest to one.
const ATTESTATION_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which buffered messages, and a snapshot with too few attestations, are dropped.
const BUFFER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct CatchUpReceiver {
    /// Buffered messages for future heights.
    buffered: Vec<(NodeId, Message)>,
    /// When they started waiting, or when the state last advanced.
    buffered_since: Instant,
    /// Out-of-order decisions from the source, by height.
    decisions: BTreeMap<u64, (NodeId, Decision)>,
    decision_bytes: usize,
    /// When this member last asked the seats to offer their snapshots.
    solicited_at: Instant,
    incoming: Option<IncomingSnapshot>,
    offers: Offers,
    unproven: Option<UnverifiedSnapshot>,
    /// When this member started receiving snapshots that too few of its known seats attest to.
    unproven_since: Option<Instant>,
}

/// A fully received snapshot, and the seats that have attested to it so far.
struct UnverifiedSnapshot {
    height: u64,
    state: Vec<u8>,
    sum: Id,
    attesters: BTreeSet<NodeId>,
    until: Instant,
}

impl CatchUpReceiver {
    /// Returns whether a snapshot transfer is in progress.
    pub(crate) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    pub(super) fn incoming_height(&self) -> Option<u64> {
        self.incoming.as_ref().map(|incoming| incoming.height)
    }

    pub(crate) fn drop_transfer(&mut self) {
        self.incoming = None;
    }

    /// Records that the state has advanced.
    pub(crate) fn record_progress(&mut self, now: Instant) {
        self.buffered_since = now;
        self.unproven_since = None;
        self.offers = Offers::default();
    }

    pub(crate) fn unproven_since(&self) -> Option<Instant> {
        self.unproven_since
    }

    /// Removes and returns a buffered message whose height has been reached.
    pub(crate) fn take_due(&mut self, next: u64) -> Option<(NodeId, Message)> {
        if let Some(first) = self.decisions.first_entry().filter(|first| *first.key() <= next) {
            let (height, (from, decision)) = first.remove_entry();
            self.decision_bytes -= decision.value.bytes().len();
            return Some((from, Message::Decided(height, decision)));
        }
        let is_due = |(_, message): &(NodeId, Message)| message.height().is_none_or(|height| height <= next);
        let due = self.buffered.iter().position(is_due).filter(|_| next > 0)?;
        Some(self.buffered.remove(due))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let buffered = self.has_buffered().then_some(self.buffered_since + BUFFER_TIMEOUT);
        let unproven = self.unproven.as_ref().map(|unproven| unproven.until);
        [buffered, unproven].into_iter().flatten().min()
    }

    fn has_buffered(&self) -> bool {
        !self.buffered.is_empty() || !self.decisions.is_empty()
    }

    /// Drops expired buffers, and any incoming snapshot older than the height `next`.
    pub(crate) fn drop_outdated(&mut self, now: Instant, next: u64) {
        self.incoming.take_if(|incoming| incoming.height < next);
        if self.buffered_since + BUFFER_TIMEOUT <= now {
            self.buffered = Vec::new();
            self.decisions.clear();
            self.decision_bytes = 0;
        }
        self.unproven.take_if(|unproven| unproven.until <= now);
    }
}

impl<M: Machine> Committee<M> {
    /// Returns the number of parts received so far of a snapshot that is being transferred to this member.
    pub fn parts_received(&self) -> u64 {
        self.receiver.incoming.as_ref().map_or(0, |incoming| incoming.missing)
    }

    /// Buffers a message for a future height, and requests the decisions that precede it.
    pub(crate) fn buffer_future_message(&mut self, now: Instant, from: NodeId, height: u64, message: Message) {
        let next = self.next_height();
        self.source.record_ahead(from, height);
        if height > next + 1 || self.state.is_none() {
            self.request_decisions(now, from, height);
        }
        let receiver = &mut self.receiver;
        if !receiver.has_buffered() {
            receiver.buffered_since = now;
        }
        let has_capacity =
            height <= next + MAX_BUFFERED_DECISIONS as u64 && receiver.decision_bytes < MAX_BUFFERED_BYTES;
        if let Message::Decided(_, decision) = &message
            && self.source.is(from)
            && has_capacity
        {
            receiver.decision_bytes += decision.value.bytes().len();
            let replaced = receiver.decisions.insert(height, (from, decision.clone()));
            receiver.decision_bytes -= replaced.map_or(0, |(_, old)| old.value.bytes().len());
            return;
        }
        let buffered = &mut self.receiver.buffered;
        let count = buffered.iter().filter(|(other, _)| *other == from).count();
        if buffered.len() < MAX_BUFFERED_MESSAGES
            && count < MAX_BUFFERED_PER_MEMBER
            && height <= next + MAX_BUFFERED_MESSAGES as u64
        {
            buffered.push((from, message));
        }
    }

    /// Builds the request for the next decision or snapshot part that this member needs.
    pub(crate) fn next_request(&self) -> Message {
        match &self.receiver.incoming {
            Some(incoming) => Message::NeedPart { height: incoming.height, part: incoming.missing },
            None => Message::Need(self.next_height()),
        }
    }

    /// Handles another member's report of its next height.
    pub(crate) fn handle_height_report(&mut self, now: Instant, from: NodeId, height: u64) {
        self.source.record_height(now, from, height);
        if self.follower.wake() && !self.requests.is_empty() {
            self.schedule_commands(now);
        }
        if self.source.is(from) && self.receiver.incoming.as_ref().is_some_and(|incoming| incoming.height >= height) {
            // The member that was sending the snapshot no longer has it.
            self.receiver.incoming = None;
        } else if height > self.next_height() {
            self.request_decisions(now, from, height);
        } else if height < self.next_height() {
            self.send_recent_decisions(now, from, height);
        }
    }

    /// Returns whether to accept a part of a newer snapshot from `from`.
    fn wants_part(&mut self, now: Instant, from: NodeId) -> bool {
        if self.receiver.is_receiving() {
            return self.source.is(from);
        }
        let sources = self.sources();
        if self.faults() == Faults::Crashes {
            return sources.contains(&from) || self.source.is(from);
        }
        if !sources.contains(&from) {
            return false;
        }

        // One faulty seat must not convince an up-to-date member that it is behind. If it really is, the other seats
        // offer snapshots too.
        let honest_threshold = self.faults().honest_threshold(self.seats().len());
        let is_behind = self.receiver.offers.add(now, from) >= honest_threshold || self.state.is_none();
        // Parts of the previous transfer may still arrive while its attestations are in flight.
        let awaits_attestations =
            self.receiver.unproven.as_ref().is_some_and(|it| now + BUFFER_TIMEOUT < it.until + ATTESTATION_TIMEOUT);
        if awaits_attestations {
            return false;
        }
        if is_behind && self.receiver.offers.take_turn(from, honest_threshold) {
            return true;
        }
        if now >= self.receiver.solicited_at + MIN_REQUEST_INTERVAL {
            self.receiver.solicited_at = now;
            self.send(sources.into_iter().filter(|id| *id != from), &Message::At(self.next_height()));
        }
        false
    }

    /// Handles a snapshot part.
    pub(crate) fn handle_part(&mut self, now: Instant, from: NodeId, height: u64, len: u64, part: u64, bytes: Vec<u8>) {
        if height < self.next_height() || !self.wants_part(now, from) {
            return;
        }
        if self.receiver.incoming.as_ref().is_none_or(|incoming| incoming.height < height) {
            self.receiver.incoming = IncomingSnapshot::new(height, len);
            self.set_source(now, from);
        }
        let Some(incoming) = self.receiver.incoming.as_mut().filter(|incoming| incoming.height == height) else {
            return;
        };
        let missing = incoming.missing;
        let part_len = bytes.len();
        let is_due = incoming.add(len, part, bytes);
        let is_complete = incoming.is_complete();
        if incoming.missing > missing {
            self.record_progress(now, part_len);
        }
        if is_due {
            self.source.ask();
        } else if is_complete {
            let state = self.receiver.incoming.take().map(|incoming| incoming.bytes).unwrap_or_default();
            let sum = transfer::sum(&state, self.faults());
            self.receiver.unproven = Some(UnverifiedSnapshot {
                height,
                state,
                sum,
                attesters: BTreeSet::new(),
                until: now + BUFFER_TIMEOUT,
            });
            self.handle_attestation(now, from, height, sum);
            if self.receiver.unproven.is_some() {
                self.receiver.unproven_since.get_or_insert(now);
                self.send(self.other_seats(), &Message::Sum { height, sum, asks: true });
            }
        }
    }

    /// Records an attestation, and installs the received snapshot once at least one attesting seat must be honest.
    pub(crate) fn handle_attestation(&mut self, now: Instant, from: NodeId, height: u64, sum: Id) {
        let (seats, faults) = (self.seats(), self.faults());
        let Some(unproven) = &mut self.receiver.unproven else { return };
        let is_believed = faults == Faults::Crashes || seats.contains(&from);
        if (unproven.height, unproven.sum) != (height, sum) || !is_believed {
            return;
        }
        unproven.attesters.insert(from);
        if unproven.attesters.len() >= faults.honest_threshold(seats.len()) {
            let state = self.receiver.unproven.take().and_then(|unproven| State::read(&unproven.state));
            let least = self.discovery.dropped_height(self.wire_id()).max(self.next_height());
            let Some(state) = state.filter(|state| state.now.height >= least) else {
                if self.state.is_none() && faults == Faults::Crashes && height < least {
                    // The sender keeps serving its snapshot for as long as it is requested, so ask for a newer one.
                    self.send([from], &Message::NeedPart { height: least, part: 0 });
                }
                return;
            };
            if self.state.as_ref().is_some_and(|own| !state.may_follow(own)) {
                self.history.record_divergence(now, from);
            } else {
                self.restore(now, state);
                // The snapshot may be old, and the seats that it lists may be gone.
                self.source.record_ahead(from, self.next_height() + 1);
                self.source.ask();
            }
        }
    }

    /// Replaces the local state with a snapshot from another member.
    fn restore(&mut self, now: Instant, state: State<M>) {
        let decided = state.next_command_number(self.me, self.requests.generation()).map_or(0, |next| next - 1);
        self.clock.reset(now, state.now.clock);
        self.state = Some(state);
        self.revision += 1;
        self.record_digest();
        self.receiver.record_progress(now);
        self.follower.wake();
        self.reads.query_now(now);
        self.server.clear_history();
        self.voter.discard_replay_inputs();
        if self.log_generation.is_some() {
            self.begin_log(now);
        }

        self.hold_news(News::Restored);
        self.skip_commands(now, decided);
        self.claim_seat(now);
        self.heartbeat.schedule(now);
    }
}
