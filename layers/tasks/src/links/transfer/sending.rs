//! The sending side of fragmented task messages: queues them for each peer, and sends their pieces with flow control.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use gossip_core::internal::{NodeDirectExt as _, StreamHealth};
use gossip_core::{CommandError, Instant, Node, NodeId};

use super::Transfers;
use crate::links::outbox::{SEND_RETRY_DELAY, Sent};
use crate::links::send::Failure;
use crate::task::{Outcome, Record, TaskId};
use crate::tasks::{PORT, Tasks};
use crate::wire::{Begin, Body, Message, PIECE_HEADER, Reply, digest, encode_piece};

/// A transfer fails if its receiver acknowledges nothing for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// How long an input is retried while the receiver has no memory for it. A result is retried indefinitely.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of pieces in flight to one member.
const MAX_PIECES: usize = 48;
/// Pieces wait while the node has this many messages in flight, to leave capacity for other messages.
const MAX_PENDING: usize = 256;

/// A message in flight that belongs to a transfer. The initial announcement has an empty range.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Piece {
    transfer: u64,
    bytes: Range<usize>,
}

/// The outgoing transfers for one member.
#[derive(Debug, Default)]
pub(super) struct Peer {
    queue: VecDeque<Queued>,
    /// Copies are only encoded when their turn comes, so that they are up to date.
    copies: BTreeSet<TaskId>,
    active: Option<Active>,
}

#[derive(Debug)]
struct Queued {
    message: Message,
    sent: Sent,
    /// When the receiver first had no memory for it.
    refused: Option<Instant>,
    not_before: Instant,
}

#[derive(Debug)]
struct Active {
    queued: Queued,
    transfer: u64,
    head: Vec<u8>,
    body: Arc<[u8]>,
    is_input: bool,
    /// The ranges still to be sent, once the receiver has accepted the transfer. The body follows the head.
    unsent: Option<VecDeque<Range<usize>>>,
    /// Whether every byte has been sent at least once, so the receiver may have handled the message.
    is_fully_sent: bool,
    /// Numbers of pieces and bytes in flight.
    in_flight: (usize, usize),
    deadline: Instant,
}

impl Peer {
    pub(super) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let paused = || self.queue.iter().map(|queued| queued.not_before).filter(|at| *at > now).min();
        self.active.as_ref().map(|active| active.deadline).or_else(paused)
    }

    fn messages(&self) -> impl Iterator<Item = &Sent> {
        self.queue.iter().chain(self.active.as_ref().map(|active| &active.queued)).map(|queued| &queued.sent)
    }
}

impl Transfers {
    pub(crate) fn send(&mut self, to: NodeId, message: Message, sent: Sent) {
        let queued = Queued { message, sent, refused: None, not_before: Instant::ZERO };
        self.outgoing.entry(to).or_default().queue.push_back(queued);
        self.has_new = true;
    }

    pub(crate) fn copy(&mut self, to: NodeId, id: TaskId) {
        self.outgoing.entry(to).or_default().copies.insert(id);
    }

    /// Returns whether a copy of the task is being transferred to any member.
    pub(crate) fn is_copying(&self, id: TaskId) -> bool {
        let is_copy = |sent: &Sent| matches!(sent, Sent::Copies(ids) if ids.contains(&id));
        self.outgoing.values().any(|peer| peer.copies.contains(&id) || peer.messages().any(is_copy))
    }

    /// Returns whether the task is being transferred to this worker.
    pub(crate) fn is_giving(&self, worker: NodeId, id: TaskId) -> bool {
        let is_it = |sent: &Sent| matches!(sent, Sent::Give(_, tasks) if tasks.iter().any(|(other, _)| *other == id));
        self.outgoing.get(&worker).is_some_and(|peer| peer.messages().any(is_it))
    }

    fn active(&mut self, to: NodeId, transfer: u64) -> Option<&mut Active> {
        self.outgoing.get_mut(&to)?.active.as_mut().filter(|active| active.transfer == transfer)
    }
}

impl Tasks {
    /// Starts transfers, and sends as many pieces as the links allow.
    pub(crate) fn send_transfers<P: gossip_core::Peer>(&mut self, node: &mut Node<P>) {
        for to in self.transfers.outgoing.keys().copied().collect::<Vec<_>>() {
            if !self.cluster.is_live(to) {
                self.forget_transfers(to);
            } else if self.version(to).is_some() {
                self.restart_outdated_copy(to);
                while let Some(queued) = self.next_transfer(to) {
                    self.begin(to, queued);
                }
                self.send_pieces(node, to);
                self.want_frames(to);
            }
        }
        self.transfers.has_new = false;
        self.transfers.outgoing.retain(|_, peer| peer.messages().next().is_some() || !peer.copies.is_empty());
    }

