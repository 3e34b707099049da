//! The list of tasks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use gossip_api::current::{ListTasks, SkillCounts, StateCounts, Tasks, millis};
use gossip_core::NodeId;
use gossip_mesh::tasks::SkillSummary;
use gossip_tasks::{Record, Skill, TaskId};

use super::error::ApiError;
use super::lists::{List, Rendered, with_rows};
use super::state::State;
use super::tasks::skill;
use crate::agent::tasks::row;

/// Default for the maximum number of tasks in a list.
const LIMIT: u64 = 1000;

/// Lists tasks: unfinished ones first, then the latest ends.
pub(super) async fn list(state: &State, request: &ListTasks) -> Result<Rendered<Tasks>, ApiError> {
    let can = request.can.as_deref().map(skill).transpose()?;
    let limit = usize::try_from(request.limit.unwrap_or(LIMIT)).unwrap_or(usize::MAX);

    let render = || Ok(render(state, can.as_ref(), request.all, limit));
    state.lists.respond(List::Tasks, format!("{request:?}"), render).await
}

fn render(state: &State, skill: Option<&Skill>, includes_copies: bool, limit: usize) -> String {
    // One lock covers the whole list, so that its order and its counts agree with its rows.
    let (counts, skills, rows) = state.tasks.inspect(|view| {
        let mut own_origins = BTreeSet::new();
        own_origins.extend(view.tasks().counts_by_skill().map(|(origin, ..)| origin));
        own_origins.extend(view.tasks().receipts().map(|(id, _)| id.origin.id));
        own_origins.retain(|origin| {
            *origin == state.me || view.keepers(*origin).first().is_some_and(|owner| owner.id == state.me)
        });
        let selection = Selection { own_origins, includes_copies, skill };

        let counts = selection.count(view.tasks());
        let listed = selection.first(view.tasks(), limit);
        let rows: Vec<_> = listed.into_iter().filter_map(|id| row(view, id)).collect();
        (counts, view.by_skill(skill), rows)
    });

    let more = counts.waiting + counts.running + counts.copies + counts.ended - rows.len();
    let skills = skills.into_iter().map(skill_row).collect();
    with_rows(&filled!(Tasks { more, counts: Some(counts), skills: Some(skills) }), "tasks", rows.into_iter())
}

/// The tasks that a request selects.
struct Selection<'a> {
    /// The members whose tasks this one has submitted or taken over.
    own_origins: BTreeSet<NodeId>,
    includes_copies: bool,
    skill: Option<&'a Skill>,
}

impl Selection<'_> {
    fn includes(&self, origin: NodeId, skill: &Skill) -> bool {
        (self.includes_copies || self.own_origins.contains(&origin)) && self.skill.is_none_or(|only| only == skill)
    }

    /// Returns the ended tasks whose results were evicted.
    fn receipts<'t>(&self, tasks: &'t gossip_tasks::Tasks) -> impl Iterator<Item = (TaskId, &'t Record)> {
        tasks.receipts().filter(|(id, record)| self.includes(id.origin.id, &record.task.skill))
    }

    fn count(&self, tasks: &gossip_tasks::Tasks) -> StateCounts {
        let mut total = StateCounts::default();
        total.ended += self.receipts(tasks).count();
        for (origin, _, counts) in tasks.counts_by_skill().filter(|(origin, skill, _)| self.includes(*origin, skill)) {
            total.ended += counts.done + counts.failed + counts.cancelled;
            if self.own_origins.contains(&origin) {
                total.waiting += counts.waiting;
                total.running += counts.running;
            } else {
                total.copies += counts.waiting + counts.running;
            }
        }
        total
    }

    /// Returns the first `limit` tasks of the list.
    fn first(&self, tasks: &gossip_tasks::Tasks, limit: usize) -> Vec<TaskId> {
        let mut candidates = tasks.list(limit, |origin, skill| self.includes(origin, skill));
        candidates.extend(self.receipts(tasks));
        candidates.sort_unstable_by_key(|(id, record)| {
            (record.has_ended().then_some(Reverse(record.since)), record.submitted, *id)
        });
        candidates.into_iter().take(limit).map(|(id, _)| id).collect()
    }
}

fn skill_row(summary: SkillSummary) -> SkillCounts {
    let SkillSummary { skill, due, delayed, running, failed, done, oldest_wait, .. } = summary;
    filled!(SkillCounts { skill, due, delayed, running, failed, done, oldest_wait_ms: oldest_wait.map(millis) })
}
