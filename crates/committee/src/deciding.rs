//! The way of a command: asked for, decided, applied.

use std::time::Duration;

use arc_malachitebft_core_types::Round;
use gossip_core::{Instant, NodeId};

use crate::batch::Batch;
use crate::committee::{BEAT, Committee, Item, News};
use crate::consensus::Consensus;
use crate::context::{Id, Place, SignedProposal, Value};
use crate::decision::Decision;
use crate::machine::Machine;
use crate::message::Message;
use crate::proof::Proof;
use crate::signing::Faults;
use crate::state::{self, Seat};
use crate::transfer::Incoming;

/// Maximum number of messages that are kept for heights to come.
const EARLY: usize = 128;
/// Maximum number of them from one member.
const EARLY_EACH: usize = 32;
/// Maximum number of proposals whose time is noted.
const MAX_SEEN: usize = 64;
/// Time after which commands that only the proposer has are sent to all seats.
const ASK_ALL: Duration = Duration::from_millis(130);
/// Maximum time for which new commands are collected while others are in flight.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// Time after which commands without an outcome are sent again.
const ASK_AGAIN: Duration = Duration::from_millis(500);
/// Time by which the decided time may be ahead of a member's own clock, for values of members that may lie.
const HASTE: Duration = Duration::from_secs(1);
/// Time after a decision in which votes for it are still in flight, so that they need no answer.
const LATE: Duration = Duration::from_millis(200);

impl<M: Machine> Committee<M> {
    /// The height that is decided next.
    pub(crate) fn next(&self) -> u64 {
        self.state.as_ref().map_or(0, |state| state.now.height + 1)
    }

    pub(crate) fn send(&mut self, to: impl IntoIterator<Item = NodeId>, message: &Message) {
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        let bytes = std::sync::Arc::<[u8]>::from(bytes);
        for to in to {
            #[cfg(test)]
            if let Some(lie) = crate::liars::lie(self, to, message) {
                self.journal.hold(Item::Send(to, lie));
                continue;
            }
            self.journal.hold(Item::Send(to, bytes.clone()));
        }
    }

