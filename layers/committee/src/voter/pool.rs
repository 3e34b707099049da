//! The pool: commands that a voting member has received, and that wait to be proposed in a batch.
//!
//! Each member numbers its commands within its [generation](crate::committee). The committee accepts them only
//! in that order, without gaps. Several functions take `next_number`. Given a member and a generation, it returns the
//! number that the committee accepts next, or `None` if that generation is outdated.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::signing::Signing;
use crate::wire::batch::Commands;

/// Maximum number of commands of one member that wait.
const MAX_COMMANDS_PER_MEMBER: u64 = 256;
/// Maximum length of all commands of one member that wait.
const MAX_BYTES_PER_MEMBER: usize = 1 << 18;
/// Maximum number of members whose commands wait.
const MAX_MEMBERS: usize = 1024;
/// Upper bound for the header that precedes each member's commands in a batch.
const MEMBER_HEADER_BYTES: usize = 40;
/// A member whose waiting commands total at most this length may go ahead of its turn. A signed lease renewal is
/// shorter.
const MAX_PRIORITY_QUEUE_BYTES: usize = 160;
/// Bytes that a batch may grow by for commands ahead of their turn. It applies only to batches with more than this many
/// bytes of commands, which are too long for a datagram anyway.
const PRIORITY_BUDGET_BYTES: usize = 1000;
/// Time for which commands are kept after an empty batch has left them out, unless their member sends them again.
const ABANDONED_COMMAND_TIMEOUT: Duration = Duration::from_secs(3);

/// Identifies a command among those of all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CommandId {
    pub(crate) from: NodeId,
    pub(crate) generation: u64,
    pub(crate) number: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Pool {
    members: BTreeMap<NodeId, MemberQueue>,
    /// The member whose commands came last in the last decided batch. The next batch begins after it, so that no member
    /// starves.
    last_served: Option<NodeId>,
}

/// The waiting commands of one member, by their numbers.
#[derive(Debug, Default)]
struct MemberQueue {
    generation: u64,
    commands: BTreeMap<u64, Vec<u8>>,
    bytes: usize,
    /// When the first empty batch was decided since the member last sent commands.
    left_out_at: Option<Instant>,
}

impl Pool {
    /// Adds those of a member's commands that are new, correctly signed, and within the limits. `next` is the number
    /// that the committee accepts next from this member and generation.
    pub(crate) fn add(&mut self, commands: Commands, next: u64, signing: &Signing) {
        // Check one signature before any change, because a new member or generation may evict other commands.
        let Some(first_command) = commands.list.first() else { return };
        if !signing.is_command_signed(commands.from, commands.generation, commands.first, first_command) {
            return;
        }

        if !self.members.contains_key(&commands.from) && self.members.len() >= MAX_MEMBERS {
            // The evicted member will retransmit its commands.
            self.members.pop_first();
        }
        let from = commands.from;
        let queue = self.members.entry(from).or_default();
        if commands.generation < queue.generation {
            return;
        }
        if commands.generation > queue.generation {
            *queue = MemberQueue { generation: commands.generation, ..MemberQueue::default() };
        }

        queue.left_out_at = None;
        for (number, command) in (commands.first..).zip(commands.list) {
            let has_capacity = queue.bytes + command.len() <= MAX_BYTES_PER_MEMBER;
            if has_capacity
                && (next..next + MAX_COMMANDS_PER_MEMBER).contains(&number)
                && !queue.commands.contains_key(&number)
                && signing.is_command_signed(from, commands.generation, number, &command)
            {
                queue.bytes += command.len();
                queue.commands.insert(number, command);
            }
        }
        if queue.commands.is_empty() {
            self.members.remove(&from);
        }
    }

    /// Drops the commands of a member that are decided: those below `next`, and all of earlier generations.
    pub(crate) fn remove_decided(&mut self, from: NodeId, generation: u64, next: u64) {
        let Some(queue) = self.members.get_mut(&from) else { return };
        if queue.generation == generation {
            while let Some(first) = queue.commands.first_entry().filter(|first| *first.key() < next) {
                queue.bytes -= first.remove().len();
            }
        }
        if queue.generation < generation || queue.commands.is_empty() {
            self.members.remove(&from);
        }
    }

