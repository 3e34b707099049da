//! The list of tasks.

use std::collections::BTreeSet;

use gossip_api::current::{ListTasks, SkillCounts, StateCounts, TaskState, Tasks, millis};
use gossip_core::NodeId;
use gossip_mesh::tasks::SkillSummary;
use gossip_tasks::{Skill, Stage, TaskClass};

use super::error::ApiError;
use super::lists::{List, Rendered, with_rows};
use super::state::State;
use super::tasks::skill;
use crate::agent::tasks::{row, state_at};

/// Default for the maximum number of tasks in a list.
const LIMIT: u64 = 1000;

/// Lists tasks: unfinished ones first, then the latest ends.
pub(super) async fn list(state: &State, request: &ListTasks) -> Result<Rendered<Tasks>, ApiError> {
    let can = request.can.as_deref().map(skill).transpose()?;
    let limit = usize::try_from(request.limit.unwrap_or(LIMIT)).unwrap_or(usize::MAX);

    let render = || Ok(render(state, request, can.as_ref(), limit));
    state.lists.respond(List::Tasks, format!("{request:?}"), render).await
}

fn render(state: &State, request: &ListTasks, skill: Option<&Skill>, limit: usize) -> String {
    // One lock covers the whole list, so that its order and its counts agree with its rows.
    let (counts, matching, skills, rows) = state.tasks.inspect(|view| {
        let mut own_origins: BTreeSet<_> = view.tasks().counts_by_class().map(|(class, _)| class.origin).collect();
        own_origins.retain(|origin| {
            *origin == state.me || view.keepers(*origin).first().is_some_and(|owner| owner.id == state.me)
        });
        let selection = Selection { own_origins, includes_copies: request.all, skill, states: &request.state };

        let tasks = view.tasks();
        let counts = selection.count(tasks);
        let listed_classes = tasks.counts_by_class().filter(|(class, _)| selection.lists(*class));
        let matching: usize = listed_classes.map(|(_, count)| count).sum();
        let listed: Vec<_> = tasks.list(|class| selection.lists(class)).take(limit).map(|(id, _)| id).collect();
        let rows: Vec<_> = listed.into_iter().filter_map(|id| row(view, id)).collect();
        (counts, matching, view.by_skill(skill), rows)
    });

    let more = matching - rows.len();
    let skills = skills.into_iter().map(skill_row).collect();
    with_rows(&filled!(Tasks { more, counts: Some(counts), skills: Some(skills) }), "tasks", rows.into_iter())
}

/// The tasks that a request selects.
struct Selection<'a> {
    /// The members whose tasks this one has submitted or taken over.
    own_origins: BTreeSet<NodeId>,
    includes_copies: bool,
    skill: Option<&'a Skill>,
    /// Restricts the rows, but not the counts. Empty for all states.
    states: &'a [TaskState],
}

impl Selection<'_> {
    fn counts(&self, class: TaskClass<'_>) -> bool {
        (self.includes_copies || self.own_origins.contains(&class.origin))
            && self.skill.is_none_or(|only| only == class.skill)
    }

    fn lists(&self, class: TaskClass<'_>) -> bool {
        self.counts(class) && (self.states.is_empty() || self.states.contains(&state_at(class.stage)))
    }

    fn count(&self, tasks: &gossip_tasks::Tasks) -> StateCounts {
        let mut total = StateCounts::default();
        for (class, count) in tasks.counts_by_class().filter(|(class, _)| self.counts(*class)) {
            match class.stage {
                Stage::Ended(_) => total.ended += count,
                _ if !self.own_origins.contains(&class.origin) => total.copies += count,
                Stage::Waiting => total.waiting += count,
                Stage::Running => total.running += count,
            }
        }
        total
    }
}

fn skill_row(summary: SkillSummary) -> SkillCounts {
    let SkillSummary { skill, due, delayed, running, failed, done, oldest_wait, .. } = summary;
    filled!(SkillCounts { skill, due, delayed, running, failed, done, oldest_wait_ms: oldest_wait.map(millis) })
}
