//! Messages to other members: queued, sent, and known to have arrived or not.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use gossip_core::direct::DirectId;
use gossip_core::{Instant, NodeId};

use crate::links::long::Piece;
use crate::store::memory::{LARGE, charge};
use crate::task::{Skill, TaskId};
use crate::wire::{Report, What};

/// Copies wait for company while this many messages with copies are on the way to a member.
const WINDOW: usize = 4;
/// Maximum number of messages with copies on the way to a member. Above [`WINDOW`] only full ones are sent.
const MAX_WINDOW: usize = 64;
/// Number of copies that fill a message, roughly.
const COMPANY: usize = 16;
/// Maximum number of reports that are kept for other members.
const MAX_PASSED_ON: usize = 4096;

/// A message that the node sends, and what depends on its arrival.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Sent {
    Offer(Skill),
    Take,
    Give(Skill, Vec<(TaskId, u32)>),
    Copies(Vec<TaskId>),
    /// The reports with these numbers.
    Reports(Vec<(ReportKey, u64)>),
    /// A greeting.
    Hello,
    /// A greeting that is returned.
    Answer,
    /// A question about a task.
    Want(TaskId),
    /// A test of the stream lane.
    Probe,
    /// A message of a transfer.
    Piece(Piece),
    /// A part of a result.
    Part(TaskId),
    /// Nothing depends on it.
    Note,
}

/// The task and the worker of a report.
pub(crate) type ReportKey = (TaskId, NodeId);

#[derive(Debug)]
struct Waiting {
    report: Report,
    /// A later report for the same task has another number, so that an acknowledgement counts only for what was sent.
    number: u64,
    /// Number of times that its receiver did not answer.
    failures: u32,
}

/// Copies for one member.
#[derive(Debug, Default)]
struct Copies {
    ids: BTreeSet<TaskId>,
    under_way: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) notes: VecDeque<(NodeId, Vec<u8>, Sent)>,
    copies: BTreeMap<NodeId, Copies>,
    reports: BTreeMap<ReportKey, Waiting>,
    /// Reports that are to be sent, and when.
    due: BTreeSet<(Instant, ReportKey)>,
    numbers: u64,
    /// Memory of the large results in reports.
    large_bytes: usize,
    pub(crate) sent: BTreeMap<DirectId, Sent>,
    /// Messages with copies, and when they are overdue.
    overdue: VecDeque<(Instant, DirectId)>,
    /// When the node may take messages again.
    pub(crate) retry: Option<Instant>,
}

impl Outbox {
    /// Queues a report to the task's owner. It replaces an earlier one about the same run. Returns false if a report that is
    /// passed on finds no room.
    pub(crate) fn report(&mut self, at: Instant, report: Report) -> bool {
        let key = (report.id, report.worker.id);
        let before = self.reports.get(&key);
        let is_cancelled = before.is_some_and(|before| before.report.what == What::Cancel);
        if is_cancelled && matches!(report.what, What::Running(_)) {
            return true;
        }
        if report.hops > 0 && before.is_none() && self.reports.len() >= MAX_PASSED_ON {
            return false;
        }
        self.numbers += 1;
        self.large_bytes += large_bytes(&report);
        let replaced = self.reports.insert(key, Waiting { report, number: self.numbers, failures: 0 });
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

    /// Whether news of this worker's run are on the way.
    pub(crate) fn reports(&self, key: ReportKey) -> bool {
        self.reports.contains_key(&key)
    }

    /// The reports that are due, with their numbers, and whether their receiver did not answer before.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<(ReportKey, u64, bool)> {
        let mut due = Vec::new();
        while self.due.first().is_some_and(|(at, _)| *at <= now) {
            let Some((_, key)) = self.due.pop_first() else { break };
            let waiting = self.reports.get(&key);
            due.extend(waiting.map(|waiting| (key, waiting.number, waiting.failures % 2 == 1)));
        }
        due
    }

    pub(crate) fn get_report(&self, key: ReportKey) -> Option<&Report> {
        self.reports.get(&key).map(|waiting| &waiting.report)
    }

