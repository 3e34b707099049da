//! Task counts by skill and state. The store maintains them, so that metrics need not scan the records.

use alloc::collections::BTreeMap;

use gossip_core::{Instant, NodeId};

use super::IndexOp;
use crate::task::{Outcome, Record, Skill, State, TaskId};
use crate::tasks::Tasks;

/// The number of stored tasks in each state, from [`Tasks::counts_by_skill`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateCounts {
    /// Waiting tasks, including delayed ones.
    pub waiting: usize,
    /// Tasks that are assigned to a worker.
    pub running: usize,
    /// Tasks that have succeeded.
    pub done: usize,
    /// Tasks that were cancelled.
    pub cancelled: usize,
    /// Tasks that have failed or expired, or were lost.
    pub failed: usize,
}

/// The counts of one log. A skill without records has no entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts(BTreeMap<Skill, StateCounts>);

impl Counts {
    pub(super) fn update(&mut self, op: IndexOp, record: &Record) {
        let counts = self.0.entry(record.task.skill.clone()).or_default();
        let count = match record.state {
            State::Waiting => &mut counts.waiting,
            State::Running(_) => &mut counts.running,
            State::Ended { outcome: Outcome::Done, .. } => &mut counts.done,
            State::Ended { outcome: Outcome::Cancelled, .. } => &mut counts.cancelled,
            State::Ended { .. } => &mut counts.failed,
        };
        op.apply_to_total(count, 1);

        if *counts == StateCounts::default() {
            self.0.remove(&record.task.skill);
        }
    }
}

impl Tasks {
    /// Counts the tasks of [`Tasks::iter`] by origin and skill. A pair occurs once for each generation of the origin.
    pub fn counts_by_skill(&self) -> impl Iterator<Item = (NodeId, &Skill, StateCounts)> {
        let logs = self.store.logs.iter();
        logs.flat_map(|(origin, log)| log.counts.0.iter().map(|(skill, counts)| (origin.id, skill, *counts)))
    }

    /// Returns the waiting tasks from `origin` whose start delay has elapsed, without visiting any other task. They
    /// may still be in a [retry backoff](Tasks::retry_at).
    pub fn due_tasks(&self, now: Instant, origin: NodeId) -> impl Iterator<Item = (TaskId, &Record)> {
        self.store.logs_of(origin).flat_map(move |(origin, log)| {
            let elapsed = log.delayed.range(..=(now, u64::MAX)).map(|(_, number)| number);
            let numbers = log.due.iter().chain(elapsed);
            numbers.filter_map(|number| Some((TaskId { origin: *origin, number: *number }, log.records.get(number)?)))
        })
    }
}
