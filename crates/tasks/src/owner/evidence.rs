//! The owner's statistics on each worker's runs, and its backoff from workers that keep failing.

use alloc::collections::BTreeMap;
use core::time::Duration;

use gossip_collections::backoff;
use gossip_core::{Instant, NodeId};

use crate::task::Skill;

/// Half-life of the run counts.
const HALF_LIFE: Duration = Duration::from_secs(600);
/// Number of consecutive failures after which the owner backs off from a worker, if others are succeeding.
const FAILURE_THRESHOLD: u32 = 3;
/// The initial backoff. Each further failure doubles it, up to about a minute.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum number of skills whose failures are counted.
pub(crate) const MAX_COUNTED_SKILLS: usize = 1024;
/// One task in the fixed-point unit of the counts.
const ONE: u32 = 1 << 10;

/// The outcome of a run, as seen by the task's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunOutcome {
    /// Succeeded after this time.
    Done(Duration),
    Failed,
    Lost,
}

/// Statistics on a worker's runs for this member. The counts decay with a half-life of ten minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    done: u32,
    failed: u32,
    lost: u32,
    took: Duration,
    backoff_until: Instant,
    faded: Instant,
}

impl Evidence {
    /// Number of tasks that the worker completed, in thousandths.
    pub fn done(&self) -> u32 {
        milli(self.done)
    }

    /// Number of tasks that failed on the worker, in thousandths.
    pub fn failed(&self) -> u32 {
        milli(self.failed)
    }

    /// Number of tasks that were lost with the worker, in thousandths.
    pub fn lost(&self) -> u32 {
        milli(self.lost)
    }

    /// Moving average of the time from a task's start to its result, or zero if there has been none.
    pub fn took(&self) -> Duration {
        self.took
    }

    /// Returns when this member's backoff from the worker ends, across all skills.
    pub fn rests_until(&self) -> Instant {
        self.backoff_until
    }

    pub(crate) fn record(&mut self, now: Instant, outcome: RunOutcome) {
        let halvings = now.since(self.faded).as_secs() / HALF_LIFE.as_secs();
        // The first half-life starts with the first outcome, regardless of the clock's origin.
        if halvings > 0 || *self == Self::default() {
            for count in [&mut self.done, &mut self.failed, &mut self.lost] {
                *count = count.checked_shr(u32::try_from(halvings).unwrap_or(u32::MAX)).unwrap_or(0);
            }
            self.faded = now;
        }
        let count = match outcome {
            RunOutcome::Done(took) => {
                self.took = if self.took.is_zero() { took } else { (self.took * 4 + took) / 5 };
                &mut self.done
            }
            RunOutcome::Failed => &mut self.failed,
            RunOutcome::Lost => &mut self.lost,
        };
        *count = count.saturating_add(ONE);
    }

    pub(crate) fn extend_backoff(&mut self, until: Instant) {
        self.backoff_until = self.backoff_until.max(until);
    }
}

/// The recent runs of one skill on one worker.
#[derive(Debug, Default)]
struct Streak {
    has_succeeded: bool,
    failures: u32,
    backoff_until: Instant,
}

/// The backoff state of each worker, by skill.
#[derive(Debug, Default)]
pub(crate) struct Backoffs(BTreeMap<Skill, BTreeMap<NodeId, Streak>>);

impl Backoffs {
    pub(crate) fn until(&self, worker: NodeId, skill: &str) -> Instant {
        self.0.get(skill).and_then(|streaks| streaks.get(&worker)).map_or(Instant::ZERO, |streak| streak.backoff_until)
    }

    /// Records the outcome of a task's run number `start`. A failed retry may be the task's fault, so it does not
    /// extend a streak.
    pub(crate) fn record(&mut self, now: Instant, worker: NodeId, skill: &Skill, outcome: RunOutcome, start: u32) {
        if outcome == RunOutcome::Lost {
            return;
        }
        if self.0.len() > MAX_COUNTED_SKILLS {
            self.0.clear();
        }
        let streaks = self.0.entry(skill.clone()).or_default();
        // If all workers fail, the tasks are to blame.
        let does_better =
            |(other, it): (&NodeId, &Streak)| *other != worker && it.has_succeeded && it.failures < FAILURE_THRESHOLD;
        let is_to_blame = outcome == RunOutcome::Failed && streaks.iter().any(does_better);

        let streak = streaks.entry(worker).or_default();
        if outcome == RunOutcome::Failed {
            streak.failures = streak.failures.saturating_add(u32::from(start == 1));
        } else {
            streak.failures = 0;
            streak.has_succeeded = true;
        }
        if is_to_blame && streak.failures >= FAILURE_THRESHOLD {
            streak.backoff_until = now + failure_backoff(streak.failures);
        }
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.0.values_mut().for_each(|streaks| streaks.retain(|id, _| is_known(id)));
    }

    pub(crate) fn forget(&mut self, worker: NodeId) {
        self.0.values_mut().for_each(|streaks| _ = streaks.remove(&worker));
    }
}

/// Returns the backoff after this many consecutive failures.
pub(crate) fn failure_backoff(failures: u32) -> Duration {
    if failures < FAILURE_THRESHOLD {
        Duration::ZERO
    } else {
        backoff(INITIAL_BACKOFF, failures - FAILURE_THRESHOLD, 6_u8)
    }
}

fn milli(count: u32) -> u32 {
    u32::try_from(u64::from(count) * 1000 / u64::from(ONE)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn experience_fades() {
        let mut evidence = Evidence::default();
        let later = Instant::ZERO + HALF_LIFE;
        (0..4).for_each(|_| evidence.record(Instant::ZERO, RunOutcome::Lost));
        evidence.record(later, RunOutcome::Done(Duration::from_secs(1)));
        assert_eq!((evidence.done(), evidence.lost()), (1000, 2000));
    }

    #[test]
    fn experience_fades_alike_on_any_clock() {
        let (mut evidence, start) = (Evidence::default(), Instant::ZERO + HALF_LIFE * 9 / 10);
        evidence.record(start, RunOutcome::Lost);
        evidence.record(start + HALF_LIFE / 2, RunOutcome::Lost);
        assert_eq!(evidence.lost(), 2000);
    }

    #[test]
    fn a_rest_grows_with_the_failures_and_ends_with_a_success() {
        let [good, bad] = ["good", "bad"].map(NodeId::from_name);
        let skill: Skill = "mail".parse().unwrap();
        let mut backoffs = Backoffs::default();
        backoffs.record(Instant::ZERO, good, &skill, RunOutcome::Done(INITIAL_BACKOFF), 1);
        let seconds = [0; 10].map(|_| {
            backoffs.record(Instant::ZERO, bad, &skill, RunOutcome::Failed, 1);
            backoffs.until(bad, &skill).as_micros() / 1_000_000
        });
        assert_eq!(seconds, [0, 0, 1, 2, 4, 8, 16, 32, 64, 64]);
        assert_eq!(backoffs.until(bad, "other"), Instant::ZERO);

        let later = Instant::ZERO + HALF_LIFE;
        backoffs.record(later, bad, &skill, RunOutcome::Done(INITIAL_BACKOFF), 1);
        backoffs.record(later, bad, &skill, RunOutcome::Failed, 1);
        assert!(backoffs.until(bad, &skill) < later);
    }
}
