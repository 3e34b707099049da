//! Keeps retries away from workers that fail every task, and reports those workers.
//!
//! - A worker is *failing* after three consecutive failures of a skill, unless one of its runs has outlasted them.
//! - A worker is *working* if it runs a task of the skill and is not failing. It will request another task when that
//!   one ends, so a retry can wait for it.
//! - A worker is *promising* unless its last run has failed, or it seems frozen. It may be busy for other owners, so a
//!   retry waits for it only briefly.
//!
//! The owner cannot tell a broken worker from a batch of invalid inputs. It therefore protects only retries, so that
//! new tasks never wait because of this rule.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::RefCell;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::owner::streaks::Streak;
use crate::task::{Record, Skill, TaskId};
use crate::tasks::Tasks;

/// A run shows that its worker is not broken once it has lasted twice as long as the last failed one, plus this time.
const OUTLAST_MARGIN: Duration = Duration::from_millis(500);
/// Time for which a worker must be failing to be reported. A batch of invalid inputs usually ends sooner.
const REPORT_DELAY: Duration = Duration::from_secs(5);
/// Time after its last failure for which a worker is reported, unless tasks are still waiting.
const REPORT_TIME: Duration = Duration::from_secs(300);
/// Number of consecutive failures after which a worker is reported although no other one has run a task of this owner.
/// The others may be busy with the tasks of other owners.
const FAILURES_WITHOUT_COMPARISON: u32 = 10;

/// A reason to prefer a worker for a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Merit {
    Working,
    Promising,
}

/// The workers with each merit, by skill. Finding them iterates over all workers, so one search of a queue does it only
/// once.
#[derive(Debug, Default)]
pub(super) struct PreferredWorkers(RefCell<BTreeMap<(Skill, Merit), Vec<NodeId>>>);

impl PreferredWorkers {
    pub(super) fn any(&self, tasks: &Tasks, skill: &Skill, merit: Merit, filter: impl Fn(NodeId) -> bool) -> bool {
        let find =
            || tasks.cluster.workers().map(|(id, _)| id).filter(|id| tasks.has_merit(*id, skill, merit)).collect();
        self.0.borrow_mut().entry((skill.clone(), merit)).or_insert_with(find).iter().any(|worker| filter(*worker))
    }
}

/// Whether a task has failed at least twice and has one attempt left. A single failure may be a brief outage, which is
/// no reason to wait indefinitely for a busy worker.
pub(crate) fn needs_working_worker(record: &Record) -> bool {
    record.awaits_last_attempt() && record.starts >= 2
}

impl Tasks {
    /// Whether a retry should avoid `worker` because it is failing: always if it is the task's last attempt, and
    /// otherwise until a probe is due.
    pub(super) fn is_risky_for(&self, worker: NodeId, record: &Record) -> bool {
        let is_risky = |streak: &Streak| needs_working_worker(record) || self.now < streak.next_probe_at();
        record.last_failed_worker.is_some() && self.failing(worker, &record.task.skill).is_some_and(is_risky)
    }

    fn has_merit(&self, worker: NodeId, skill: &Skill, merit: Merit) -> bool {
        match merit {
            Merit::Working => self.runs(worker, skill).next().is_some() && self.failing(worker, skill).is_none(),
            Merit::Promising => {
                let mut runs = self.store.running_at(worker).filter_map(|id| self.store.get(id));
                !self.has_just_failed(worker, skill) && runs.all(|run| self.is_in_time(run))
            }
        }
    }

    /// Returns a worker's streak if it is failing.
    fn failing(&self, worker: NodeId, skill: &Skill) -> Option<&Streak> {
        let streak = self.owner.streaks.get(worker, skill).filter(|streak| streak.has_reached_threshold());
        streak.filter(|_| self.has_just_failed(worker, skill))
    }

    /// Whether a worker's last run has failed, and none of its current runs has outlasted that one.
    pub(super) fn has_just_failed(&self, worker: NodeId, skill: &Skill) -> bool {
        let Some(failure) = self.owner.streaks.get(worker, skill).and_then(|it| it.last_failure) else { return false };
        self.runs(worker, skill).all(|run| self.now < run.since + failure.took * 2 + OUTLAST_MARGIN)
    }

    /// Returns a worker's runs of a skill, except those past their timeout, because their process may be frozen.
    fn runs(&self, worker: NodeId, skill: &Skill) -> impl Iterator<Item = &Record> {
        let runs = self.store.running_at(worker).filter_map(|id| self.store.get(id));
        runs.filter(move |run| run.task.skill == *skill && self.is_in_time(run))
    }

    fn is_in_time(&self, run: &Record) -> bool {
        run.task.timeout.is_none_or(|timeout| self.now.since(run.since) < timeout)
    }

    /// Whether another worker with the skill does better than `worker`, which suggests that the tasks are valid.
    pub(crate) fn is_outlier(&self, worker: NodeId, skill: &Skill) -> bool {
        let streak = |worker| self.owner.streaks.get(worker, skill);
        let has_many_failures = streak(worker).is_some_and(|it| it.failures >= FAILURES_WITHOUT_COMPARISON);
        let is_tried =
            |other| streak(other).is_some_and(|it| it.has_succeeded) || self.runs(other, skill).next().is_some();
        let mut others = self.cluster.workers_with(skill).iter().copied().filter(|other| *other != worker);
        others.any(|other| !self.has_just_failed(other, skill) && (has_many_failures || is_tried(other)))
    }

    /// Returns the workers on which this member's tasks keep failing while other workers do better, each with the time
    /// since when.
    pub fn failing_workers(&self, now: Instant) -> BTreeMap<NodeId, Instant> {
        let mut workers = BTreeMap::new();
        for (worker, skill, streak) in self.owner.streaks.iter() {
            let is_recent = streak.last_failure.is_some_and(|run| now < run.ended_at + REPORT_TIME);
            let is_reported = streak.is_outlier
                && streak.failing_since + REPORT_DELAY <= now
                && (is_recent || self.owner.queues.contains_key(skill))
                && self.cluster.workers_with(skill).binary_search(&worker).is_ok()
                && self.failing(worker, skill).is_some()
                && self.is_outlier(worker, skill);
            if is_reported {
                let since = workers.entry(worker).or_insert(streak.failing_since);
                *since = streak.failing_since.min(*since);
            }
        }
        workers
    }

    /// Returns the [candidates](Tasks::candidates) that do not get a waiting task because of failed attempts, whether
    /// of this task or of others.
    pub fn workers_skipped_after_failures(&self, id: TaskId) -> Vec<NodeId> {
        let Some(record) = self.store.get(id) else { return Vec::new() };
        let skill = &record.task.skill;
        let candidates = self.candidates(id);
        let preferred = PreferredWorkers::default();
        let is_skipped = |worker: &NodeId| self.prefers_other_worker(*worker, skill, record, &candidates, &preferred);
        candidates.iter().copied().filter(is_skipped).collect()
    }
}
