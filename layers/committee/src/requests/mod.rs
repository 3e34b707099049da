//! This member's commands, from their submission to their result.
//!
//! A command goes to the *leader*, the member that proposes the next batch. If no result comes, it is retransmitted to
//! all seats. A *window* limits the bytes in flight. The caller gets a *ticket*, which the result carries too. Commands
//! are numbered within a generation. See [`crate::committee`] for seats and generations.

pub(crate) mod pending;
pub(crate) mod reads;
mod sent_commands;
mod window;

use std::ops::Range;
use std::time::Duration;

use gossip_core::internal::NodeDirectExt as _;
use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, MAX_COMMAND, News};
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::links::in_flight::Content;
use crate::machine::Machine;
use crate::refused::Refused;
use crate::signing::Faults;
use crate::state::{self};
use crate::wire::message::Message;

use self::pending::{PendingCommands, Ticket};
use self::sent_commands::SentCommands;
use self::window::Window;
use crate::state::Applied;

/// Time without a result after which commands that went only to the leader are sent to all seats.
const FIRST_RETRANSMIT_DELAY: Duration = Duration::from_millis(130);
/// Maximum time for which new commands wait to share a message, while others are in flight.
const COALESCE_DELAY: Duration = Duration::from_millis(10);
/// Time between further retransmissions of undecided commands.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(500);
/// Number of times a command crosses this member's link: once to the leader, and back in a proposal and a decision.
const CROSSINGS: u32 = 3;

/// This member's undecided commands, and the timers that send them.
#[derive(Debug)]
pub(crate) struct Requests {
    pending: PendingCommands,
    window: Window,
    pub(crate) sent_commands: SentCommands,
    /// When to send the new commands that were held back to share a message.
    send_at: Option<Instant>,
    /// When to send the oldest commands to all seats, unless one is decided before.
    retransmit_at: Option<Instant>,
    /// Since when this member has waited without progress: for one of its commands, or else for the running consensus.
    waiting_since: Option<Instant>,
}

impl Requests {
    pub(crate) fn new(generation: u64) -> Self {
        Self {
            pending: PendingCommands::new(generation),
            window: Window::default(),
            sent_commands: SentCommands::default(),
            send_at: None,
            retransmit_at: None,
            waiting_since: None,
        }
    }

    /// The generation under which the commands are numbered.
    pub(crate) fn generation(&self) -> u64 {
        self.pending.generation
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn contains(&self, command: &[u8]) -> bool {
        self.pending.contains(command)
    }

    pub(crate) fn waiting_since(&self) -> Option<Instant> {
        self.waiting_since
    }

    /// Resets the transmission state, because the commands are being renumbered.
    fn reset_transmission(&mut self) {
        self.window = Window::default();
        self.sent_commands = SentCommands::default();
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.send_at.into_iter().chain(self.retransmit_at).min()
    }
}

impl<M: Machine> Committee<M> {
    /// Submits a command to the state machine. It is committed at most once. The result is delivered as
    /// [`News::Answer`], which requires a reachable quorum.
    ///
    /// # Errors
    /// [`Refused::NoCommittee`], [`Refused::TooLong`], [`Refused::Busy`], [`Refused::SecondCommittee`].
    pub fn ask_for<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &[u8]) -> Result<Ticket, Refused> {
        self.submit(node, now, state::machine_command(command))
    }