    /// A report has arrived.
    pub(crate) fn reported(&mut self, key: ReportKey, number: u64) {
        if self.reports.get(&key).is_some_and(|waiting| waiting.number == number) {
            self.large_bytes -= self.reports.remove(&key).map_or(0, |waiting| large_bytes(&waiting.report));
        }
    }

    /// A report is to be sent again.
    pub(crate) fn report_again(&mut self, at: Instant, key: ReportKey, number: u64, is_silent: bool) {
        if let Some(waiting) = self.reports.get_mut(&key).filter(|waiting| waiting.number == number) {
            waiting.failures += u32::from(is_silent);
            self.due.insert((at, key));
        }
    }

    /// Queues copies of these records.
    pub(crate) fn copy(&mut self, to: NodeId, ids: impl IntoIterator<Item = TaskId>) {
        self.copies.entry(to).or_default().ids.extend(ids);
    }

    /// Members that copies may be sent to now.
    pub(crate) fn receivers(&self) -> Vec<NodeId> {
        let may = |copies: &Copies| {
            let is_full = copies.ids.len() >= COMPANY && copies.under_way < MAX_WINDOW;
            !copies.ids.is_empty() && (copies.under_way < WINDOW || is_full)
        };
        self.copies.iter().filter(|(_, copies)| may(copies)).map(|(to, _)| *to).collect()
    }

    /// The next copy for a member after this one.
    pub(crate) fn next_copy(&self, to: NodeId, after: Option<TaskId>) -> Option<TaskId> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.copies.get(&to)?.ids.range((start, Bound::Unbounded)).next().copied()
    }

    /// These copies are on the way, or needless.
    pub(crate) fn copied(&mut self, to: NodeId, ids: &[TaskId], is_sent: bool) {
        if let Some(copies) = self.copies.get_mut(&to) {
            ids.iter().for_each(|id| _ = copies.ids.remove(id));
            copies.under_way += usize::from(is_sent);
        }
    }

    /// Notes that a message with copies was sent.
    pub(crate) fn sent_copies(&mut self, now: Instant, id: DirectId, ids: Vec<TaskId>) {
        self.sent.insert(id, Sent::Copies(ids));
        self.overdue.push_back((now + OVERDUE, id));
    }

    /// A message with copies that should have been acknowledged by now.
    pub(crate) fn take_overdue(&mut self, now: Instant) -> Option<(NodeId, Vec<TaskId>)> {
        while self.overdue.front().is_some_and(|(at, _)| *at <= now) {
            let (_, id) = self.overdue.pop_front()?;
            if let Some(Sent::Copies(ids)) = self.sent.get(&id) {
                return Some((id.to, ids.clone()));
            }
        }
        None
    }

    /// A message with copies has arrived, or will not.
    pub(crate) fn copies_settled(&mut self, to: NodeId) {
        if let Some(copies) = self.copies.get_mut(&to) {
            copies.under_way = copies.under_way.saturating_sub(1);
            if copies.under_way == 0 && copies.ids.is_empty() {
                self.copies.remove(&to);
            }
        }
    }

    /// A member is gone: nothing waits for it any more.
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
        reports.filter(|it| matches!(it.what, What::Done(_) | What::Failed(_) | What::Cancel)).map(|it| it.id)
    }

    /// Whether everything has arrived.
    pub(crate) fn is_empty(&self) -> bool {
        self.notes.is_empty()
            && self.reports.is_empty()
            && self.copies.values().all(|copies| copies.under_way == 0 && copies.ids.is_empty())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let overdue = self.overdue.front().map(|(at, _)| *at);
        self.due.first().map(|(at, _)| *at).into_iter().chain(overdue).chain(self.retry).min()
    }
}

/// The memory of a large result in a report, or 0.
pub(crate) fn large_bytes(report: &Report) -> usize {
    match &report.what {
        What::Done(result) | What::Failed(result) if result.len() > LARGE => charge(result.len()),
        _ => 0,
    }
}

/// Copies of new tasks are sent once more if they are not acknowledged after this time, because somebody waits for that.
const OVERDUE: Duration = Duration::from_millis(250);
/// How long a message waits if the node has too many in flight.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);
