//! The task protocol's outgoing messages, from when they are queued until they are acknowledged or fail.
//!
//! There are three queues:
//!
//! - [Copies](crate::task) of task records go to replicas. Only the ids are queued, so the latest state is sent.
//! - [Reports](crate::task) go from workers to owners. The latest report for each task and worker is retried until it
//!   is acknowledged.
//! - All other messages are queued as encoded bytes.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use gossip_core::direct::DirectId;
use gossip_core::{Instant, NodeId};

use crate::links::transfer::Piece;
use crate::size::{LARGE, accounted_bytes};
use crate::task::{Skill, TaskId};
use crate::wire::{Report, ReportKind};

/// With this many messages of copies in flight to a peer, further copies wait until they fill a message.
pub(crate) const MAX_IN_FLIGHT_PARTIAL: usize = 4;
/// With this many messages of copies in flight to a peer, even full messages wait.
const MAX_IN_FLIGHT_FULL: usize = 64;
/// Number of copies that fill a message, roughly.
const COPIES_PER_FULL_MESSAGE: usize = 16;
/// With this many reports queued, further ones that this member only forwards are dropped.
const MAX_FORWARDED_REPORTS: usize = 4096;

/// The content of a message in flight, as far as is needed to handle its ack or its loss.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Sent {
    /// An offer: tasks for this skill are waiting.
    Offer(Skill),
    /// A worker's request for tasks.
    Take,
    /// Tasks that were assigned to a worker, each with its start number.
    Give(Skill, Vec<(TaskId, u32)>),
    /// The records of these tasks.
    Copies(Vec<TaskId>),
    /// These reports, each with the sequence number that it had in the outbox.
    Reports(Vec<(ReportKey, u64)>),
    /// A handshake request, which asks whether the peer speaks the task protocol.
    Hello,
    /// The response to a handshake request.
    HelloResponse,
    /// A query for the record of this task.
    Want(TaskId),
    /// A test of whether long messages reach the peer over a stream.
    Probe,
    /// A message that belongs to a fragmented transfer.
    Piece(Piece),
    /// Streamed output of this running task.
    Part(TaskId),
    /// A message whose ack or loss needs no handling.
    FireAndForget,
}

/// The task and the worker of a report.
pub(crate) type ReportKey = (TaskId, NodeId);

/// A report that has not been acknowledged yet.
#[derive(Debug)]
struct Waiting {
    report: Report,
    /// The sequence number of this report. The ack for a report that it has replaced does not match it.
    number: u64,
    /// How often sending it has timed out.
    failures: u32,
}

/// The copies for one peer.
#[derive(Debug, Default)]
struct Copies {
    /// The tasks whose records are still to be sent.
    ids: BTreeSet<TaskId>,
    /// The messages with copies that are in flight to the peer, each with its length.
    in_flight: BTreeMap<DirectId, usize>,
}

/// A report that is due to be sent.
pub(crate) struct DueReport {
    pub(crate) key: ReportKey,
    /// The sequence number of the report in the outbox.
    pub(crate) number: u64,
    /// Whether to send it by way of another member. This alternates each time that sending it times out.
    pub(crate) is_indirect: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// The encoded messages that the node has not accepted yet, each with its receiver.
    pub(crate) queued_messages: VecDeque<(NodeId, Vec<u8>, Sent)>,
    copies: BTreeMap<NodeId, Copies>,
    reports: BTreeMap<ReportKey, Waiting>,
    /// Reports that are to be sent, and when.
    due: BTreeSet<(Instant, ReportKey)>,
    /// The sequence number of the report that was queued last.
    last_report_number: u64,
    /// Memory of the large results in reports.
    large_bytes: usize,
    /// The messages in flight, by the id that the node gave them.
    pub(crate) sent: BTreeMap<DirectId, Sent>,
    /// The sent messages with copies, each with the time at which its ack is overdue.
    overdue: VecDeque<(Instant, DirectId)>,
    /// When to try sending again, after the node has refused a message because too many are in flight.
    pub(crate) retry: Option<Instant>,
}