    /// Queues and sends an encoded command, either for the state machine or about the seats.
    pub(crate) fn submit<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: Vec<u8>,
    ) -> Result<Ticket, Refused> {
        self.start_clock(now);
        self.check_not_halted()?;
        self.check_can_submit(node, now, command.len())?;
        self.follow(now, true);
        let ticket = self.enqueue_command(now, command);
        self.make_progress(node, now);
        Ok(ticket)
    }

    /// Like [`Self::ask_for`], but the command goes ahead of all unsent ones, and is accepted even if the queue is
    /// full. It is meant for short commands.
    pub(crate) fn submit_urgent<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: &[u8],
    ) -> Result<Ticket, Refused> {
        match self.check_can_submit(node, now, command.len()) {
            Ok(()) | Err(Refused::Busy) => {}
            Err(refused) => return Err(refused),
        }
        let ticket = self.enqueue_urgent_command(now, state::machine_command(command));
        self.make_progress(node, now);
        Ok(ticket)
    }

    /// An estimate of how much longer than usual a command takes, because of slow disks and links.
    pub(crate) fn extra_latency(&self) -> Duration {
        self.voter.timeout_margin().max(self.requests.window.latency().saturating_sub(FIRST_RETRANSMIT_DELAY))
    }

    /// Rejects a command to a halted committee, because it could wait indefinitely.
    pub(crate) fn check_not_halted(&self) -> Result<(), Refused> {
        if self.is_halted() { Err(Refused::SecondCommittee) } else { Ok(()) }
    }

    /// Checks that a committee is known, and that this member can sign and queue a command of `len` bytes.
    pub(crate) fn check_can_submit<P: Peer>(
        &mut self,
        node: &Node<P>,
        now: Instant,
        len: usize,
    ) -> Result<(), Refused> {
        self.refresh_discovery(node, now);
        if self.id().is_none() {
            return Err(Refused::NoCommittee);
        }
        if !self.can_sign() {
            return Err(Refused::NoKey);
        }
        if len > MAX_COMMAND {
            return Err(Refused::TooLong);
        }
        if self.requests.pending.has_capacity() { Ok(()) } else { Err(Refused::Busy) }
    }

    /// Queues a command and schedules its sending, without checking the limit of the queue.
    pub(crate) fn enqueue_command(&mut self, now: Instant, command: Vec<u8>) -> Ticket {
        let ticket = self.requests.pending.push(command);
        self.schedule_commands(now);
        ticket
    }

    /// Like [`Self::enqueue_command`], but the command goes ahead of all unsent ones.
    pub(crate) fn enqueue_urgent_command(&mut self, now: Instant, command: Vec<u8>) -> Ticket {
        let ticket = self.requests.pending.push_urgent(command);
        self.schedule_commands(now);
        ticket
    }

    /// Sends the unsent commands immediately if none is in flight. Otherwise they wait briefly, to share a message.
    pub(crate) fn schedule_commands(&mut self, now: Instant) {
        if !self.is_ready_to_send() {
            return;
        }
        let requests = &mut self.requests;
        if !requests.pending.has_in_flight() {
            return self.send_to_leader(now);
        }
        let retransmit_at = now + FIRST_RETRANSMIT_DELAY;
        requests.retransmit_at.get_or_insert(retransmit_at);
        if requests.pending.can_send_next(requests.window.bytes()) {
            requests.send_at.get_or_insert(now + COALESCE_DELAY);
        }
    }

    /// Whether there are commands, and this member keeps a current copy of the replicated state.
    ///
    /// Without one it has to fetch a copy first. A copy that already reflected the command would not reveal its result.
    fn is_ready_to_send(&self) -> bool {
        !self.requests.is_empty() && self.state.is_some() && !self.follower.is_dormant()
    }

    /// Sends the unsent commands that fit the window to the leader. They go to all other seats instead if the leader is
    /// down. Short ones also do if this member is the leader.
    fn send_to_leader(&mut self, now: Instant) {
        let requests = &mut self.requests;
        let was_idle = !requests.pending.has_in_flight();
        let indices = requests.pending.mark_sendable_in_flight(requests.window.bytes());
        requests.send_at = None;
        if was_idle {
            requests.retransmit_at = Some(now + FIRST_RETRANSMIT_DELAY);
        }
        let Some(last) = indices.clone().last() else { return };
        requests.window.sent(now, requests.pending.number_at(last));

        let is_short = last < requests.pending.short_count();
        let seats = match self.leader().filter(|leader| !self.links.is_down(*leader)) {
            Some(leader) if leader != self.me => vec![leader],
            Some(_) if !is_short => Vec::new(),
            _ => self.other_seats(),
        };
        self.send_commands(now, &seats, indices, self.target_batch_len());
    }

    /// Sends the commands at these indices of the queue to `seats`, and adds them to this member's own pool of commands
    /// to propose.
    fn send_commands(&mut self, now: Instant, seats: &[NodeId], indices: Range<usize>, target_len: usize) {
        let Requests { pending, sent_commands, .. } = &mut self.requests;
        sent_commands.remove_below(pending.number_at(0));
        for seat in seats {
            sent_commands.insert(now, *seat, pending.number_at(indices.start)..pending.number_at(indices.end));
        }
        for commands in self.requests.pending.pack_messages(self.me, indices, target_len, &self.signing()) {
            self.add_to_pool(commands.clone());
            self.send(seats.iter().copied(), &Message::Ask(commands));
        }
    }

    /// Sends the commands that were held back, and retransmits overdue ones.
    pub(crate) fn handle_command_timeouts<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        if self.requests.send_at.take_if(|at| *at <= now).is_some() && self.is_ready_to_send() {
            self.send_to_leader(now);
        }
        if self.requests.retransmit_at.take_if(|at| *at <= now).is_none() || !self.is_ready_to_send() {
            return;
        }
        self.renumber_commands(node.identity().generation);
        if !self.requests.pending.has_in_flight() {
            return self.send_to_leader(now);
        }
        // A target length of 0 packs the commands for datagrams, in case the stream transport is what fails.
        self.send_commands(now, &self.other_seats(), 0..self.requests.pending.short_count(), 0);
        self.send_commands(now, &[], self.requests.pending.indices_to_retransmit(), 0);

        let leader_deadline = self.leader_deadline(node).filter(|deadline| *deadline > now);
        for seat in self.other_seats() {
            if leader_deadline.is_none() || self.leader() == Some(seat) {
                self.send_missing_commands(node, now, seat);
            }
        }
        let retransmit_at = leader_deadline.unwrap_or(Instant::FAR_FUTURE).min(now + RETRANSMIT_INTERVAL);
        self.requests.retransmit_at = Some(retransmit_at);
    }

    /// Returns the deadline until which large commands go only to the leader, which must acknowledge and then decide
    /// them. Each of its decisions counts as progress, except in Byzantine mode.
    fn leader_deadline<P: Peer>(&self, node: &Node<P>) -> Option<Instant> {
        let leader = self.leader().filter(|leader| !self.links.is_down(*leader))?;
        let link = node.link(if leader == self.me { *self.other_seats().first()? } else { leader });
        let progress_at = if self.faults() == Faults::Crashes { self.clock.decided_at() } else { Instant::ZERO };
        let is_unacked = self.in_flight.contents(leader).any(|content| *content == Content::Commands);
        let crossings = if is_unacked { 1 } else { CROSSINGS };
        let wait = link.response_timeout() + link.send_time(self.requests.pending.in_flight_bytes()) * crossings;
        Some(self.requests.waiting_since?.max(progress_at) + wait.max(FIRST_RETRANSMIT_DELAY))
    }

    /// Sends a seat the oldest commands that it has not been sent. Those sent over a heartbeat ago are included,
    /// because it may have dropped them.
    fn send_missing_commands<P: Peer>(&mut self, node: &Node<P>, now: Instant, seat: NodeId) {
        self.fail_blocked_frames(node, now, seat);
        if !self.in_flight.has_capacity(node, seat) {
            return;
        }
        let are_arriving = self.in_flight.contents(seat).any(|content| *content == Content::Commands);
        let Requests { pending, sent_commands, .. } = &self.requests;
        let is_missing = |index: &usize| {
            sent_commands
                .sent_at(seat, pending.number_at(*index))
                .is_none_or(|at| !are_arriving && now >= at + HEARTBEAT_INTERVAL)
        };
        let oldest = pending.indices_to_retransmit();
        if let Some(first) = oldest.clone().find(is_missing) {
            let count = (first..oldest.end).take_while(is_missing).count();
            self.send_commands(now, &[seat], first..first + count, 0);
        }
    }

    /// Renumbers the commands under a higher generation if the committee rejects them because it knows a later
    /// generation of this member.
    ///
    /// That happens if an earlier run's clock was set in the future. However, if this run has already had commands
    /// decided, it really has been replaced. The commands then keep their numbers, unless the node's `generation` is
    /// higher still.
    fn renumber_commands(&mut self, generation: u64) {
        let pending = &mut self.requests.pending;
        let Some(known_generation) = self.state.as_ref().and_then(|state| state.generation(self.me)) else { return };
        if known_generation > pending.generation && (generation > known_generation || !pending.has_any_decided()) {
            pending.renumber(generation.max(known_generation.saturating_add(1)));
            self.requests.reset_transmission();
        }
    }

    /// Returns whether the state has evicted this member's last command number in favour of other members.
    fn is_evicted(&self) -> bool {
        self.requests.pending.has_any_decided()
            && self.state.as_ref().is_some_and(|state| state.generation(self.me).is_none())
    }

    /// Restarts numbering from 1, as the committee expects from a member that it has evicted. A higher generation keeps
    /// duplicates with the old numbers from being decided.
    pub(crate) fn renumber_if_evicted(&mut self) {
        if self.is_evicted() {
            self.requests.pending.renumber(self.requests.generation().saturating_add(1));
            self.requests.reset_transmission();
        }
    }

    /// Reports the results of this member's commands in a decision.
    pub(crate) fn answer_commands(&mut self, now: Instant, applied: Vec<Applied<M::Answer>>) {
        if self.requests.pending.is_empty() {
            self.requests.waiting_since = None;
        }
        for command in applied {
            if (command.from, command.generation) == (self.me, self.requests.pending.generation)
                && let Some(ticket) = self.requests.pending.remove_decided(command.number).last()
            {
                let requests = &mut self.requests;
                requests.waiting_since = None;
                requests.window.decided(now, command.number, requests.pending.has_unsent());
                let retransmit_at = now + FIRST_RETRANSMIT_DELAY;
                requests.retransmit_at = requests.pending.has_in_flight().then_some(retransmit_at);
                self.hold_news(News::Answer { ticket, answer: Some(command.answer) });
            }
        }
    }

    /// Schedules the commands that were held back while others were in flight.
    pub(crate) fn schedule_unsent_commands(&mut self, now: Instant) {
        if self.requests.pending.has_unsent() {
            self.schedule_commands(now);
        }
    }

    /// Reports the commands up to the number `last` as decided with an unknown result, because this member missed those
    /// decisions.
    pub(crate) fn skip_commands(&mut self, now: Instant, last: u64) {
        // A state that has evicted this member cannot tell which of its commands in flight were decided.
        let last = if self.is_evicted() { self.requests.pending.last_sent_number() } else { last };
        let tickets: Vec<Ticket> = self.requests.pending.remove_decided(last).collect();
        for ticket in tickets {
            self.hold_news(News::Answer { ticket, answer: None });
        }
        self.renumber_if_evicted();
        if !self.requests.pending.is_empty() {
            self.schedule_commands(now);
        }
    }

    /// Ends all commands and reads with an unknown result, because their committee is gone.
    pub(crate) fn abandon_requests(&mut self) {
        self.requests.reset_transmission();
        let mut tickets: Vec<Ticket> = self.requests.pending.abandon().collect();
        tickets.extend(self.reads.abandon().into_iter().map(|(ticket, _)| ticket));
        for ticket in tickets {
            self.hold_news(News::Answer { ticket, answer: None });
        }
    }

    /// Starts or clears the timer that measures how long this member has waited for a decision.
    pub(crate) fn update_waiting_since(&mut self, now: Instant) {
        let is_waiting = !self.requests.pending.is_empty() || self.voter.is_deciding();
        self.requests.waiting_since = is_waiting.then(|| self.requests.waiting_since.unwrap_or(now));
    }
}
