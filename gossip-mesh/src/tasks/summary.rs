//! A member's task counts by skill (task type).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Instant, NodeId};
use gossip_tasks::{Skill, StateCounts, Tasks};

/// Maximum number of skills with a row of their own. It bounds the labels of the metrics.
const MAX_SKILLS: usize = 128;
/// The name of the row for all further skills. No skill has brackets.
const OTHER: &str = "(other)";

/// Task counts for one skill. Finished tasks are counted for as long as the member retains them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SkillSummary {
    /// The skill. `(other)` groups all skills after the first 128, sorted by name.
    pub skill: String,
    /// Queued tasks that are ready to start.
    pub due: usize,
    /// Tasks waiting for a delay or retry backoff to elapse.
    pub delayed: usize,
    /// Tasks running on any worker.
    pub running: usize,
    /// Tasks that have failed or expired, or were lost.
    pub failed: usize,
    /// Tasks that are done.
    pub done: usize,
    /// The longest time for which a task has been due.
    pub oldest_wait: Option<Duration>,
}

/// Counts the tasks that the member `me` has submitted or taken over.
pub(super) fn summarise(tasks: &mut Tasks, me: NodeId, now: Instant, only: Option<&Skill>) -> Vec<SkillSummary> {
    let mut origins: BTreeSet<NodeId> = tasks.counts_by_skill().map(|(origin, ..)| origin).collect();
    origins.retain(|origin| *origin == me || tasks.keepers(*origin).first().is_some_and(|owner| owner.id == me));

    let mut by_skill: BTreeMap<Skill, SkillSummary> = BTreeMap::new();
    for (origin, skill, counts) in tasks.counts_by_skill() {
        if origins.contains(&origin) && only.is_none_or(|only| only == skill) {
            by_skill.entry(skill.clone()).or_default().add_counts(counts);
        }
    }
    for origin in origins {
        for (skill, count, longest_wait) in tasks.due_by_skill(now, origin) {
            if let Some(row) = by_skill.get_mut(skill) {
                row.mark_due(count, longest_wait);
            }
        }
    }

    let mut all = by_skill.into_iter().map(|(skill, row)| SkillSummary { skill: skill.to_string(), ..row });
    let mut rows: Vec<_> = all.by_ref().take(MAX_SKILLS).collect();
    let rest = all.reduce(|sum, row| sum.plus(&row));
    rows.extend(rest.map(|row| SkillSummary { skill: OTHER.into(), ..row }));
    rows
}

impl SkillSummary {
    /// Waiting tasks count as delayed until they are [marked as due](Self::mark_due).
    fn add_counts(&mut self, counts: StateCounts) {
        self.delayed += counts.waiting;
        self.running += counts.running;
        self.failed += counts.failed;
        self.done += counts.done;
    }

    fn mark_due(&mut self, count: usize, longest_wait: Duration) {
        self.delayed -= count;
        self.due += count;
        self.oldest_wait = self.oldest_wait.max(Some(longest_wait));
    }

    fn plus(mut self, other: &Self) -> Self {
        self.due += other.due;
        self.delayed += other.delayed;
        self.running += other.running;
        self.failed += other.failed;
        self.done += other.done;
        self.oldest_wait = self.oldest_wait.max(other.oldest_wait);
        self
    }
}
