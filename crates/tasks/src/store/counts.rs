//! Task counts and lists by skill. The store maintains them, so that metrics and queries need not scan the records.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;

use gossip_core::{Instant, NodeId};

use super::indexes::replace_entry;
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

impl StateCounts {
    fn of(&mut self, stage: Stage) -> &mut usize {
        match stage {
            Stage::Waiting => &mut self.waiting,
            Stage::Running => &mut self.running,
            Stage::Ended(Outcome::Done, _) => &mut self.done,
            Stage::Ended(Outcome::Cancelled, _) => &mut self.cancelled,
            Stage::Ended(..) => &mut self.failed,
        }
    }
}

/// The part of a task's state that determines how it is counted and listed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Stage {
    Waiting,
    Running,
    Ended(Outcome, Instant),
}

impl Stage {
    pub(super) fn of(record: &Record) -> Self {
        match record.state {
            State::Waiting => Self::Waiting,
            State::Running(_) => Self::Running,
            State::Ended { outcome, .. } => Self::Ended(outcome, record.since),
        }
    }

    fn sort_key(self) -> Option<Reverse<Instant>> {
        if let Self::Ended(_, at) = self { Some(Reverse(at)) } else { None }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct SkillIndex {
    counts: StateCounts,
    /// The end time and the number of each task. Unfinished tasks sort first, followed by the most recently ended.
    tasks: BTreeSet<(Option<Reverse<Instant>>, u64)>,
}

/// The tasks of one log, by skill. A skill without records has no entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct BySkill(BTreeMap<Skill, SkillIndex>);

impl BySkill {
    /// Moves a task from one stage to another. `None` means that it is not stored.
    pub(super) fn update(&mut self, skill: &Skill, number: u64, old: Option<Stage>, new: Option<Stage>) {
        let SkillIndex { counts, tasks } = self.0.entry(skill.clone()).or_default();
        if let Some(old) = old {
            *counts.of(old) -= 1;
        }
        if let Some(new) = new {
            *counts.of(new) += 1;
        }
        let entry = |stage: Stage| (stage.sort_key(), number);
        replace_entry(tasks, old.map(entry), new.map(entry));

        if tasks.is_empty() {
            self.0.remove(skill);
        }
    }

    /// Returns the lowest number of an unfinished task.
    pub(crate) fn first_unfinished(&self) -> Option<u64> {
        let first_of_each = self.0.values().filter_map(|index| index.tasks.first());
        first_of_each.filter(|(ended_at, _)| ended_at.is_none()).map(|(_, number)| *number).min()
    }
}

impl Tasks {
    /// Counts the tasks of [`Tasks::iter`] by origin and skill. A pair occurs once for each generation of the origin.
    pub fn counts_by_skill(&self) -> impl Iterator<Item = (NodeId, &Skill, StateCounts)> {
        let logs = self.store.logs.iter();
        logs.flat_map(|(origin, log)| log.by_skill.0.iter().map(|(skill, index)| (origin.id, skill, index.counts)))
    }

    /// Returns up to `limit` tasks for each row of [`Tasks::counts_by_skill`] whose origin and skill are selected: the
    /// unfinished ones in the order of their submission, followed by the most recently ended.
    pub fn list(&self, limit: usize, is_selected: impl Fn(NodeId, &Skill) -> bool) -> Vec<(TaskId, &Record)> {
        let mut listed = Vec::new();
        for (origin, log) in &self.store.logs {
            let indexes = log.by_skill.0.iter().filter(|(skill, _)| is_selected(origin.id, skill));
            for (_, number) in indexes.flat_map(|(_, index)| index.tasks.iter().take(limit)) {
                let id = TaskId { origin: *origin, number: *number };
                listed.extend(log.records.get(number).map(|record| (id, record)));
            }
        }
        listed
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