impl Outbox {
    /// Queues a report for the task's owner, to be sent at the time `at`. It replaces an earlier report for the same
    /// task and worker. Returns false if the queue is too full for a forwarded report.
    pub(crate) fn queue_report(&mut self, at: Instant, report: Report) -> bool {
        let key = (report.id, report.worker.id);
        let earlier_report = self.reports.get(&key);
        let is_cancelled =
            earlier_report.is_some_and(|earlier_report| earlier_report.report.kind == ReportKind::Cancel);
        if is_cancelled && matches!(report.kind, ReportKind::Running(_)) {
            return true;
        }
        if report.hops > 0 && earlier_report.is_none() && self.reports.len() >= MAX_FORWARDED_REPORTS {
            return false;
        }
        self.last_report_number += 1;
        self.large_bytes += large_bytes(&report);
        let replaced = self.reports.insert(key, Waiting { report, number: self.last_report_number, failures: 0 });
        self.large_bytes -= replaced.map_or(0, |waiting| large_bytes(&waiting.report));
        self.due.insert((at, key));
        true
    }

    pub(crate) fn large_bytes(&self) -> usize {
        self.large_bytes
    }

    /// Whether a copy of the task is queued for a member.
    pub(crate) fn is_copying(&self, id: TaskId) -> bool {
        self.copies.values().any(|copies| copies.ids.contains(&id))
    }

    /// Whether a report for this task and worker is queued or in flight.
    pub(crate) fn has_report(&self, key: ReportKey) -> bool {
        self.reports.contains_key(&key)
    }

