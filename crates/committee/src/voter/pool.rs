//! Commands that wait for a decision.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::signing::Signing;
use crate::wire::batch::Commands;

/// Maximum number of commands of one member that wait.
const MAX_COMMANDS: u64 = 256;
/// Maximum length of all commands of one member that wait.
const MAX_BYTES: usize = 1 << 18;
/// Maximum number of members whose commands wait.
const MAX_MEMBERS: usize = 1024;
/// Length of the fields before the commands of a member, at most.
const HEADER: usize = 40;
/// Length up to which all waiting commands of a member may pass those of others. A signed renewal of a lease is shorter.
const SHORT: usize = 160;
/// Length by which such commands may exceed a batch that is too long for a datagram anyway.
const EXTRA: usize = 1000;
/// Time for which commands are kept that empty batches leave out, unless their member asks again.
const ABANDONED: Duration = Duration::from_secs(3);

/// Names a command among those of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CommandId {
    pub(crate) from: NodeId,
    pub(crate) generation: u64,
    pub(crate) number: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Pool {
    members: BTreeMap<NodeId, Waiting>,
    /// The member whose commands were the last in a batch. The next batch begins after it, so that nobody is forgotten.
    last: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Waiting {
    generation: u64,
    commands: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
    /// When the first empty batch was decided since the member asked last.
    left_out_at: Option<Instant>,
}

impl Pool {
    /// Adds commands that their member has sealed. `next` is the number of the next one that the committee accepts under
    /// this generation.
    pub(crate) fn add(&mut self, commands: Commands, next: u64, signing: &Signing) {
        // The first one stands for all: a new member, or a new generation, may replace others here.
        if !commands
            .list
            .first()
            .is_some_and(|it| signing.is_sealed(commands.from, commands.generation, commands.first, it))
        {
            return;
        }
        if !self.members.contains_key(&commands.from) && self.members.len() >= MAX_MEMBERS {
            // Its commands are asked for again.
            self.members.pop_first();
        }
        let from = commands.from;
        let waiting = self.members.entry(from).or_default();
        if commands.generation < waiting.generation {
            return;
        }
        if commands.generation > waiting.generation {
            *waiting = Waiting { generation: commands.generation, ..Waiting::default() };
        }
        waiting.left_out_at = None;
        for (number, command) in (commands.first..).zip(commands.list) {
            let has_room = waiting.bytes + command.len() <= MAX_BYTES;
            if has_room
                && (next..next + MAX_COMMANDS).contains(&number)
                && !waiting.commands.contains_key(&number)
                && signing.is_sealed(from, commands.generation, number, &command)
            {
                waiting.bytes += command.len();
                waiting.commands.insert(number, command);
            }
        }
        if waiting.commands.is_empty() {
            self.members.remove(&from);
        }
    }

    /// Drops the commands of a member that are decided: those below `next`, and all of earlier generations.
    pub(crate) fn decided(&mut self, from: NodeId, generation: u64, next: u64) {
        let Some(waiting) = self.members.get_mut(&from) else { return };
        if waiting.generation == generation {
            while let Some(first) = waiting.commands.first_entry().filter(|first| *first.key() < next) {
                waiting.bytes -= first.remove().len();
            }
        }
        if waiting.generation < generation || waiting.commands.is_empty() {
            self.members.remove(&from);
        }
    }

    /// Notes that an empty batch was decided. A member may have failed when its commands had reached only this seat,
    /// which would then begin one empty decision after another.
    pub(crate) fn drop_abandoned(&mut self, now: Instant) {
        self.members.retain(|_, waiting| now.since(*waiting.left_out_at.get_or_insert(now)) < ABANDONED);
    }

    /// Whether a command can be decided. `next` is as in [`Self::add`].
    pub(crate) fn has_work(&self, next: impl Fn(NodeId, u64) -> Option<u64>) -> bool {
        self.decidable(next).next().is_some()
    }

    /// The first command of each member, if it can be decided.
    pub(crate) fn decidable(&self, next: impl Fn(NodeId, u64) -> Option<u64>) -> impl Iterator<Item = CommandId> {
        self.members.iter().filter_map(move |(from, waiting)| {
            let number = next(*from, waiting.generation).filter(|next| waiting.commands.contains_key(next))?;
            Some(CommandId { from: *from, generation: waiting.generation, number })
        })
    }

    /// Whether several commands wait, and are longer than this.
    pub(crate) fn exceeds(&self, len: usize) -> bool {
        self.members.values().map(|waiting| waiting.commands.len()).sum::<usize>() > 1
            && self.members.values().map(|waiting| waiting.bytes + HEADER).sum::<usize>() > len
    }

    /// Collects commands for a batch of about `full` bytes: of each member the next ones without a gap. A long command gets a
    /// batch of its own.
    pub(crate) fn batch(&self, full: usize, next: impl Fn(NodeId, u64) -> Option<u64>) -> Vec<Commands> {
        let mut batch = self.in_turn(full, &next);
        if batch.iter().flat_map(|commands| &commands.list).map(Vec::len).sum::<usize>() <= EXTRA {
            return batch;
        }

        // A renewal of a lease must not wait for the long commands of all other members.
        let mut room = EXTRA;
        for (from, waiting) in self.members.iter().filter(|(_, waiting)| waiting.bytes <= SHORT) {
            let Some(first) = next(*from, waiting.generation) else { continue };
            let Some(command) = waiting.commands.get(&first) else { continue };
            let Some(rest) = room.checked_sub(HEADER + command.len()) else { break };
            if batch.iter().all(|commands| commands.from != *from) {
                room = rest;
                // The last member of a batch marks whose turn is next.
                batch.insert(
                    0,
                    Commands { from: *from, generation: waiting.generation, first, list: vec![command.clone()] },
                );
            }
        }
        batch
    }

    fn in_turn(&self, full: usize, next: impl Fn(NodeId, u64) -> Option<u64>) -> Vec<Commands> {
        let after = self.members.range(self.last.unwrap_or(NodeId::from_bytes([0; 16]))..);
        let (after, before) = (after.filter(|(from, _)| Some(**from) != self.last), self.members.iter());
        let before = before.take_while(|(from, _)| self.last.is_some_and(|last| **from <= last));
        let mut batch = Vec::new();
        let mut len = 0;
        for (from, waiting) in after.chain(before) {
            let Some(first) = next(*from, waiting.generation) else { continue };
            let mut list = Vec::new();
            len += HEADER;
            for number in first.. {
                let Some(command) = waiting.commands.get(&number) else { break };
                if len + command.len() > full && !(batch.is_empty() && list.is_empty()) {
                    break;
                }
                len += command.len() + 2;
                list.push(command.clone());
            }
            if !list.is_empty() {
                batch.push(Commands { from: *from, generation: waiting.generation, first, list });
            }
            if len >= full {
                break;
            }
        }
        batch
    }

    /// Notes the member whose commands were the last of a decided batch.
    pub(crate) fn rotate(&mut self, last: Option<NodeId>) {
        self.last = last.or(self.last);
    }
}
