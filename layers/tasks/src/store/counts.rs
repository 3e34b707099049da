//! Task counts and lists by skill. The store maintains them, so that metrics and queries need not scan the records.

use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::Reverse;

use gossip_core::{Identity, Instant, NodeId};

use super::due::DueTime;
use crate::task::{Outcome, Record, Skill, State, TaskId};
use crate::tasks::Tasks;
use crate::timeline::Timeline;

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
            Stage::Ended(Outcome::Done) => &mut self.done,
            Stage::Ended(Outcome::Cancelled) => &mut self.cancelled,
            Stage::Ended(_) => &mut self.failed,
        }
    }
}

/// A task's [`State`], without its worker and its result.
// Exhaustive: it has the variants of `State`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The task waits for a worker, or for a delay.
    Waiting,
    /// The task is assigned to a worker.
    Running,
    /// The task has ended.
    Ended(Outcome),
}

impl Stage {
    /// Returns the stage of a task.
    pub fn of(record: &Record) -> Self {
        match record.state {
            State::Waiting => Self::Waiting,
            State::Running(_) => Self::Running,
            State::Ended { outcome, .. } => Self::Ended(outcome),
        }
    }
}

/// The tasks that have the same origin, skill and stage. Lists and counts select whole classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskClass<'a> {
    /// The member at which the tasks were submitted.
    pub origin: NodeId,
    /// Their skill.
    pub skill: &'a Skill,
    /// Their stage.
    pub stage: Stage,
}

/// Sorts unfinished tasks first, followed by the most recently ended.
type EndOrder = Option<Reverse<Instant>>;

/// The properties of a record that determine where it is counted and listed.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Position {
    stage: Stage,
    end_order: EndOrder,
}

impl Position {
    pub(super) fn of(record: &Record) -> Self {
        Self { stage: Stage::of(record), end_order: record.has_ended().then_some(Reverse(record.since)) }
    }
}

/// The numbers of the tasks in one class, in the order of a list.
type Numbers = BTreeSet<(EndOrder, u64)>;

#[derive(Debug, Default)]
struct SkillIndex {
    /// Only the stages that have tasks.
    stages: Vec<(Stage, Numbers)>,
    due_times: Timeline<DueTime>,
}

impl SkillIndex {
    fn insert(&mut self, number: u64, Position { stage, end_order }: Position) {
        match self.stages.iter_mut().find(|(other, _)| *other == stage) {
            Some((_, numbers)) => _ = numbers.insert((end_order, number)),
            None => self.stages.push((stage, [(end_order, number)].into())),
        }
    }

    fn remove(&mut self, number: u64, Position { stage, end_order }: Position) {
        if let Some((_, numbers)) = self.stages.iter_mut().find(|(other, _)| *other == stage) {
            numbers.remove(&(end_order, number));
        }
        self.stages.retain(|(_, numbers)| !numbers.is_empty());
    }

    fn counts(&self) -> StateCounts {
        let mut counts = StateCounts::default();
        for (stage, numbers) in &self.stages {
            *counts.of(*stage) += numbers.len();
        }
        counts
    }
}

impl PartialEq for SkillIndex {
    fn eq(&self, other: &Self) -> bool {
        self.stages.len() == other.stages.len()
            && self.stages.iter().all(|stage| other.stages.contains(stage))
            && self.due_times == other.due_times
    }
}

/// The tasks from one generation of an origin, by skill. A skill without tasks has no entry.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct BySkill(BTreeMap<Skill, SkillIndex>);

impl BySkill {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Moves a task from one position to another. `None` means that it is not stored.
    pub(super) fn update(&mut self, skill: &Skill, number: u64, old: Option<Position>, new: Option<Position>) {
        if old == new {
            return;
        }
        let index = self.0.entry(skill.clone()).or_default();
        if let Some(new) = new {
            index.insert(number, new);
        }
        if let Some(old) = old {
            index.remove(number, old);
        }
        if index.stages.is_empty() {
            self.0.remove(skill);
        }
    }

    /// Replaces the time at which a task is due. `None` means that it is not waiting.
    pub(super) fn update_due_time(&mut self, skill: &Skill, old: Option<DueTime>, new: Option<DueTime>) {
        if old != new
            && let Some(index) = self.0.get_mut(skill)
        {
            old.into_iter().for_each(|time| index.due_times.remove(time));
            new.into_iter().for_each(|time| index.due_times.insert(time));
        }
    }

    pub(super) fn due_times_mut(&mut self) -> impl Iterator<Item = (&Skill, &mut Timeline<DueTime>)> {
        self.0.iter_mut().map(|(skill, index)| (skill, &mut index.due_times))
    }

    /// Returns the lowest number of an unfinished task.
    pub(crate) fn first_unfinished(&self) -> Option<u64> {
        let first_of_each = self.0.values().flat_map(|index| &index.stages).filter_map(|(_, numbers)| numbers.first());
        first_of_each.filter(|(end_order, _)| end_order.is_none()).map(|(_, number)| *number).min()
    }

    fn classes(&self, origin: NodeId) -> impl Iterator<Item = (TaskClass<'_>, &Numbers)> {
        self.0.iter().flat_map(move |(skill, index)| {
            index.stages.iter().map(move |(stage, numbers)| (TaskClass { origin, skill, stage: *stage }, numbers))
        })
    }
}

impl Tasks {
    /// Counts the tasks of [`Tasks::iter`] by origin and skill. A pair occurs once for each generation of the origin.
    pub fn counts_by_skill(&self) -> impl Iterator<Item = (NodeId, &Skill, StateCounts)> {
        let logs = self.store.logs.iter();
        logs.flat_map(|(origin, log)| log.by_skill.0.iter().map(|(skill, index)| (origin.id, skill, index.counts())))
    }

    /// Counts the tasks of [`Tasks::iter`] and the [receipts](Tasks::receipt). A class may occur more than once.
    pub fn counts_by_class(&self) -> impl Iterator<Item = (TaskClass<'_>, usize)> {
        self.classes().map(|(_, class, numbers)| (class, numbers.len()))
    }

    /// Lists the tasks and [receipts](Tasks::receipt) of the selected classes: the unfinished ones in the order of
    /// their submission, followed by the most recently ended. It visits each class, but only the tasks that you take.
    pub fn list(&self, is_selected: impl Fn(TaskClass<'_>) -> bool) -> impl Iterator<Item = (TaskId, &Record)> {
        let selected = self.classes().filter(|(_, class, _)| is_selected(*class));
        let mut lists: Vec<_> = selected.map(|(origin, _, numbers)| (origin, numbers.iter())).collect();
        let list_count = lists.len();
        let mut next_of = move |list: usize| {
            let (origin, numbers) = lists.get_mut(list)?;
            let (end_order, number) = *numbers.next()?;
            let id = TaskId { origin: *origin, number };
            Some(Reverse((end_order, self.get_or_receipt(id)?.submitted, id, list)))
        };

        let mut heads: BinaryHeap<_> = (0..list_count).filter_map(&mut next_of).collect();
        core::iter::from_fn(move || {
            let Reverse((_, _, id, list)) = heads.pop()?;
            heads.extend(next_of(list));
            Some((id, self.get_or_receipt(id)?))
        })
    }

    fn classes(&self) -> impl Iterator<Item = (Identity, TaskClass<'_>, &Numbers)> {
        let records = self.store.logs.iter().map(|(origin, log)| (origin, &log.by_skill));
        records.chain(&self.store.receipts.by_origin).flat_map(|(origin, by_skill)| {
            by_skill.classes(origin.id).map(|(class, numbers)| (*origin, class, numbers))
        })
    }
}