    /// Drops commands that empty batches have left out for too long.
    ///
    /// A member may have failed after its commands had reached only this pool. This member would then start one empty
    /// decision after another.
    pub(crate) fn on_empty_batch(&mut self, now: Instant) {
        self.members.retain(|_, queue| now.since(*queue.left_out_at.get_or_insert(now)) < ABANDONED_COMMAND_TIMEOUT);
    }

    /// Whether some command in the pool is the next one that the committee accepts from its member.
    pub(crate) fn has_work(&self, next_number: impl Fn(NodeId, u64) -> Option<u64>) -> bool {
        self.decidable(next_number).next().is_some()
    }

    /// For each member, the command that the committee accepts next, if the pool has it.
    pub(crate) fn decidable(
        &self,
        next_number: impl Fn(NodeId, u64) -> Option<u64>,
    ) -> impl Iterator<Item = CommandId> {
        self.members.iter().filter_map(move |(from, queue)| {
            let number = next_number(*from, queue.generation).filter(|next| queue.commands.contains_key(next))?;
            Some(CommandId { from: *from, generation: queue.generation, number })
        })
    }

    /// Selects the commands for a batch of about `target_len` bytes. The first command is taken even if it is longer.
    pub(crate) fn build_batch(
        &self,
        target_len: usize,
        next_number: impl Fn(NodeId, u64) -> Option<u64>,
    ) -> Vec<Commands> {
        let mut batch = self.round_robin_batch(target_len, &next_number);
        if batch.iter().flat_map(|commands| &commands.list).map(Vec::len).sum::<usize>() <= PRIORITY_BUDGET_BYTES {
            return batch;
        }

        // A renewal of a lease must not wait for the long commands of all other members.
        let mut budget = PRIORITY_BUDGET_BYTES;
        for (from, queue) in self.members.iter().filter(|(_, queue)| queue.bytes <= MAX_PRIORITY_QUEUE_BYTES) {
            let Some(first) = next_number(*from, queue.generation) else { continue };
            let Some(command) = queue.commands.get(&first) else { continue };
            let Some(rest) = budget.checked_sub(MEMBER_HEADER_BYTES + command.len()) else { break };
            if batch.iter().all(|commands| commands.from != *from) {
                budget = rest;
                // Insert at the front, because the last member of a batch determines whose turn is next.
                batch.insert(
                    0,
                    Commands { from: *from, generation: queue.generation, first, list: vec![command.clone()] },
                );
            }
        }
        batch
    }

    /// Fills a batch with each member's next commands in order, beginning with the member after the one served last.
    fn round_robin_batch(&self, target_len: usize, next_number: impl Fn(NodeId, u64) -> Option<u64>) -> Vec<Commands> {
        let from_last_served = self.members.range(self.last_served.unwrap_or(NodeId::from_bytes([0; 16]))..);
        let after_last_served = from_last_served.filter(|(from, _)| Some(**from) != self.last_served);
        let up_to_last_served =
            self.members.iter().take_while(|(from, _)| self.last_served.is_some_and(|last| **from <= last));

        let mut batch = Vec::new();
        let mut len = 0;
        for (from, queue) in after_last_served.chain(up_to_last_served) {
            let Some(first) = next_number(*from, queue.generation) else { continue };
            let mut list = Vec::new();
            len += MEMBER_HEADER_BYTES;
            for number in first.. {
                let Some(command) = queue.commands.get(&number) else { break };
                if len + command.len() > target_len && !(batch.is_empty() && list.is_empty()) {
                    break;
                }
                len += command.len() + 2;
                list.push(command.clone());
            }
            if !list.is_empty() {
                batch.push(Commands { from: *from, generation: queue.generation, first, list });
            }
            if len >= target_len {
                break;
            }
        }
        batch
    }

    /// Records the member whose commands came last in a decided batch. An empty batch changes nothing.
    pub(crate) fn set_last_served(&mut self, last: Option<NodeId>) {
        self.last_served = last.or(self.last_served);
    }
}
