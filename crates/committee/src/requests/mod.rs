//! The commands and reads of this member, from the call to the answer.

pub(crate) mod own;
pub(crate) mod reading;
mod window;

use std::ops::Range;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, Item, MAX_COMMAND, News};
use crate::machine::Machine;
use crate::refused::Refused;
use crate::state::{self};
use crate::wire::message::Message;

use self::own::{Own, Ticket};
use self::window::Window;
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
    window: Window,
    /// When the commands are sent that were collected while others are in flight.
    send_at: Option<Instant>,
    /// When the oldest commands are sent to all seats, unless one is decided before.
    repeat_at: Option<Instant>,
    /// Since when a command of this member, or else a decision, is in flight without progress.
    waiting_since: Option<Instant>,
}

impl Requests {
    pub(crate) fn new(generation: u64) -> Self {
        Self {
            own: Own::new(generation),
            window: Window::default(),
            send_at: None,
            repeat_at: None,
            waiting_since: None,
        }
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
        self.send_at.into_iter().chain(self.repeat_at).min()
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

    /// As [`Self::ask_for`] for a short command that passes those that wait for room, however many they are.
    pub(crate) fn ask_first<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: &[u8],
    ) -> Result<Ticket, Refused> {
        match self.admit(node, now, command.len()) {
            Ok(()) | Err(Refused::Busy) => {}
            Err(refused) => return Err(refused),
        }
        let ticket = self.request_first(now, state::for_machine(command));
        self.finish(node, now);
        Ok(ticket)
    }

    /// About the time that an answer takes beyond the usual, for slow disks and links.
    pub(crate) fn delay(&self) -> Duration {
        self.voter.allowance().max(self.requests.window.latency().saturating_sub(ASK_ALL))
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

    /// The same for a short command, which passes those that wait for room in the window.
    pub(crate) fn request_first(&mut self, now: Instant, command: Vec<u8>) -> Ticket {
        let ticket = self.requests.own.push_first(command);
        self.ask(now);
        ticket
    }

    /// Asks for new commands: at once, or after those in flight, so that they share a message.
    /// A member without a state asks once it has one: a state that contains the command would not tell its answer.
    /// A dormant member may need a new state, so it waits too.
    pub(crate) fn ask(&mut self, now: Instant) {
        if !self.may_ask() {
            return;
        }
        let requests = &mut self.requests;
        if !requests.own.is_asking() {
            return self.ask_leader(now);
        }
        requests.repeat_at.get_or_insert(now + ASK_ALL);
        if requests.own.may_ask(requests.window.bytes()) {
            requests.send_at.get_or_insert(now + BATCH_DELAY);
        }
    }

    fn may_ask(&self) -> bool {
        !self.requests.is_empty() && self.state.is_some() && !self.follower.is_dormant()
    }

    /// Asks the proposer for new commands. If it fails, all seats are asked soon.
    fn ask_leader(&mut self, now: Instant) {
        let requests = &mut self.requests;
        if !requests.own.is_asking() {
            requests.repeat_at = Some(now + ASK_ALL);
        }
        requests.send_at = None;
        let places = requests.own.take_new(requests.window.bytes());
        let Some(last) = places.clone().last() else { return };
        requests.window.sent(now, requests.own.number(last));

        let leader = self.leader().filter(|leader| *leader != self.me && !self.links.is_down(*leader));
        let seats = leader.map_or_else(|| self.others(), |leader| vec![leader]);
        self.ask_seats(&seats, places, self.full_batch());
    }

    fn ask_seats(&mut self, seats: &[NodeId], places: Range<usize>, batch: usize) {
        for commands in self.requests.own.commands(self.me, places, batch, &self.signing()) {
            self.take_commands(commands.clone());
            self.send(seats.iter().copied(), &Message::Ask(commands));
        }
    }

    /// Whether an answer is overdue. The seat that sends this member the decisions may have failed, and a lease cannot wait
    /// for several beats.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        !self.learner.is_receiving() && self.requests.waiting_since.is_some_and(|since| now.since(since) >= ASK_AGAIN)
    }

    /// Sends the collected commands, and those whose answer is overdue. `generation` is that of the node.
    pub(crate) fn repeat_commands(&mut self, now: Instant, generation: u64) {
        if self.requests.send_at.take_if(|at| *at <= now).is_some() && self.may_ask() {
            self.ask_leader(now);
        }
        if self.requests.repeat_at.take_if(|at| *at <= now).is_none() || !self.may_ask() {
            return;
        }
        self.renumber_commands(generation);
        if !self.requests.own.is_asking() {
            return self.ask_leader(now);
        }
        self.requests.repeat_at = Some(now + ASK_AGAIN);
        // A repetition uses datagrams, in case the stream lane is the fault.
        self.ask_seats(&self.others(), self.requests.own.oldest(), 0);
        if !self.has_vote() && self.is_late(now) {
            self.heartbeat.schedule(now);
        }
    }

    /// Passes a later generation of this member that the committee knows. That one had a date in the future, and the
    /// other members may have forgotten it. A generation that has had commands decided was replaced by it instead.
    fn renumber_commands(&mut self, generation: u64) {
        let own = &mut self.requests.own;
        let known = self.state.as_ref().and_then(|state| state.generation(self.me));
        if let Some(known) =
            known.filter(|known| *known > own.generation && (generation > *known || !own.has_decided()))
        {
            own.renumber(generation.max(known.saturating_add(1)));
            self.requests.window = Window::default();
        }
    }

    /// Reports the answers to those commands of a decision that came from this member.
    pub(crate) fn answer_commands(&mut self, now: Instant, applied: Vec<Applied<M::Answer>>) {
        if self.requests.own.is_empty() {
            self.requests.waiting_since = None;
        }
        for command in applied {
            if (command.from, command.generation) == (self.me, self.requests.own.generation)
                && let Some(ticket) = self.requests.own.decided(command.number).last()
            {
                let requests = &mut self.requests;
                requests.waiting_since = None;
                requests.repeat_at = requests.own.is_asking().then_some(now + ASK_ALL);
                requests.window.decided(now, command.number, requests.own.has_unasked());
                self.journal.hold(Item::News(News::Answer { ticket, answer: Some(command.answer) }));
            }
        }
    }

    /// Asks for the commands that were collected while others were in flight.
    pub(crate) fn ask_for_collected(&mut self, now: Instant) {
        if self.requests.own.has_unasked() {
            self.ask(now);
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
        self.requests.window = Window::default();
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
