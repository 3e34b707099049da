//! The commands and reads of this member, from the call to the answer.

pub(crate) mod own;
pub(crate) mod reading;

use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, Item, MAX_COMMAND, News};
use crate::machine::Machine;
use crate::refused::Refused;
use crate::state::{self};
use crate::wire::message::Message;

use self::own::{Own, Ticket};
use crate::state::Applied;

/// Time after which commands that only the proposer has are sent to all seats.
const ASK_ALL: Duration = Duration::from_millis(130);
/// Maximum time for which new commands are collected while others are in flight.
const BATCH_DELAY: Duration = Duration::from_millis(10);
/// Time after which commands without an outcome are sent again.
const ASK_AGAIN: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Requests {
    own: Own,
    ask_at: Option<Instant>,
    /// Whether there are commands that the committee was not asked for.
    has_new: bool,
    /// Since when a command of this member, or else a decision, is in flight without progress.
    waiting_since: Option<Instant>,
}

impl Requests {
    pub(crate) fn new(generation: u64) -> Self {
        Self { own: Own::new(generation), ask_at: None, has_new: false, waiting_since: None }
    }

    /// The generation under which the commands are numbered.
    pub(crate) fn generation(&self) -> u64 {
        self.own.generation
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.own.is_empty()
    }

    pub(crate) fn contains(&self, command: &[u8]) -> bool {
        self.own.contains(command)
    }

    pub(crate) fn waiting_since(&self) -> Option<Instant> {
        self.waiting_since
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.ask_at
    }
}

impl<M: Machine> Committee<M> {
    /// Asks for a decision about a command. [`News::Answer`] has the outcome. Until a majority of the seats is reachable,
    /// there is none. The command is decided at most once.
    ///
    /// # Errors
    /// [`Refused::NoCommittee`], [`Refused::TooLong`], [`Refused::Busy`].
    pub fn ask_for<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &[u8]) -> Result<Ticket, Refused> {
        self.submit(node, now, state::for_machine(command))
    }

    pub(crate) fn submit<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: Vec<u8>,
    ) -> Result<Ticket, Refused> {
        self.start_clock(now);
        self.admit(node, now, command.len())?;
        self.follow(now, true);
        let ticket = self.request(now, command);
        self.finish(node, now);
        Ok(ticket)
    }

    /// Checks that a command of this length can be asked for.
    pub(crate) fn admit<P: Peer>(&mut self, node: &Node<P>, now: Instant, len: usize) -> Result<(), Refused> {
        self.look(node, now);
        if self.id().is_none() {
            return Err(Refused::NoCommittee);
        }
        if !self.can_sign() {
            return Err(Refused::NoKey);
        }
        if len > MAX_COMMAND {
            return Err(Refused::TooLong);
        }
        if self.requests.own.has_room() { Ok(()) } else { Err(Refused::Busy) }
    }

    /// Asks for a decision about a command, whatever the number of those that wait.
    pub(crate) fn request(&mut self, now: Instant, command: Vec<u8>) -> Ticket {
        let ticket = self.requests.own.push(command);
        self.ask(now);
        ticket
    }

    /// Asks for new commands: at once, or after those in flight, so that they share a message.
    /// A member without a state asks once it has one: a state that contains the command would not tell its answer.
    /// A dormant member may need a new state, so it waits too.
    pub(crate) fn ask(&mut self, now: Instant) {
        if self.state.is_none() || self.follower.is_dormant() {
            return;
        }
        if self.requests.own.is_asking() {
            self.requests.ask_at = Some(self.requests.ask_at.map_or(now + BATCH_DELAY, |at| at.min(now + BATCH_DELAY)));
            self.requests.has_new = true;
        } else {
            self.ask_leader(now);
        }
    }

    /// Asks the proposer for new commands. If it fails, all seats are asked soon.
    fn ask_leader(&mut self, now: Instant) {
        self.requests.has_new = false;
        self.requests.ask_at = Some(now + ASK_ALL);
        let leader = self.leader().filter(|leader| *leader != self.me && !self.links.is_down(*leader));
        let seats = leader.map_or_else(|| self.others(), |leader| vec![leader]);
        self.ask_seats(&seats, false);
    }

    fn ask_seats(&mut self, seats: &[NodeId], all: bool) {
        // A repetition uses datagrams, in case the stream lane is the fault.
        let batch = if all { 0 } else { self.full_batch() };
        for commands in self.requests.own.commands(self.me, all, batch, &self.signing()) {
            self.take_commands(commands.clone());
            self.send(seats.iter().copied(), &Message::Ask(commands));
        }
    }

    fn ask_again(&mut self, now: Instant) {
        if self.requests.own.is_empty() || self.state.is_none() || self.follower.is_dormant() {
            self.requests.ask_at = None;
        } else if self.requests.has_new {
            self.ask_leader(now);
        } else {
            self.requests.ask_at = Some(now + ASK_AGAIN);
            self.ask_seats(&self.others(), true);
            if !self.has_vote() && self.is_late(now) {
                self.heartbeat.schedule(now);
            }
        }
    }

    /// Whether an answer is overdue. The seat that sends this member the decisions may have failed, and a lease cannot wait
    /// for several beats.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        !self.learner.is_receiving() && self.requests.waiting_since.is_some_and(|since| now.since(since) >= ASK_AGAIN)
    }

    /// Asks for the commands again whose answer is overdue. `generation` is that of the node.
    pub(crate) fn repeat_commands(&mut self, now: Instant, generation: u64) {
        if self.requests.ask_at.is_none_or(|at| at > now) {
            return;
        }
        let known = self.state.as_ref().and_then(|state| state.generation(self.me));
        if known.is_some_and(|known| known > self.requests.own.generation && generation > known) {
            self.requests.own.renumber(generation);
        }
        self.ask_again(now);
    }

    /// Reports the answers to those commands of a decision that came from this member.
    pub(crate) fn answer_commands(&mut self, applied: Vec<Applied<M::Answer>>) {
        if self.requests.own.is_empty() {
            self.requests.waiting_since = None;
        }
        for command in applied {
            if (command.from, command.generation) == (self.me, self.requests.own.generation)
                && let Some(ticket) = self.requests.own.decided(command.number).last()
            {
                self.requests.waiting_since = None;
                self.journal.hold(Item::News(News::Answer { ticket, answer: Some(command.answer) }));
            }
        }
    }

    /// Asks for the commands that were collected while others were in flight.
    pub(crate) fn ask_for_collected(&mut self, now: Instant) {
        if self.requests.has_new && !self.requests.own.is_asking() {
            self.ask_leader(now);
        }
    }

    /// Reports that the commands up to this number were decided while this member was out of touch.
    pub(crate) fn skip_commands(&mut self, now: Instant, last: u64) {
        for ticket in self.requests.own.decided(last) {
            self.journal.hold(Item::News(News::Answer { ticket, answer: None }));
        }
        if !self.requests.own.is_empty() {
            self.ask(now);
        }
    }

    /// Ends all commands and reads without an answer, because their committee is gone.
    pub(crate) fn abandon_requests(&mut self) {
        for ticket in self.requests.own.abandon().chain(self.reads.abandon().into_iter().map(|(ticket, _)| ticket)) {
            self.journal.hold(Item::News(News::Answer { ticket, answer: None }));
        }
    }

    /// Notes whether this member waits for a decision.
    pub(crate) fn note_waiting(&mut self, now: Instant) {
        let is_waiting = !self.requests.own.is_empty() || self.voter.is_deciding();
        self.requests.waiting_since = is_waiting.then(|| self.requests.waiting_since.unwrap_or(now));
    }
}