    /// All seats but this member's.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let mut seats = self.seats();
        seats.retain(|id| *id != self.me);
        seats
    }

    /// The place of this member's seat.
    pub(crate) fn place(&self) -> Option<Place> {
        self.state.as_ref()?.place(Seat { id: self.me, born: self.born? })
    }

    pub(crate) fn handle(&mut self, now: Instant, from: NodeId, message: Message) {
        #[cfg(test)]
        if let (Some(lies), Message::Propose(proposal, _)) = (&mut self.lies, &message) {
            lies.hear(&proposal.value);
        }
        let next = self.next();
        let height = match &message {
            Message::Propose(proposal, _) => proposal.height.0,
            Message::Vote(vote) => vote.height.0,
            Message::Decided(height, _) => *height,
            _ => return self.handle_other(now, from, message),
        };
        if matches!(message, Message::Vote(_)) {
            self.turnout.voted(from, next.wrapping_sub(height));
        }
        if height > next {
            self.note_gap(now, from, height);
            if height > next + 1 || self.state.is_none() {
                self.need(now, from);
            }
            let count = self.early.iter().filter(|(other, _)| *other == from).count();
            if self.early.len() < EARLY && count < EARLY_EACH && height <= next + EARLY as u64 {
                self.early.push((from, message));
            }
            return;
        }
        match message {
            Message::Decided(_, decision)
                if height == next && decision.is_proven(height, &self.seats(), &self.signing()) =>
            {
                self.decide(now, &decision);
            }
            Message::Vote(vote) if height == next => self.drive(now, |c, batch| c.vote(now, vote, batch)),
            Message::Propose(proposal, votes) if height == next && self.is_acceptable(now, &proposal) => {
                self.see(now, proposal.value.id);
                self.drive(now, |c, batch| c.proposal(now, proposal, votes, batch));
            }
            // A seat that is only slow votes late at each height, and has the decisions on their way.
            Message::Vote(_) if now >= self.decided_at + LATE || height + 1 < next && now >= self.helped_at + LATE => {
                self.helped_at = now;
                self.help(now, from, height);
            }
            _ => {}
        }
    }

    fn handle_other(&mut self, now: Instant, from: NodeId, message: Message) {
        match message {
            Message::Ask(commands) => {
                if let Some(next) = self.state.as_ref().and_then(|s| s.next(commands.from, commands.generation)) {
                    self.pool.add(commands, next, &self.signing());
                }
            }
            Message::Need(height) => self.needed(now, from, height),
            Message::At(height) => self.at(now, from, height),
            Message::NeedPart { height, part } => self.part_needed(now, from, height, part),
            Message::Part { height, len, part, bytes } => {
                if height < self.next() {
                    return;
                }
                if self.incoming.as_ref().is_none_or(|incoming| incoming.height < height) {
                    self.incoming = Incoming::new(height, len);
                }
                self.part(now, from, height, len, part, bytes);
            }
            Message::Sum { height, sum, asks: true } => self.check_sum(from, height, sum),
            Message::Sum { height, sum, asks: false } => self.vouched(now, from, height, sum),
            Message::NeedBound(question) => self.tell_bound(from, question),
            Message::Bound { question, born, height, signature } => {
                self.hear_bound(now, Seat { id: from, born }, question, height, &signature);
            }
            _ => {}
        }
    }

    /// Whether a proposal contains nothing that its proposer has made up: commands of others, time that has not passed,
    /// or an extension that is not due.
    fn is_acceptable(&self, now: Instant, proposal: &SignedProposal) -> bool {
        let (signing, Some(state)) = (self.signing(), &self.state) else { return false };
        if signing.faults == Faults::Crashes {
            return true;
        }
        let latest = self.latest_clock(now);
        Batch::decode(&proposal.value).is_some_and(|batch| {
            let is_due = state.now.clock.saturating_add(batch.elapsed) <= latest
                && (!batch.extends || state.needs_extension(batch.len()) && self.are_all_current());
            // If a quorum has voted for the value before, it has checked that too.
            (proposal.polka.is_defined() || is_due)
                && batch.commands.iter().all(|commands| signing.are_sealed(commands))
        })
    }

    /// The latest decided time that this member agrees to.
    fn latest_clock(&self, now: Instant) -> u64 {
        let (since, clock) = self.clock;
        clock.saturating_add((now.since(since) + HASTE).as_millis() as u64)
    }

    /// Lets the consensus do something, and does what follows from it.
    fn drive(&mut self, now: Instant, step: impl FnOnce(&mut Consensus, &dyn Fn(Round) -> Value) -> Option<Decision>) {
        // Nothing may happen at this height before the consensus knows what it said before a restart.
        if self.consensus.is_some() && !self.resume.is_empty() {
            let (inputs, height) = (std::mem::take(&mut self.resume), self.next());
            self.step(now, |consensus, batch| consensus.restore(now, inputs, batch));
            if self.next() != height {
                return;
            }
        }
        self.step(now, step);
    }

    fn step(&mut self, now: Instant, step: impl FnOnce(&mut Consensus, &dyn Fn(Round) -> Value) -> Option<Decision>) {
        let (elapsed, full, may_extend) = (self.elapsed(now), self.full_batch(), self.are_all_current());
        let (Some(state), Some(consensus)) = (&self.state, &mut self.consensus) else { return };
        let batch = |round: Round| {
            // The first round may have failed because its batch was too long for the links.
            let full = if round == Round::ZERO { full } else { state.faults.full_batch(state.seats.len()) };
            let commands = self.pool.batch(full, |from, generation| state.next(from, generation));
            let batch = Batch { by: self.me, elapsed, commands, extends: false };
            Batch { extends: may_extend && state.needs_extension(batch.len()), ..batch }.encode()
        };
        let decided = step(consensus, &batch);
        let messages = std::mem::take(&mut consensus.messages);
        let has_spoken = std::mem::take(&mut consensus.has_spoken);
        for record in consensus.records.drain(..) {
            if has_spoken { self.journal.append(&record) } else { self.journal.append_lazily(&record) }
        }
        if has_spoken {
            self.turnout.voted(self.me, 0);
        }
        let others = self.others();
        for message in &messages {
            if let Message::Propose(proposal, _) = message {
                self.see(now, proposal.value.id);
            }
            self.send(others.iter().copied(), message);
        }
        self.accuse(now);
        if let Some(decision) = decided {
            self.decide(now, &decision);
        }
    }

    /// Has the committee keep the proofs that its consensus has found.
    fn accuse(&mut self, now: Instant) {
        let (Some(state), Some(consensus)) = (&self.state, &mut self.consensus) else { return };
        let lies = std::mem::take(&mut consensus.lies).into_iter();
        let proofs = lies.filter_map(|(one, other)| {
            let by = state.seats.get(usize::from(one.by.0))?.id;
            let is_news = state.faults == Faults::Lies && state.is_news(by) && self.accused.insert(by);
            is_news.then_some(Proof { by, votes: [one, other] })
        });
        for command in proofs.map(|proof| state::accuse(&proof)).collect::<Vec<_>>() {
            self.own.push(command);
            self.ask(now);
        }
    }

    /// Notes when a value was proposed.
    fn see(&mut self, now: Instant, id: Id) {
        if self.seen.len() < MAX_SEEN && self.seen.iter().all(|(other, _)| *other != id) {
            self.seen.push((id, now));
        }
    }

    /// Milliseconds since the proposal of the last decision that this member knows.
    fn elapsed(&self, now: Instant) -> u64 {
        now.since(self.clock_at).as_millis() as u64
    }

    /// Applies the next decision.
    fn decide(&mut self, now: Instant, decision: &Decision) {
        let Some(batch) = Batch::decode(&decision.value) else { return };
        self.count(now, decision);
        let Some(state) = &mut self.state else { return };
        let mut events = Vec::new();
        let applied = state.apply(&batch, &mut events);
        let (moment, has_changed) = (state.now, state.changed == state.now.height);
        self.decided_at = now;
        let proposed_at = self.seen.drain(..).find(|(id, _)| *id == decision.value.id).map(|(_, at)| at);
        self.clock_at = proposed_at.unwrap_or(now);
        if moment.clock > self.latest_clock(self.clock_at) {
            // Enough others agreed, so this member began to measure too late.
            self.clock = (self.clock_at, moment.clock);
        }
        self.resume.clear();
        self.versions.decided(now, decision);
        self.log(decision);
        self.remember(decision.clone());
        if self.own.is_empty() {
            self.waiting_since = None;
        }
        self.pool.rotate(batch.commands.last().map(|commands| commands.from));
        for command in applied {
            self.pool.decided(command.from, command.generation, command.number + 1);
            if (command.from, command.generation) == (self.me, self.own.generation)
                && let Some(ticket) = self.own.decided(command.number).last()
            {
                self.waiting_since = None;
                self.journal.hold(Item::News(News::Answer { ticket, answer: Some(command.answer) }));
            }
        }
        if !events.is_empty() {
            self.journal.hold(Item::News(News::Events(moment, events)));
        }
        let followers: Vec<NodeId> = self.followers.keys().copied().collect();
        self.send(followers, &Message::Decided(moment.height, decision.clone()));
        if has_changed {
            self.announce();
            self.tell_change(decision);
            if self.has_vote() && self.place().is_none() {
                // A former seat gets decisions only if it asks.
                self.beat_at = now;
            }
        }
        self.begin_height();
        self.claim_seat(now);
        if self.has_new && !self.own.is_asking() {
            self.ask_leader(now);
        }
    }

    /// Sends a decision that has changed the seats to the members that go on from it. A new seat had no vote in it, and
    /// the former seats may stop soon.
    fn tell_change(&mut self, decision: &Decision) {
        if !self.consensus.as_ref().is_some_and(Consensus::is_started) {
            return;
        }
        self.send(self.others_and_wanted(), &Message::Decided(self.moment().height, decision.clone()));
    }

    /// Prepares the decision of the next height, if this member has a seat.
    pub(crate) fn begin_height(&mut self) {
        self.revision += 1;
        let (Some(state), place) = (&self.state, self.place().filter(|_| self.can_sign())) else { return };
        let seats = || state.seats.iter().map(|seat| seat.id).collect();
        self.consensus =
            place.map(|place| Consensus::new(state.now.height + 1, place, seats(), state.first(), self.signing()));
        self.note_down();
    }

    /// Tells the consensus which seats seem to be down.
    pub(crate) fn note_down(&mut self) {
        let (Some(state), Some(consensus)) = (&self.state, &mut self.consensus) else { return };
        let down = state.seats.iter().enumerate().filter(|(_, seat)| self.down.contains(&seat.id));
        consensus.down = down.fold(0, |down, (place, _)| down | 1 << place);
    }

    /// Asks for a seat if this member is wanted and has none. From then on it has a log.
    pub(crate) fn claim_seat(&mut self, now: Instant) {
        let Some(state) = &self.state else { return };
        if self.is_retiring || self.place().is_some() || !state.wanted.contains(&self.me) {
            return;
        }
        // A new log must not pass for the lost one, even if the application repeats a generation.
        let lost = state.seats.iter().find(|seat| seat.id == self.me).map_or(0, |seat| seat.born.saturating_add(1));
        let born = *self.born.get_or_insert(self.own.generation.max(lost));
        if !self.own.contains(&state::sit(born)) {
            self.begin_log(now);
            self.own.push(state::sit(born));
            self.ask(now);
        }
    }

    /// Asks for new commands: at once, or after those in flight, so that they share a message.
    /// A member without a state asks once it has one: a state that contains the command would not tell its answer.
    /// A dormant member may need a new state, so it waits too.
    pub(crate) fn ask(&mut self, now: Instant) {
        if self.state.is_none() || self.is_dormant {
            return;
        }
        if self.own.is_asking() {
            self.ask_at = self.ask_at.min(now + BATCH_DELAY);
            self.has_new = true;
        } else {
            self.ask_leader(now);
        }
    }

    /// Asks the proposer for new commands. If it fails, all seats are asked soon.
    fn ask_leader(&mut self, now: Instant) {
        self.has_new = false;
        self.ask_at = now + ASK_ALL;
        let leader = self.leader().filter(|leader| *leader != self.me && !self.down.contains(leader));
        let seats = leader.map_or_else(|| self.others(), |leader| vec![leader]);
        self.ask_seats(now, &seats, false);
    }

    fn ask_seats(&mut self, now: Instant, seats: &[NodeId], all: bool) {
        // A repetition uses datagrams, in case the stream lane is the fault.
        let batch = if all { 0 } else { self.full_batch() };
        for commands in self.own.commands(self.me, all, batch, &self.signing()) {
            self.handle_other(now, self.me, Message::Ask(commands.clone()));
            self.send(seats.iter().copied(), &Message::Ask(commands));
        }
    }

    fn ask_again(&mut self, now: Instant) {
        if self.own.is_empty() || self.state.is_none() || self.is_dormant {
            self.ask_at = Instant::FAR_FUTURE;
        } else if self.has_new {
            self.ask_leader(now);
        } else {
            self.ask_at = now + ASK_AGAIN;
            self.ask_seats(now, &self.others(), true);
            if self.consensus.is_none() && self.is_late(now) {
                self.beat_at = now;
            }
        }
    }

    /// Whether an answer is overdue. The seat that sends this member the decisions may have failed, and a lease cannot wait
    /// for several beats.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        self.incoming.is_none() && self.waiting_since.is_some_and(|since| now.since(since) >= ASK_AGAIN)
    }

    /// Handles messages whose height has come, and begins a decision if there is a reason.
    #[inline(never)]
    pub(crate) fn settle(&mut self, now: Instant) {
        loop {
            let next = self.next();
            let due = self.early.iter().position(|(_, message)| match message {
                Message::Propose(proposal, _) => proposal.height.0 <= next,
                Message::Vote(vote) => vote.height.0 <= next,
                Message::Decided(height, _) => *height <= next,
                _ => true,
            });
            if let Some(due) = due.filter(|_| next > 0) {
                let (from, message) = self.early.remove(due);
                self.handle(now, from, message);
            } else if self.consensus.as_ref().is_some_and(|consensus| !consensus.is_started()) && self.is_due(now) {
                self.ask_for_large_batches(now);
                self.drive(now, |consensus, batch| consensus.start(now, batch));
            } else {
                break;
            }
        }
        self.catch_up(now);
    }

    fn is_due(&self, now: Instant) -> bool {
        let Some(state) = &self.state else { return false };
        self.pool.has_work(|from, generation| state.next(from, generation))
            || self.due_at().is_some_and(|deadline| deadline <= now)
    }

    /// When a decision is due even if nobody asks for one.
    pub(crate) fn due_at(&self) -> Option<Instant> {
        let state = self.state.as_ref().filter(|_| self.consensus.as_ref().is_some_and(|c| !c.is_started()))?;
        let rest = state.machine.deadline()?.saturating_sub(state.now.clock);
        Some(self.clock_at + Duration::from_millis(rest))
    }

    /// Acts on every deadline that has passed.
    pub(crate) fn tick(&mut self, now: Instant, generation: u64) {
        self.drive(now, |consensus, batch| consensus.handle_timeout(now, batch));
        if self.ask_at <= now {
            let known = self.state.as_ref().and_then(|state| state.generation(self.me));
            if known.is_some_and(|known| known > self.own.generation && generation > known) {
                self.own.renumber(generation);
            }
            self.ask_again(now);
        }
        if self.beat_at <= now {
            self.beat_at = now + BEAT;
            self.beat(now);
        }
    }
}
