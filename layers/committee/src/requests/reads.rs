//! Linearizable quorum reads that need no consensus round.
//!
//! The reader asks the seats for their *bound*: the highest height at which they may have voted. It reads its local
//! state once a quorum of that state's seats has reported bounds no higher than the state's height. The next height
//! cannot have been decided before the query, because any two quorums share an honest seat. Only the seats in the
//! reader's current state count, so this also holds during a reconfiguration. An inflated bound from a faulty seat is
//! never needed for the quorum.
//!
//! A read that receives too few bounds falls back to a command, which needs only one working link to the committee.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::{Committee, News};
use crate::machine::Machine;
use crate::refused::Refused;
use crate::requests::pending::{MAX_PENDING_COMMANDS, Ticket};
use crate::signing::Signature;
use crate::state::{self, Answer, Seat};
use crate::voter::roll_call::{RETIRING, is_roll_call};
use crate::wire::bytes::Put;
use crate::wire::message::Message;

/// Time after which the query is sent to all seats, and the interval at which it is repeated.
const QUERY_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Time after which a read falls back to a command.
const QUORUM_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// If this many items are waiting for the log, reads are submitted as commands, whose queue is bounded.
const MAX_HELD: usize = 4096;

/// Identifies a query for bounds by the reader's generation and a counter.
pub(crate) type QueryId = (u64, u64);

#[derive(Debug, Default)]
pub(crate) struct Reads {
    /// Reads that wait for the next query, because responses to an earlier one may predate them.
    queued: Vec<(Ticket, Vec<u8>)>,
    open: Option<PendingQuery>,
    queries: u64,
}

/// A query in flight, and the reads that share it.
#[derive(Debug)]
struct PendingQuery {
    query: QueryId,
    reads: Vec<(Ticket, Vec<u8>)>,
    /// For each member, the generation in which its log was created, and its bound.
    bounds: BTreeMap<NodeId, (u64, u64)>,
    began: Instant,
    retry_at: Instant,
}

impl Reads {
    pub(crate) fn len(&self) -> usize {
        self.queued.len() + self.open.as_ref().map_or(0, |open| open.reads.len())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.open.as_ref().map(|open| open.retry_at)
    }

    /// Queries the seats immediately, now that this member has a state.
    pub(crate) fn query_now(&mut self, now: Instant) {
        if let Some(open) = &mut self.open {
            open.retry_at = now;
        }
    }

    /// Cancels all reads and returns them.
    pub(crate) fn abandon(&mut self) -> Vec<(Ticket, Vec<u8>)> {
        self.open.take().into_iter().flat_map(|open| open.reads).chain(self.queued.drain(..)).collect()
    }
}

