//! Tracks the runs that have failed on this member's workers, to prefer the workers that succeed.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use gossip_core::Instant;

use crate::owner::streaks::{MAX_COUNTED_SKILLS, failure_backoff};
use crate::task::{Skill, TaskId};

/// Number of failed runs whose registered worker is remembered.
const MAX_FAILED_RUNS: usize = 16_384;

#[derive(Debug, Default)]
struct WorkerStreak {
    count: u32,
    /// Until this time, the worker leaves the skill to local workers that are succeeding.
    yields_until: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// Each registered worker's consecutive failures, by skill.
    by_worker: BTreeMap<u64, BTreeMap<Skill, WorkerStreak>>,
    /// Pairs of a task and a registered worker on which it failed. `order` has the same entries, oldest first.
    runs: BTreeSet<(TaskId, u64)>,
    order: VecDeque<(TaskId, u64)>,
}

impl Failures {
    pub(crate) fn on_success(&mut self, skill: &Skill, seat: u64) {
        self.by_worker.entry(seat).and_modify(|streaks| _ = streaks.remove(skill));
    }

    pub(crate) fn on_failure(&mut self, now: Instant, id: TaskId, skill: Skill, seat: u64) {
        if self.runs.insert((id, seat)) {
            self.order.push_back((id, seat));
        }
        if self.order.len() > MAX_FAILED_RUNS {
            self.order.pop_front().into_iter().for_each(|oldest| _ = self.runs.remove(&oldest));
        }

        let streaks = self.by_worker.entry(seat).or_default();
        if streaks.len() > MAX_COUNTED_SKILLS {
            streaks.clear();
        }
        let streak = streaks.entry(skill).or_default();
        streak.count = streak.count.saturating_add(1);
        streak.yields_until = Some(now + failure_backoff(streak.count)).filter(|until| *until > now);
    }

    pub(crate) fn forget_worker(&mut self, seat: u64) {
        self.by_worker.remove(&seat);
    }

    pub(crate) fn yields(&self, seat: u64, skill: &Skill) -> bool {
        self.by_worker.get(&seat).and_then(|streaks| streaks.get(skill)).is_some_and(|it| it.yields_until.is_some())
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        for streak in self.by_worker.values_mut().flat_map(BTreeMap::values_mut) {
            streak.yields_until.take_if(|until| *until <= now);
        }
    }

    pub(crate) fn has_failed_at(&self, id: TaskId, seat: u64) -> bool {
        self.runs.contains(&(id, seat))
    }

    /// Returns when the next worker stops yielding.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.by_worker.values().flat_map(BTreeMap::values).filter_map(|streak| streak.yields_until).min()
    }
}
