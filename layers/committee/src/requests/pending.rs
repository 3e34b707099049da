//! The queue of this member's commands that the committee has not decided yet.
//!
//! Commands are numbered from 1 within a [generation](crate::committee). The committee applies them in that order, and
//! each at most once, so they can be retransmitted safely. The queue starts with the commands in flight, followed by
//! unsent ones that are waiting for the [congestion window](super).

use std::collections::VecDeque;
use std::ops::Range;

use gossip_core::NodeId;

use crate::signing::Signing;
use crate::wire::batch::Commands;

/// Maximum number of undecided commands of this member.
pub(crate) const MAX_PENDING_COMMANDS: usize = 256;
/// Commands are packed into one message up to at least this length, which fits a datagram.
const MIN_MESSAGE_TARGET_BYTES: usize = 800;
/// A command of at most this length, such as a lease renewal, is sent even if the window is full.
const WINDOW_EXEMPT_BYTES: usize = 32;
/// A retransmission takes the oldest commands until it has this many bytes. Later ones cannot be decided before them.
const RETRANSMIT_TARGET_BYTES: usize = 16 << 10;

/// Identifies a command until its result is reported. It is unique within one run of a member's program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// This member's undecided commands.
#[derive(Debug)]
pub(crate) struct PendingCommands {
    /// The generation under which the commands are numbered.
    pub(crate) generation: u64,
    /// The number of the last command that was decided.
    last_decided_number: u64,
    /// The undecided commands with their tickets, in the order of their numbers.
    queue: VecDeque<(Ticket, Vec<u8>)>,
    /// Number of commands at the front of `queue` that have been sent.
    in_flight_count: usize,
    /// Total length of the commands that have been sent.
    in_flight_bytes: usize,
    last_ticket: u64,
}

impl PendingCommands {
    pub(crate) fn new(generation: u64) -> Self {
        Self {
            generation,
            last_decided_number: 0,
            queue: VecDeque::new(),
            in_flight_count: 0,
            in_flight_bytes: 0,
            last_ticket: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn has_capacity(&self) -> bool {
        self.queue.len() < MAX_PENDING_COMMANDS
    }

    pub(crate) fn contains(&self, command: &[u8]) -> bool {
        self.queue.iter().any(|(_, other)| other == command)
    }

    pub(crate) fn push(&mut self, command: Vec<u8>) -> Ticket {
        let ticket = self.next_ticket();
        self.push_with_ticket(ticket, command);
        ticket
    }

    /// Inserts a command ahead of all unsent ones.
    pub(crate) fn push_urgent(&mut self, command: Vec<u8>) -> Ticket {
        let ticket = self.next_ticket();
        self.queue.insert(self.in_flight_count, (ticket, command));
        ticket
    }

    pub(crate) fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    /// Appends a command whose caller already has a ticket, such as a read that turns into a command.
    pub(crate) fn push_with_ticket(&mut self, ticket: Ticket, command: Vec<u8>) {
        self.queue.push_back((ticket, command));
    }

    /// Whether a command of this generation was decided.
    pub(crate) fn has_any_decided(&self) -> bool {
        self.last_decided_number > 0
    }

    /// Whether some command has been sent and is not decided yet.
    pub(crate) fn has_in_flight(&self) -> bool {
        self.in_flight_count > 0
    }

    pub(crate) fn in_flight_bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// The number of the oldest commands in flight that fit one datagram.
    pub(crate) fn short_count(&self) -> usize {
        let mut len = 0;
        let fits = |(_, command): &&(Ticket, Vec<u8>)| {
            len += command.len();
            len <= MIN_MESSAGE_TARGET_BYTES
        };
        self.queue.range(..self.in_flight_count).take_while(fits).count()
    }

    /// Whether some command has not been sent yet.
    pub(crate) fn has_unsent(&self) -> bool {
        self.in_flight_count < self.queue.len()
    }

    /// Whether there is an unsent command that a window of `window_bytes` lets through.
    pub(crate) fn can_send_next(&self, window_bytes: usize) -> bool {
        self.queue
            .get(self.in_flight_count)
            .is_some_and(|(_, command)| self.in_flight_bytes < window_bytes || command.len() <= WINDOW_EXEMPT_BYTES)
    }

    /// Marks as in flight all unsent commands that the window lets through. Returns their indices in the queue.
    pub(crate) fn mark_sendable_in_flight(&mut self, window_bytes: usize) -> Range<usize> {
        let first = self.in_flight_count;
        while self.can_send_next(window_bytes) {
            self.in_flight_bytes += self.queue[self.in_flight_count].1.len();
            self.in_flight_count += 1;
        }
        first..self.in_flight_count
    }

    /// The indices of the oldest commands in flight, as many as one retransmission takes.
    pub(crate) fn indices_to_retransmit(&self) -> Range<usize> {
        let mut len = 0;
        let mut count = 0;
        while count < self.in_flight_count && len < RETRANSMIT_TARGET_BYTES {
            len += self.queue[count].1.len();
            count += 1;
        }
        0..count
    }

    /// The number of the command at an index of the queue.
    pub(crate) fn number_at(&self, index: usize) -> u64 {
        self.last_decided_number + 1 + index as u64
    }

    pub(crate) fn last_sent_number(&self) -> u64 {
        self.last_decided_number + self.in_flight_count as u64
    }

    /// Signs the commands at these indices, and packs them into messages of about `target_len` bytes.
    pub(crate) fn pack_messages(
        &self,
        me: NodeId,
        indices: Range<usize>,
        target_len: usize,
        signing: &Signing,
    ) -> Vec<Commands> {
        let mut messages: Vec<Commands> = Vec::new();
        let mut len = 0;
        for (number, (_, command)) in (self.number_at(indices.start)..).zip(self.queue.range(indices)) {
            let command = signing.sign_command(self.generation, number, command.clone());
            len += command.len() + 2;
            match messages.last_mut() {
                Some(message) if len <= target_len.max(MIN_MESSAGE_TARGET_BYTES) => message.list.push(command),
                _ => {
                    len = command.len();
                    let list = vec![command];
                    messages.push(Commands { from: me, generation: self.generation, first: number, list });
                }
            }
        }
        messages
    }

    /// Removes the commands up to the number `last`, which are decided, and returns their tickets.
    pub(crate) fn remove_decided(&mut self, last: u64) -> impl Iterator<Item = Ticket> {
        let count = last.saturating_sub(self.last_decided_number).min(self.in_flight_count as u64);
        self.last_decided_number = self.last_decided_number.max(last);
        self.in_flight_count = self.in_flight_count.saturating_sub(count as usize);
        self.in_flight_bytes -= self.queue.range(..count as usize).map(|(_, command)| command.len()).sum::<usize>();
        self.queue.drain(..count as usize).map(|(ticket, _)| ticket)
    }

    /// Removes all commands, and returns their tickets. The numbers start at 1 again, for the next committee.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = Ticket> {
        self.renumber(self.generation);
        self.queue.drain(..).map(|(ticket, _)| ticket)
    }

    /// Numbers the commands from 1 under `generation`, and marks them all as unsent.
    ///
    /// The committee must not have accepted any of them under their old numbers.
    pub(crate) fn renumber(&mut self, generation: u64) {
        self.generation = generation;
        self.last_decided_number = 0;
        self.in_flight_count = 0;
        self.in_flight_bytes = 0;
    }
}
