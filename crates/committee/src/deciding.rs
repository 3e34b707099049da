//! The way of a message to its role, and the way of a decision through all roles.

use gossip_core::{Instant, NodeId};

use crate::committee::{Committee, Item, News};
use crate::machine::Machine;
use crate::state::Seat;
use crate::wire::batch::Batch;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

impl<M: Machine> Committee<M> {
    /// The height that is decided next.
    pub(crate) fn next(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.now.height + 1)
    }

    /// All seats but this member's.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let mut seats = self.seats();
        seats.retain(|id| *id != self.me);
        seats
    }

    pub(crate) fn handle(&mut self, now: Instant, from: NodeId, message: Message) {
        #[cfg(test)]
        crate::voter::liars::overhear(self, &message);
        let Some(height) = message.height() else { return self.handle_other(now, from, message) };
        let next = self.next();
        if matches!(message, Message::Vote(_)) {
            self.voter.count_vote(from, next.wrapping_sub(height));
        }
        if height > next {
            return self.keep_early(now, from, height, message);
        }
        match message {
            Message::Decided(_, decision)
                if height == next && decision.is_proven(height, &self.seats(), &self.signing()) =>
            {
                self.decide(now, &decision);
            }
            Message::Propose(proposal, votes) if height == next => self.hear_proposal(now, proposal, votes),
            Message::Vote(vote) if height == next => self.hear_vote(now, vote),
            Message::Vote(_) => self.help_late_voter(now, from, height),
            _ => {}
        }
    }

    fn handle_other(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Ask(commands) if commands.from == from && commands.are_within_limit() => {
                self.take_commands(commands);
            }
            Message::Need(height) => self.needed(now, from, height),
            Message::At(height) => self.at(now, from, height),
            Message::NeedPart { height, part } => self.part_needed(now, from, height, part),
            Message::Part { height, len, part, bytes } => self.part(now, from, height, len, part, bytes),
            Message::Sum { height, sum, asks: true } => self.check_sum(from, height, sum),
            Message::Sum { height, sum, asks: false } => self.vouched(now, from, height, sum),
            Message::NeedBound(question) => self.tell_bound(from, question),
            Message::Bound { question, born, height, signature } => {
                self.hear_bound(now, Seat { id: from, born }, question, height, &signature);
            }
            _ => {}
        }
    }

    /// Handles messages whose height has come, and begins a decision if there is a reason.
    #[inline(never)]
    pub(crate) fn settle(&mut self, now: Instant) {
        loop {
            if let Some((from, message)) = self.learner.take_due(self.next()) {
                self.handle(now, from, message);
            } else if !self.start_if_due(now) {
                break;
            }
        }
        self.catch_up(now);
    }

    /// Applies the next decision.
    pub(crate) fn decide(&mut self, now: Instant, decision: &Decision) {
        let Some(batch) = Batch::decode(&decision.value) else { return };
        self.count(now, decision);
        let Some(state) = &mut self.state else { return };
        let mut events = Vec::new();
        let applied = state.apply(&batch, &mut events);
        let moment = state.now;
        let has_new_seats = state.changed == moment.height;

        self.clock.advance(now, decision.value.id, moment.clock);
        self.learner.note_progress();
        self.voter.end_height();
        self.voter.drop_decided(now, &batch, &applied);
        self.versions.decided(now, decision);
        self.log(decision);
        self.remember(decision.clone());

        self.answer_commands(now, applied);
        if !events.is_empty() {
            self.journal.hold(Item::News(News::Events(moment, events)));
        }
        self.tell_followers(decision);
        if has_new_seats {
            self.discovery.announce();
            self.tell_change(decision);
            if self.has_vote() && self.place().is_none() {
                // A former seat gets decisions only if it asks.
                self.heartbeat.schedule(now);
            }
        }

        self.begin_height();
        self.claim_seat(now);
        self.ask_for_collected(now);
    }
}