    /// Replaces the active transfer if it copies the input of a task that has succeeded since, and so has no input.
    /// The new transfer makes the receiver release the memory that it has reserved.
    fn restart_outdated_copy(&mut self, to: NodeId) {
        if let Some(peer) = self.transfers.outgoing.get_mut(&to)
            && let Some(Active { queued: Queued { sent: Sent::Copies(ids), .. }, is_input: true, .. }) = &peer.active
            && let [id] = ids[..]
            && self.store.get(id).and_then(Record::outcome) == Some(Outcome::Done)
        {
            peer.active = None;
            peer.copies.insert(id);
        }
    }

    /// Returns the next message for a member, unless a transfer to it is active.
    fn next_transfer(&mut self, to: NodeId) -> Option<Queued> {
        loop {
            let peer = self.transfers.outgoing.get_mut(&to).filter(|peer| peer.active.is_none())?;
            // A copy that is waiting for memory must not block the result that would free it.
            let has_copy = peer.queue.iter().any(|it| matches!(it.sent, Sent::Copies(_)) && it.refused.is_none());
            let Some(id) = (!has_copy).then(|| peer.copies.pop_first()).flatten() else {
                return peer.queue.remove(peer.queue.iter().position(|queued| queued.not_before <= self.now)?);
            };
            peer.queue.retain(|queued| !matches!(&queued.sent, Sent::Copies(ids) if ids[..] == [id]));
            if let Some(record) = self.copy_for(to, id) {
                self.transfers.send(to, Message::Copies(vec![(id, record)]), Sent::Copies(vec![id]));
            }
        }
    }

    fn begin(&mut self, to: NodeId, mut queued: Queued) {
        let detached = queued.message.body().map(|(id, kind, body)| (id, kind, core::mem::take(body)));
        let head = queued.message.encode(self.now);
        let body = detached.as_ref().map(|(_, _, body)| Arc::clone(body)).unwrap_or_default();
        queued.message.body().into_iter().for_each(|(_, _, target)| *target = Arc::clone(&body));
        let is_input = matches!(detached, Some((_, Body::Input, _)));
        self.transfers.last += 1;
        let transfer = self.transfers.last;
        let subject = detached.map(|(id, _, body)| (id, (!is_input).then(|| digest(&body))));
        let begin = Begin { transfer, head: head.len(), body: body.len(), subject };
        self.queue_message(to, &Message::Begin(begin), Sent::Piece(Piece { transfer, bytes: 0..0 }));
        self.want_frames(to);
        let (deadline, in_flight) = (self.now + IDLE_TIMEOUT, (1, 0));
        let active =
            Active { queued, transfer, head, body, is_input, unsent: None, is_fully_sent: false, in_flight, deadline };
        self.transfers.outgoing.entry(to).or_default().active = Some(active);
    }

    fn send_pieces<P: gossip_core::Peer>(&mut self, node: &mut Node<P>, to: NodeId) {
        let Some(Peer { active: Some(active), .. }) = self.transfers.outgoing.get_mut(&to) else { return };
        let Some(unsent) = &mut active.unsent else { return };
        // More datagrams would compete with the frame that is probing the stream.
        let is_testing = node.stream_health(self.now, to) == StreamHealth::Testing;
        let window = if is_testing { self.lanes.datagram } else { node.link(to).max_in_flight() };
        while active.in_flight.0 < MAX_PIECES && active.in_flight.1 < window {
            let Some(next) = unsent.front_mut() else { return };
            let max_len = self.lanes.max_len(to).min(self.lanes.datagram.max(window / 4));
            let bytes = next.start..next.end.min(next.start + max_len.saturating_sub(PIECE_HEADER).max(1));
            let data = match bytes.start.checked_sub(active.head.len()) {
                Some(start) => &active.body[start..start + bytes.len()],
                None => &active.head[bytes.clone()],
            };
            let has_capacity = node.directs().pending() < MAX_PENDING;
            match has_capacity
                .then(|| node.send_to(self.now, to, PORT, &encode_piece(active.transfer, bytes.start, data)))
            {
                Some(Ok(id)) => {
                    next.start = bytes.end;
                    if next.start == next.end {
                        unsent.pop_front();
                    }
                    active.is_fully_sent |= unsent.is_empty();
                    active.in_flight = (active.in_flight.0 + 1, active.in_flight.1 + bytes.len());
                    self.outbox.sent.insert(id, Sent::Piece(Piece { transfer: active.transfer, bytes }));
                }
                refused => {
                    if let Some(Err(CommandError::TooLarge { .. })) = refused {
                        self.lanes.forget(to);
                    }
                    self.transfers.retry = Some(self.now + SEND_RETRY_DELAY);
                    return;
                }
            }
        }
    }

