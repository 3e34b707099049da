//! The receiving side of a fragmented task message: reserves memory for it, and reassembles its pieces.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use super::Transfers;
use crate::links::outbox::Sent;
use crate::size::{LARGE, accounted_bytes};
use crate::task::{State, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Begin, Message, Reply, digest};

/// A transfer is dropped if no piece arrives for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a head. Its largest possible content is a failure reason.
const MAX_HEAD: usize = 2 * LARGE;
/// Maximum number of gaps between received pieces.
const MAX_GAPS: usize = 4096;

#[derive(Debug)]
pub(super) struct Incoming {
    /// The sender's generation and its id for the transfer.
    transfer: (u64, u64),
    head: Vec<u8>,
    body: Arc<[u8]>,
    /// Number of bytes expected.
    len: usize,
    /// The start and end of each contiguous range received.
    ranges: BTreeMap<usize, usize>,
    pub(super) deadline: Instant,
}

impl Incoming {
    /// Stores a piece. Returns `None` if it is invalid, else whether the message is complete.
    fn fill(&mut self, offset: usize, data: &[u8]) -> Option<bool> {
        let mut end = offset.checked_add(data.len()).filter(|end| *end <= self.len && self.ranges.len() <= MAX_GAPS)?;
        let target = match offset.checked_sub(self.head.len()) {
            Some(start) => Arc::get_mut(&mut self.body)?.get_mut(start..start + data.len()),
            None => self.head.get_mut(offset..end),
        };
        target?.copy_from_slice(data);
        let before = self.ranges.range(..=offset).next_back().filter(|(_, end)| **end >= offset);
        let start = before.map_or(offset, |(start, _)| *start);
        while let Some((next, next_end)) = self.ranges.range(start..=end).next().map(|(start, end)| (*start, *end)) {
            self.ranges.remove(&next);
            end = end.max(next_end);
        }
        self.ranges.insert(start, end);
        Some(end - start == self.len)
    }
}

impl Transfers {
    /// Returns the memory used by incomplete messages.
    pub(crate) fn bytes(&self) -> usize {
        self.incoming.values().map(|incoming| accounted_bytes(incoming.len)).sum()
    }
}

impl Tasks {
    pub(crate) fn handle_begin(&mut self, from: Identity, begin: &Begin) {
        let transfer = (from.generation, begin.transfer);
        if self.transfers.incoming.get(&from.id).is_some_and(|newer| newer.transfer >= transfer) {
            return;
        }
        self.transfers.incoming.remove(&from.id);
        let known = begin.subject.and_then(|(id, digest)| self.known_body(id, digest, begin.body));
        let reply = match (&known, begin.subject) {
            (_, Some((id, Some(_)))) if self.has_archived_result(id) => Reply::Complete,
            _ if begin.head > MAX_HEAD || known.is_none() && begin.body > self.max_body_len() => Reply::Never,
            (Some(_), _) => Reply::SendHead,
            (_, Some((id, Some(_)))) if self.reserve_for_report(id, begin.body) => Reply::SendAll,
            (_, Some((_, None)) | None) if self.reserve_for_copy(begin.body) => Reply::SendAll,
            _ => Reply::Later,
        };
        if matches!(reply, Reply::SendAll | Reply::SendHead) {
            let len = begin.head + if known.is_some() { 0 } else { begin.body };
            let body = known.unwrap_or_else(|| core::iter::repeat_n(0, begin.body).collect());
            let (head, ranges, deadline) = (vec![0; begin.head], BTreeMap::new(), self.now + IDLE_TIMEOUT);
            self.transfers.incoming.insert(from.id, Incoming { transfer, head, body, len, ranges, deadline });
        }
        self.worker.extend_request_timeout(from.id, self.now);
        self.reply(from.id, begin.transfer, reply);
    }

    /// Returns the task's input, or its result with this digest, if this member already has it.
    fn known_body(&self, id: TaskId, result: Option<u64>, len: usize) -> Option<Arc<[u8]>> {
        let record = self.store.get(id);
        let body = match (result, record.map(|record| &record.state)) {
            (None, _) => self.worker.large_input(id).or(record.map(|record| &record.task.payload)),
            (Some(_), Some(State::Ended { result, .. })) => Some(result),
            (Some(_), _) => None,
        };
        body.filter(|body| body.len() == len && result.is_none_or(|result| result == digest(body))).cloned()
    }

    pub(crate) fn handle_piece(&mut self, from: Identity, transfer: u64, offset: usize, data: &[u8]) {
        let incoming = self.transfers.incoming.get_mut(&from.id);
        let Some(incoming) = incoming.filter(|incoming| incoming.transfer == (from.generation, transfer)) else {
            return;
        };
        let Some(is_complete) = incoming.fill(offset, data) else {
            self.counters.dropped += 1;
            return;
        };
        incoming.deadline = self.now + IDLE_TIMEOUT;
        self.worker.extend_request_timeout(from.id, self.now);
        let Some(Incoming { head, body, .. }) = is_complete.then(|| self.transfers.incoming.remove(&from.id)).flatten()
        else {
            return;
        };
        match Message::decode(self.now, &head) {
            Some(mut message @ (Message::Give { .. } | Message::Copies(_) | Message::Reports(_))) => {
                message.body().into_iter().for_each(|(_, _, target)| *target = Arc::clone(&body));
                self.handle_message(from, message);
            }
            _ => self.counters.dropped += 1,
        }
        self.reply(from.id, transfer, Reply::Complete);
    }

    fn reply(&mut self, to: NodeId, transfer: u64, reply: Reply) {
        self.queue_message(to, &Message::Reply { transfer, reply }, Sent::FireAndForget);
    }
}
