//! The commands of this member that are not decided yet.

use std::collections::VecDeque;
use std::ops::Range;

use gossip_core::NodeId;

use crate::signing::Signing;
use crate::wire::batch::Commands;

/// Maximum number of commands that may wait.
pub(crate) const MAX_WAITING: usize = 256;
/// Length of a message from which on nothing more is added.
const FULL: usize = 800;
/// Length up to which a command is sent even if the window is full.
const SHORT: usize = 32;
/// Length of the first commands that a repetition has. The others cannot be decided before them.
const REPEATED: usize = 16 << 10;

/// Names a command until its outcome is known. Unique within one generation of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

#[derive(Debug)]
pub(crate) struct Own {
    /// The generation under which the commands are numbered.
    pub(crate) generation: u64,
    /// The number of the last command that was decided.
    done: u64,
    waiting: VecDeque<(Ticket, Vec<u8>)>,
    /// How many of them the committee was asked for.
    asked: usize,
    /// The length of those.
    asked_bytes: usize,
    tickets: u64,
}

impl Own {
    pub(crate) fn new(generation: u64) -> Self {
        Self { generation, done: 0, waiting: VecDeque::new(), asked: 0, asked_bytes: 0, tickets: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.waiting.len() < MAX_WAITING
    }

    pub(crate) fn contains(&self, command: &[u8]) -> bool {
        self.waiting.iter().any(|(_, other)| other == command)
    }

    pub(crate) fn push(&mut self, command: Vec<u8>) -> Ticket {
        let ticket = self.ticket();
        self.push_as(ticket, command);
        ticket
    }

    /// Adds a command before all that the committee was not asked for yet.
    pub(crate) fn push_first(&mut self, command: Vec<u8>) -> Ticket {
        let ticket = self.ticket();
        self.waiting.insert(self.asked, (ticket, command));
        ticket
    }

    pub(crate) fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    pub(crate) fn push_as(&mut self, ticket: Ticket, command: Vec<u8>) {
        self.waiting.push_back((ticket, command));
    }

    /// Whether a command of this generation was decided.
    pub(crate) fn has_decided(&self) -> bool {
        self.done > 0
    }

    /// Whether the committee was asked for some of the commands.
    pub(crate) fn is_asking(&self) -> bool {
        self.asked > 0
    }

    /// Whether commands wait that the committee was not asked for.
    pub(crate) fn has_unasked(&self) -> bool {
        self.asked < self.waiting.len()
    }

    /// Whether the next of those may be sent, if `window` bytes may be in flight.
    pub(crate) fn may_ask(&self, window: usize) -> bool {
        self.waiting.get(self.asked).is_some_and(|(_, command)| self.asked_bytes < window || command.len() <= SHORT)
    }

    /// Counts the commands that fit the window as asked for, and returns their places.
    pub(crate) fn take_new(&mut self, window: usize) -> Range<usize> {
        let first = self.asked;
        while self.may_ask(window) {
            self.asked_bytes += self.waiting[self.asked].1.len();
            self.asked += 1;
        }
        first..self.asked
    }

    /// The places of the commands that a repetition has.
    pub(crate) fn oldest(&self) -> Range<usize> {
        let mut len = 0;
        let mut count = 0;
        while count < self.asked && len < REPEATED {
            len += self.waiting[count].1.len();
            count += 1;
        }
        0..count
    }

    /// The number of the command at a place.
    pub(crate) fn number(&self, place: usize) -> u64 {
        self.done + 1 + place as u64
    }

    /// Packs the commands at these places into messages. A message may be as long as a batch.
    pub(crate) fn commands(&self, me: NodeId, places: Range<usize>, batch: usize, signing: &Signing) -> Vec<Commands> {
        let mut messages: Vec<Commands> = Vec::new();
        let mut len = 0;
        for (number, (_, command)) in (self.number(places.start)..).zip(self.waiting.range(places)) {
            let command = signing.seal(self.generation, number, command.clone());
            len += command.len() + 2;
            match messages.last_mut() {
                Some(message) if len <= batch.max(FULL) => message.list.push(command),
                _ => {
                    len = command.len();
                    let list = vec![command];
                    messages.push(Commands { from: me, generation: self.generation, first: number, list });
                }
            }
        }
        messages
    }

    /// Notes that the commands up to this number are decided, and returns their tickets.
    pub(crate) fn decided(&mut self, last: u64) -> impl Iterator<Item = Ticket> {
        let count = last.saturating_sub(self.done).min(self.asked as u64);
        self.done = self.done.max(last);
        self.asked = self.asked.saturating_sub(count as usize);
        self.asked_bytes -= self.waiting.range(..count as usize).map(|(_, command)| command.len()).sum::<usize>();
        self.waiting.drain(..count as usize).map(|(ticket, _)| ticket)
    }

    /// Gives up all commands, and returns their tickets. Another committee counts from the start.
    pub(crate) fn abandon(&mut self) -> impl Iterator<Item = Ticket> {
        self.renumber(self.generation);
        self.waiting.drain(..).map(|(ticket, _)| ticket)
    }

    /// Numbers the commands anew, because the committee knows a later generation of this member than this one seemed to
    /// be. It has accepted none of them.
    pub(crate) fn renumber(&mut self, generation: u64) {
        self.generation = generation;
        self.done = 0;
        self.asked = 0;
        self.asked_bytes = 0;
    }
}
