//! Tracks when each waiting task is *due*: when both its start delay and its retry backoff are over.

use core::time::Duration;

use gossip_core::{Instant, NodeId};

use super::Store;
use crate::task::{Record, Skill, State, TaskId};
use crate::tasks::Tasks;

/// Microseconds since the start of this member's clock. A task from disk or from a peer may have been due before that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DueTime(i64);

impl DueTime {
    fn at(time: Instant) -> Self {
        Self(i64::try_from(time.as_micros()).unwrap_or(i64::MAX))
    }

    /// Returns `None` for a task that is not waiting.
    pub(super) fn of(record: &Record, postponed_until: Option<Instant>) -> Option<Self> {
        if record.state != State::Waiting {
            return None;
        }
        let before_zero = i64::try_from(record.submitted_before.as_micros()).unwrap_or(i64::MAX);
        let delay_end = Self(Self::at(record.submitted + record.extras.delay()).0 - before_zero);
        // Before the first start, `since` is only the time of the latest restart or takeover.
        let requeued_at = (record.starts > 0).then_some(record.since);
        Some(requeued_at.into_iter().chain(postponed_until).map(Self::at).fold(delay_end, Self::max))
    }
}

impl Store {
    /// Returns when the owner will queue a task that it has postponed.
    pub(crate) fn postponed_until(&self, id: TaskId) -> Option<Instant> {
        self.postponed.get(&id).copied()
    }

    /// Sets or clears the time at which the owner will queue a task. The change does not cause a save.
    pub(crate) fn postpone(&mut self, id: TaskId, until: Option<Instant>) {
        self.change_due_time(id, |store| match until {
            Some(until) => _ = store.postponed.insert(id, until),
            None => _ = store.postponed.remove(&id),
        });
    }

    /// Measures a waiting task's time in its state from `now`. The change does not cause a save.
    pub(crate) fn restart_wait(&mut self, id: TaskId, now: Instant) {
        self.change_due_time(id, |store| {
            if let Some(record) = store.get_mut_unindexed(id) {
                record.since = now;
            }
        });
    }

    fn change_due_time(&mut self, id: TaskId, update: impl FnOnce(&mut Self)) {
        let due_time = |store: &Self| DueTime::of(store.get(id)?, store.postponed_until(id));
        let old = due_time(self);
        update(self);
        let new = due_time(self);
        if let Some(log) = self.logs.get_mut(&id.origin)
            && let Some(record) = log.records.get(&id.number)
        {
            log.by_skill.update_due_time(&record.task.skill, old, new);
        }
    }
}

impl Tasks {
    /// Returns each skill that has due tasks from `origin`, with their number and the longest time for which one has
    /// been due. A skill occurs once for each generation of the origin.
    ///
    /// A waiting task is due when its start delay and its [retry backoff](Tasks::retry_at) are over.
    pub fn due_by_skill(&mut self, now: Instant, origin: NodeId) -> impl Iterator<Item = (&Skill, usize, Duration)> {
        let now = DueTime::at(now);
        let timelines = self.store.logs_of_mut(origin).flat_map(|log| log.by_skill.due_times_mut());
        timelines.filter_map(move |(skill, times)| {
            let first = times.first().filter(|first| *first <= now)?;
            Some((skill, times.count_until(now), Duration::from_micros(now.0.abs_diff(first.0))))
        })
    }
}
