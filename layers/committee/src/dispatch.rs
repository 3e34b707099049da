//! Dispatches each incoming message to the role that handles it, and each decision to all roles.
//!
//! Decisions are applied in the order of their heights. See [`crate::committee`] for decisions, heights and seats.

use gossip_core::{Instant, NodeId};

use crate::census::table::{CENSUS, HALTED};
use crate::committee::{Committee, News};
use crate::machine::Machine;
use crate::state::Seat;
use crate::wire::batch::Batch;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

impl<M: Machine> Committee<M> {
    /// The height of the next decision. It is 0 while this member has no state.
    pub(crate) fn next_height(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.now.height + 1)
    }

    /// All members that have a seat, except this one.
    pub(crate) fn other_seats(&self) -> Vec<NodeId> {
        let mut seats = self.seats();
        seats.retain(|id| *id != self.me);
        seats
    }

    /// Handles one message. A proposal, vote or decision for a later height is kept until this member gets there.
    pub(crate) fn handle_message(&mut self, now: Instant, from: NodeId, message: Message) {
        #[cfg(test)]
        crate::voter::byzantine::observe_message(self, &message);
        let Some(height) = message.height() else { return self.handle_auxiliary_message(now, from, message) };
        let next_height = self.next_height();
        if matches!(message, Message::Vote(_)) {
            self.voter.count_vote(from, next_height.wrapping_sub(height));
        }
        if height > next_height {
            return self.buffer_future_message(now, from, height, message);
        }

        match message {
            Message::Decided(_, decision)
                if height == next_height && decision.is_proven(height, &self.seats(), &self.signing()) =>
            {
                self.decide(now, &decision);
            }
            Message::Propose(proposal, votes) if height == next_height => self.on_proposal(now, proposal, votes),
            Message::Vote(vote) if height == next_height => self.on_vote(now, vote),
            Message::Vote(_) => self.handle_late_vote(now, from, height),
            _ => {}
        }
    }

    /// Handles the messages outside the consensus rounds: submitted commands, catching up, and reads.
    fn handle_auxiliary_message(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Ask(commands) if commands.from == from && commands.are_within_limit() => {
                self.add_to_pool(commands);
            }
            Message::Need(height) => {
                self.handle_decision_request(now, from, height);
                self.send_halt_report(from);
            }
            Message::At(height) => {
                self.confirm_decisions(from, height);
                self.handle_height_report(now, from, height);
            }
            Message::NeedPart { height, part } => self.handle_part_request(now, from, height, part),
            Message::Part { height, len, part, bytes } => self.handle_part(now, from, height, len, part, bytes),
            Message::Sum { height, sum, asks: true } => self.handle_attestation_request(from, height, sum),
            Message::Sum { height, sum, asks: false } => self.handle_attestation(now, from, height, sum),
            Message::NeedBound(CENSUS) => {
                self.send_vote_status(from);
                self.send_halt_report(from);
            }
            Message::Bound { query: CENSUS, height: HALTED, .. } => self.handle_halt_report(now, from),
            Message::Bound { query: CENSUS, born, height, .. } => {
                self.handle_vote_status(now, Seat { id: from, born }, height);
            }
            Message::NeedBound(query) => self.send_bound(from, query),
            Message::Bound { query, born, height, signature } => {
                self.handle_bound(now, Seat { id: from, born }, query, height, &signature);
            }
            _ => {}
        }
    }

    /// Handles buffered messages whose height is reached, and starts new heights while there is work.
    #[inline(never)]
    pub(crate) fn advance_consensus(&mut self, now: Instant) {
        loop {
            if let Some((from, message)) = self.receiver.take_due(self.next_height()) {
                self.handle_message(now, from, message);
            } else if !self.start_if_due(now) {
                break;
            }
        }
        self.receiver.drop_outdated(now, self.next_height());
    }

    /// Applies the decision of the next height, logs it, reports its results, and prepares the height after it.
    pub(crate) fn decide(&mut self, now: Instant, decision: &Decision) {
        let Some(batch) = Batch::decode(&decision.value) else { return };
        self.record_stats(now, decision);
        let Some(state) = &mut self.state else { return };
        let mut events = Vec::new();
        let applied = state.apply(&batch, &mut events);
        let moment = state.now;
        let has_new_seats = state.changed == moment.height;

        self.clock.advance(now, decision.value.id, moment.clock);
        self.receiver.record_progress(now);
        self.voter.discard_replay_inputs();
        self.voter.drop_decided(now, &batch, &applied);
        self.batch_size.decided(now, decision);
        self.log_decision(decision);
        self.retain_for_catch_up(decision.clone());

        self.answer_commands(now, applied);
        self.renumber_if_evicted();
        if !events.is_empty() {
            self.hold_news(News::Events(moment, events));
        }
        self.record_progress(now, decision.value.bytes().len());
        self.feed_decision();
        if has_new_seats {
            self.discovery.announce();
            self.send_seat_change(decision);
            self.feeds.unfollow(&self.seats());
            self.in_flight.forget_proposals();
            if self.has_vote() && self.own_index().is_none() {
                // This member has just lost its seat. From now on it gets decisions only by polling for them.
                self.heartbeat.schedule(now);
            }
        }

        self.begin_height();
        self.claim_seat(now);
        self.schedule_unsent_commands(now);
    }
}