impl<M: Machine> Committee<M> {
    /// Runs a read-only command (see [`Machine::query`]), and delivers the result as [`News::Answer`].
    ///
    /// The read is linearizable: it reflects every command that completed on any member before this call. It usually
    /// needs neither a consensus round nor a disk write.
    ///
    /// # Errors
    /// The same as [`Self::ask_for`].
    pub fn read<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, command: &[u8]) -> Result<Ticket, Refused> {
        let ticket = self.read_once(node, now, command)?;
        self.follow(now, true);
        Ok(ticket)
    }

    /// Like [`Self::read`], but this member follows the committee only until it has the answer.
    pub(crate) fn read_once<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: &[u8],
    ) -> Result<Ticket, Refused> {
        if self.journal.held_count() >= MAX_HELD {
            return self.ask_for(node, now, command);
        }
        self.start_clock(now);
        self.check_can_submit(node, now, command.len() + 1)?;
        if self.reads.len() >= MAX_PENDING_COMMANDS {
            return Err(Refused::Busy);
        }
        if !self.follower.follows() && !self.has_vote() {
            self.heartbeat.schedule(now);
        }
        let ticket = self.requests.pending.next_ticket();
        self.reads.queued.push((ticket, command.to_vec()));
        self.make_progress(node, now);
        Ok(ticket)
    }

    /// The generation in which this member's log began, and its bound.
    fn bound(&self) -> Option<(u64, u64)> {
        let may_have_voted = self.voter.may_have_voted();
        Some((self.log_generation?, self.state.as_ref()?.now.height + u64::from(may_have_voted)))
    }

    /// Responds to a reader. Every vote sent so far is already in the log, so the response need not wait for a write.
    pub(crate) fn send_bound(&mut self, to: NodeId, query: QueryId) {
        // A response to a roll call claims the ability to vote.
        if self.log.stall.has_failed() && is_roll_call(query) && !self.voter.is_retiring() {
            return;
        }
        let bound =
            if self.voter.is_retiring() && is_roll_call(query) { Some((RETIRING, u64::MAX)) } else { self.bound() };
        let Some((born, height)) = bound.filter(|_| self.can_sign()) else { return };
        #[cfg(test)]
        let height = crate::voter::byzantine::bound(self, to, height);
        let signature = self.signing().sign(&bound_bytes(to, query, born, height));
        self.outbox.send_without_sync(to, Message::Bound { query, born, height, signature });
    }

    pub(crate) fn handle_bound(&mut self, now: Instant, by: Seat, query: QueryId, height: u64, signed: &Signature) {
        if is_roll_call(query) {
            return self.handle_presence(by, query);
        }
        let is_awaited = self.reads.open.as_ref().is_some_and(|open| open.query == query)
            && self.sources().contains(&by.id)
            && self.signing().is_signed(by.id, &bound_bytes(self.me, query, by.born, height), signed);
        let next = self.next_height();
        let Some(open) = self.reads.open.as_mut().filter(|_| is_awaited) else { return };
        // Every response postdates the query, so the lowest bound reported for a log is valid.
        let known = open.bounds.entry(by.id).or_insert((by.born, height));
        *known = (by.born, if known.0 == by.born { known.1.min(height) } else { height });
        // The next decision is usually on its way.
        if height > next || height == next && now.since(open.began) >= QUERY_RETRY_INTERVAL {
            self.request_decisions(now, by.id, height.max(next + 1));
        }
    }

    /// Completes the reads that have a quorum, and sends the queries that are due. Returns whether any read fell back
    /// to a command.
    pub(crate) fn advance_reads(&mut self, now: Instant) -> bool {
        let commands = self.requests.pending.len();
        while self.reads.len() > 0 {
            let reads = &mut self.reads;
            let mut open = reads.open.take().unwrap_or_else(|| {
                reads.queries += 1;
                let (query, reads) =
                    ((self.requests.pending.generation, reads.queries), std::mem::take(&mut reads.queued));
                PendingQuery { query, reads, bounds: BTreeMap::new(), began: now, retry_at: now }
            });
            if let Some(bound) = self.bound() {
                open.bounds.entry(self.me).or_insert(bound);
            }
            let (missing, candidates) = self.missing_bounds(&open);
            if missing == 0 && !self.is_outvoted() {
                open.reads.into_iter().for_each(|(ticket, command)| self.answer_read(now, ticket, &command));
            } else if now.since(open.began) >= QUORUM_READ_TIMEOUT || self.state.is_some() && candidates.len() < missing
            {
                let reads = open.reads.into_iter().chain(std::mem::take(&mut self.reads.queued));
                reads.for_each(|(ticket, command)| self.submit_read_as_command(now, ticket, &command));
            } else {
                if open.retry_at <= now {
                    let count = if open.began == now { missing } else { candidates.len() };
                    self.request_bounds(open.query, candidates.into_iter().take(count));
                    open.retry_at = now + QUERY_RETRY_INTERVAL;
                }
                self.reads.open = Some(open);
                break;
            }
        }
        self.requests.pending.len() > commands
    }

    /// Returns the number of bounds still needed for a quorum, and the seats that could supply them, best first.
    fn missing_bounds(&self, open: &PendingQuery) -> (usize, Vec<NodeId>) {
        let Some(state) = &self.state else { return (1, Vec::new()) };
        let counts = |seat: &Seat| {
            open.bounds.get(&seat.id).is_some_and(|(born, height)| *born == seat.born && *height <= state.now.height)
        };
        let mut rest: Vec<NodeId> = state.seats.iter().filter(|seat| !counts(seat)).map(|seat| seat.id).collect();
        let missing = state.faults.quorum(state.seats.len()).saturating_sub(state.seats.len() - rest.len());
        rest.sort_by_key(|id| (*id != self.me || !self.has_vote(), self.links.is_down(*id), *id != state.leader));
        (missing, rest)
    }

    pub(crate) fn request_bounds(&mut self, query: QueryId, seats: impl Iterator<Item = NodeId>) {
        let me = self.me;
        for seat in seats.filter(|seat| *seat != me) {
            self.outbox.send_without_sync(seat, Message::NeedBound(query));
        }
    }

    /// Completes a read. The state may depend on a local vote that is not on disk yet, so the result waits for the log.
    fn answer_read(&mut self, now: Instant, ticket: Ticket, command: &[u8]) {
        match self.machine().and_then(|machine| machine.query(command)) {
            Some(answer) => {
                self.hold_news(News::Answer { ticket, answer: Some(Answer::Machine(answer)) });
            }
            None => self.submit_read_as_command(now, ticket, command),
        }
    }

    fn submit_read_as_command(&mut self, now: Instant, ticket: Ticket, command: &[u8]) {
        self.requests.pending.push_with_ticket(ticket, state::machine_command(command));
        self.schedule_commands(now);
    }
}

/// The bytes of a bound that are signed.
fn bound_bytes(reader: NodeId, query: QueryId, born: u64, height: u64) -> Vec<u8> {
    let mut bytes = b"bound".to_vec();
    bytes.put_node(reader);
    [query.0, query.1, born, height].into_iter().for_each(|field| bytes.put_integer(field));
    bytes
}