    /// Handles a piece's delivery result.
    pub(crate) fn on_piece_send_result(&mut self, to: NodeId, piece: Piece, failure: Option<Failure>) {
        let Some(active) = self.transfers.active(to, piece.transfer) else { return };
        active.in_flight = (active.in_flight.0 - 1, active.in_flight.1 - piece.bytes.len());
        match (failure, &mut active.unsent) {
            (None, _) => active.deadline = self.now + IDLE_TIMEOUT,
            (Some(Failure::TimedOut | Failure::Refused), Some(unsent)) => {
                unsent.extend(Some(piece.bytes).filter(|bytes| !bytes.is_empty()));
            }
            (Some(failure), _) => self.end_transfer(to, Some(failure)),
        }
    }

    pub(crate) fn handle_reply(&mut self, from: NodeId, transfer: u64, reply: Reply) {
        let now = self.now;
        let Some(active) = self.transfers.active(from, transfer) else { return };
        let (head, end) = (active.head.len(), active.head.len() + active.body.len());
        match reply {
            Reply::SendAll | Reply::SendHead => {
                let ranges = [0..head, head..if reply == Reply::SendAll { end } else { head }];
                active.unsent.get_or_insert_with(|| ranges.into_iter().filter(|range| !range.is_empty()).collect());
            }
            Reply::Complete => self.end_transfer(from, None),
            Reply::Never => self.end_transfer(from, Some(Failure::TooLarge)),
            Reply::Later if active.is_input && *active.queued.refused.get_or_insert(now) + ADMISSION_TIMEOUT <= now => {
                self.end_transfer(from, Some(Failure::NoMemory));
            }
            Reply::Later => {
                let Some(peer) = self.transfers.outgoing.get_mut(&from) else { return };
                let again = |Active { queued, .. }| Queued { not_before: now + 2 * SEND_RETRY_DELAY, ..queued };
                peer.queue.extend(peer.active.take().map(again));
            }
        }
    }

    fn end_transfer(&mut self, to: NodeId, failure: Option<Failure>) {
        let Some(active) = self.transfers.outgoing.get_mut(&to).and_then(|peer| peer.active.take()) else { return };
        let Queued { message, sent, .. } = active.queued;
        match failure {
            // If the worker cannot have received the task, the attempt does not count.
            Some(Failure::TimedOut | Failure::Gone | Failure::Refused)
                if !active.is_fully_sent && matches!(sent, Sent::Give(..)) =>
            {
                self.on_undelivered(to, sent, Failure::Unsent);
            }
            Some(failure) => self.on_undelivered(to, sent, failure),
            None => {
                self.record_archive_transfer(to, &message);
                self.on_delivered(to, sent);
            }
        }
    }

    /// Aborts transfers that have timed out.
    pub(crate) fn handle_transfers(&mut self) {
        let now = self.now;
        self.transfers.retry.take_if(|at| *at <= now);
        self.transfers.incoming.retain(|_, incoming| incoming.deadline > now);
        let has_timed_out = |peer: &Peer| peer.active.as_ref().is_some_and(|active| active.deadline <= now);
        let timed_out = self.transfers.outgoing.iter().filter(|(_, peer)| has_timed_out(peer)).map(|(to, _)| *to);
        timed_out.collect::<Vec<_>>().into_iter().for_each(|to| self.end_transfer(to, Some(Failure::TimedOut)));
    }

    /// Aborts the transfers to and from a member that is gone or has restarted.
    pub(crate) fn forget_transfers(&mut self, member: NodeId) {
        self.transfers.incoming.remove(&member);
        self.end_transfer(member, Some(Failure::Gone));
        let queue = self.transfers.outgoing.remove(&member).into_iter().flat_map(|peer| peer.queue);
        queue.for_each(|queued| self.on_undelivered(member, queued.sent, Failure::Unsent));
    }
}
