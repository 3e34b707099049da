//! The owner's record of each worker's consecutive failures.

use alloc::collections::BTreeMap;
use core::time::Duration;

use gossip_collections::backoff;
use gossip_core::{Instant, NodeId};

use crate::task::Skill;

/// Number of consecutive failures after which a worker counts as failing.
const FAILURE_THRESHOLD: u32 = 3;
/// The time until a failing worker is first probed. Each further failure doubles it, up to about a minute.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum number of skills whose failures are counted.
pub(crate) const MAX_COUNTED_SKILLS: usize = 1024;

/// A run that has failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedRun {
    pub(crate) ended_at: Instant,
    pub(crate) took: Duration,
    pub(crate) is_retry: bool,
}

/// The recent runs of one skill on one worker.
#[derive(Debug, Default)]
pub(crate) struct Streak {
    pub(crate) has_succeeded: bool,
    /// Number of failures since the last success. A failed retry may be the task's fault, so it does not count.
    pub(crate) failures: u32,
    /// The last run, if it has failed.
    pub(crate) last_failure: Option<FailedRun>,
    /// When the failures reached the threshold.
    pub(crate) failing_since: Instant,
    /// Whether another worker was doing better at the time of the last failure.
    pub(crate) is_outlier: bool,
    /// Whether the member was failing before it restarted, and has not finished a run since.
    is_on_probation: bool,
}

impl Streak {
    pub(crate) fn has_reached_threshold(&self) -> bool {
        self.failures >= FAILURE_THRESHOLD
    }

    /// Returns when a retry may test whether the worker has recovered.
    pub(crate) fn next_probe_at(&self) -> Instant {
        self.last_failure.map_or(Instant::ZERO, |run| run.ended_at + failure_backoff(self.failures))
    }
}

/// The streak of each worker, by skill.
#[derive(Debug, Default)]
pub(crate) struct Streaks(BTreeMap<Skill, BTreeMap<NodeId, Streak>>);

impl Streaks {
    pub(crate) fn get(&self, worker: NodeId, skill: &str) -> Option<&Streak> {
        self.0.get(skill)?.get(&worker)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (NodeId, &Skill, &Streak)> {
        self.0.iter().flat_map(|(skill, streaks)| streaks.iter().map(move |(worker, streak)| (*worker, skill, streak)))
    }

    fn of_skill(&mut self, skill: &Skill) -> &mut BTreeMap<NodeId, Streak> {
        if self.0.len() > MAX_COUNTED_SKILLS {
            self.0.clear();
        }
        self.0.entry(skill.clone()).or_default()
    }

    pub(crate) fn record_success(&mut self, worker: NodeId, skill: &Skill) {
        let streak = self.of_skill(skill).entry(worker).or_default();
        *streak = Streak { has_succeeded: true, ..Streak::default() };
    }

    pub(crate) fn record_failure(&mut self, worker: NodeId, skill: &Skill, run: FailedRun, is_outlier: bool) {
        let streak = self.of_skill(skill).entry(worker).or_default();
        if !streak.has_reached_threshold() {
            streak.failing_since = run.ended_at;
        }
        if core::mem::take(&mut streak.is_on_probation) {
            streak.failures = FAILURE_THRESHOLD;
        } else if !run.is_retry {
            streak.failures = streak.failures.saturating_add(1);
        }
        streak.last_failure = Some(run);
        streak.is_outlier = is_outlier;
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.0.values_mut().for_each(|streaks| streaks.retain(|id, _| is_known(id)));
    }

    /// Stops reporting a member for the skills that it no longer offers, because its next worker may be repaired. The
    /// streaks stay, so that a broken worker in a restart loop gets no last attempts.
    pub(crate) fn clear_reports(&mut self, worker: NodeId, is_offered: impl Fn(&Skill) -> bool) {
        let withdrawn = self.0.iter_mut().filter(|(skill, _)| !is_offered(skill));
        withdrawn.filter_map(|(_, streaks)| streaks.get_mut(&worker)).for_each(|streak| streak.is_outlier = false);
    }

    /// Clears the streaks of a member that has failed or restarted. If it was failing, its next failure resumes the
    /// streak, so a restart that has repaired nothing cannot use up the last attempts of all waiting tasks.
    pub(crate) fn reset(&mut self, worker: NodeId) {
        for streak in self.0.values_mut().filter_map(|streaks| streaks.get_mut(&worker)) {
            let is_on_probation = streak.is_on_probation || streak.has_reached_threshold();
            *streak = Streak { is_on_probation, ..Streak::default() };
        }
    }
}

/// Returns how long other workers are preferred to one that has failed this many times in a row.
pub(crate) fn failure_backoff(failures: u32) -> Duration {
    if failures < FAILURE_THRESHOLD {
        Duration::ZERO
    } else {
        backoff(INITIAL_BACKOFF, failures - FAILURE_THRESHOLD, 6_u8)
    }
}