    /// Returns the reports that are due to be sent. They stay in the outbox until they are acknowledged.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<DueReport> {
        let mut due = Vec::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, key)) = self.due.pop_first() else { break };
            if let Some(waiting) = self.reports.get(&key) {
                due.push(DueReport { key, number: waiting.number, is_indirect: waiting.failures % 2 == 1 });
            }
        }
        due
    }

    pub(crate) fn get_report(&self, key: ReportKey) -> Option<&Report> {
        self.reports.get(&key).map(|waiting| &waiting.report)
    }

    /// Removes a report that needs no further sending, unless a newer one has replaced it.
    pub(crate) fn on_report_acked(&mut self, key: ReportKey, number: u64) {
        if self.reports.get(&key).is_some_and(|waiting| waiting.number == number) {
            self.large_bytes -= self.reports.remove(&key).map_or(0, |waiting| large_bytes(&waiting.report));
        }
    }

    /// Drops a report that the task was declined, so that it is not mistaken for one about the task's next run.
    pub(crate) fn drop_declined(&mut self, key: ReportKey) {
        if self.get_report(key).is_some_and(|report| report.kind == ReportKind::Declined) {
            self.reports.remove(&key);
        }
    }

    /// Schedules a report to be sent again at the time `at`, unless a newer one has replaced it.
    pub(crate) fn retry_report(&mut self, at: Instant, key: ReportKey, number: u64, has_timed_out: bool) {
        if let Some(waiting) = self.reports.get_mut(&key).filter(|waiting| waiting.number == number) {
            waiting.failures += u32::from(has_timed_out);
            self.due.insert((at, key));
        }
    }

    /// Queues the records of these tasks for the peer `to`.
    pub(crate) fn queue_copies(&mut self, to: NodeId, ids: impl IntoIterator<Item = TaskId>) {
        self.copies.entry(to).or_default().ids.extend(ids);
    }

    /// Returns the peers that have queued copies, and few enough messages in flight to be sent another one.
    /// `window` is the number of bytes that saturate the link to a peer. It must not be zero.
    pub(crate) fn receivers(&self, window: impl Fn(NodeId) -> usize) -> Vec<NodeId> {
        let can_send = |to: NodeId, copies: &Copies| {
            let is_full = copies.ids.len() >= COPIES_PER_FULL_MESSAGE;
            let max_messages = if is_full { MAX_IN_FLIGHT_FULL } else { MAX_IN_FLIGHT_PARTIAL };
            !copies.ids.is_empty()
                && copies.in_flight.len() < max_messages
                && copies.in_flight.values().sum::<usize>() < window(to)
        };
        self.copies.iter().filter(|(to, copies)| can_send(**to, copies)).map(|(to, _)| *to).collect()
    }

    /// Returns the number of peers for which copies are queued or in flight.
    pub(crate) fn busy_peers(&self) -> usize {
        self.copies.values().filter(|copies| !copies.in_flight.is_empty() || !copies.ids.is_empty()).count()
    }

    /// Returns the next task whose record is queued for the peer `to`, in the order of the ids.
    pub(crate) fn next_copy(&self, to: NodeId, after: Option<TaskId>) -> Option<TaskId> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.copies.get(&to)?.ids.range((start, Bound::Unbounded)).next().copied()
    }

    /// Removes these tasks from the queue of copies for the peer `to`.
    pub(crate) fn dequeue_copies(&mut self, to: NodeId, ids: &[TaskId]) {
        if let Some(copies) = self.copies.get_mut(&to) {
            for id in ids {
                copies.ids.remove(id);
            }
        }
    }

    /// Records that the copies of these tasks are no longer queued for the receiver of `message`, but in flight.
    pub(crate) fn on_copies_sent(
        &mut self,
        now: Instant,
        message: DirectId,
        len: usize,
        ids: Vec<TaskId>,
        is_frame: bool,
    ) {
        self.dequeue_copies(message.to, &ids);
        if let Some(copies) = self.copies.get_mut(&message.to) {
            copies.in_flight.insert(message, len);
        }
        self.sent.insert(message, Sent::Copies(ids));
        if !is_frame {
            self.overdue.push_back((now + COPY_RESEND_TIMEOUT, message));
        }
    }

    /// Returns the receiver and the tasks of the next message with copies whose ack is overdue.
    pub(crate) fn take_overdue(&mut self, now: Instant) -> Option<(NodeId, Vec<TaskId>)> {
        while self.overdue.front().is_some_and(|(at, _)| *at <= now) {
            let (_, id) = self.overdue.pop_front()?;
            if let Some(Sent::Copies(ids)) = self.sent.get(&id) {
                return Some((id.to, ids.clone()));
            }
        }
        None
    }

    /// Records that a message with copies is no longer in flight, because it was acknowledged or has failed.
    pub(crate) fn on_copies_send_result(&mut self, message: DirectId) {
        if let Some(copies) = self.copies.get_mut(&message.to) {
            copies.in_flight.remove(&message);
            if copies.in_flight.is_empty() && copies.ids.is_empty() {
                self.copies.remove(&message.to);
            }
        }
    }

    /// Drops the queued copies for a peer that has failed or restarted.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.copies.remove(&member);
    }

    /// The copies that are queued or in flight, with their receivers.
    pub(crate) fn unsettled_copies(&self) -> impl Iterator<Item = (NodeId, TaskId)> {
        let queued = self.copies.iter().flat_map(|(to, copies)| copies.ids.iter().map(|id| (*to, *id)));
        let in_flight = self.sent.iter().flat_map(|(message, sent)| {
            let ids = if let Sent::Copies(ids) = sent { &ids[..] } else { &[] };
            ids.iter().map(|id| (message.to, *id))
        });
        queued.chain(in_flight)
    }

    /// The tasks whose result or cancellation has not reached their owner.
    pub(crate) fn unsettled_ends(&self) -> impl Iterator<Item = TaskId> {
        let reports = self.reports.values().map(|waiting| &waiting.report);
        reports
            .filter(|it| matches!(it.kind, ReportKind::Done(_) | ReportKind::Failed(_) | ReportKind::Cancel))
            .map(|it| it.id)
    }

    /// Whether no message is queued, and no report or copy is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.queued_messages.is_empty()
            && self.reports.is_empty()
            && self.copies.values().all(|copies| copies.in_flight.is_empty() && copies.ids.is_empty())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let overdue = self.overdue.front().map(|(at, _)| *at);
        self.due.first().map(|(at, _)| *at).into_iter().chain(overdue).chain(self.retry).min()
    }
}

/// Returns the memory that a report's result counts for if it is longer than [`LARGE`], and 0 otherwise.
pub(crate) fn large_bytes(report: &Report) -> usize {
    match &report.kind {
        ReportKind::Done(result) | ReportKind::Failed(result) if result.len() > LARGE => accounted_bytes(result.len()),
        _ => 0,
    }
}

/// The copy of a new task is resent once if it is not acknowledged within this time, because the submitter is waiting
/// for it. Frames are not resent, because their connection retransmits them.
const COPY_RESEND_TIMEOUT: Duration = Duration::from_millis(250);
/// How long to wait before sending again, when the node has too many messages in flight or a handshake is pending.
pub(crate) const SEND_RETRY_DELAY: Duration = Duration::from_millis(100);
