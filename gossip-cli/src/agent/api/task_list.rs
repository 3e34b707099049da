//! The list of tasks.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use gossip_api::current::{ListTasks, SkillCounts, StateCounts, Tasks, millis};
use gossip_mesh::tasks::SkillSummary;

use super::error::ApiError;
use super::state::State;
use super::tasks::skill;
use crate::agent::tasks::row_with;

/// Default for the maximum number of tasks in a list.
const LIMIT: u64 = 1000;

/// Lists tasks: unfinished ones first, then the latest ends.
pub(super) async fn list(state: &State, request: &ListTasks) -> Result<Tasks, ApiError> {
    let can = request.can.as_deref().map(skill).transpose()?;
    let limit = usize::try_from(request.limit.unwrap_or(LIMIT)).unwrap_or(usize::MAX);
    // Only a worker knows whether it is busy or rests.
    let needs_workloads = limit > 0 && state.tasks.inspect(|view| view.tasks().waiting() > 0);
    let workloads = if needs_workloads { state.workloads.get(&state.mesh).await } else { Arc::default() };

    Ok(state.tasks.inspect(|view| {
        let of_skill = view
            .tasks()
            .iter()
            .chain(view.tasks().receipts())
            .filter(|(_, record)| can.as_ref().is_none_or(|can| *can == record.task.skill));
        let mut selected: Vec<_> = of_skill
            .map(|(id, record)| {
                let ended = record.has_ended().then_some(Reverse(record.since));
                (ended, record.submitted, id, record.worker().is_some())
            })
            .collect();

        let mut own_origins = BTreeSet::new();
        own_origins.extend(selected.iter().map(|(_, _, id, _)| id.origin.id));
        own_origins.retain(|origin| {
            *origin == state.me || view.keepers(*origin).first().is_some_and(|owner| owner.id == state.me)
        });

        let mut counts = StateCounts::default();
        selected.retain(|(ended, _, id, is_running)| {
            let is_own = own_origins.contains(&id.origin.id);
            let is_listed = is_own || request.all;
            let count = match (ended, is_own, is_running) {
                (Some(_), ..) => &mut counts.ended,
                (None, false, _) => &mut counts.copies,
                (None, true, true) => &mut counts.running,
                (None, true, false) => &mut counts.waiting,
            };
            *count += usize::from(is_listed);
            is_listed
        });

        let total = selected.len();
        if limit < total {
            selected.select_nth_unstable(limit);
            selected.truncate(limit);
        }
        selected.sort_unstable();
        let rows: Vec<_> = selected.iter().filter_map(|(_, _, id, _)| row_with(view, *id, &workloads)).collect();
        let skills = view.by_skill(can.as_ref()).into_iter().map(skill_row).collect();
        filled!(Tasks { more: total - rows.len(), tasks: rows, counts: Some(counts), skills: Some(skills) })
    }))
}

fn skill_row(summary: SkillSummary) -> SkillCounts {
    let SkillSummary { skill, due, delayed, running, failed, done, oldest_wait, .. } = summary;
    filled!(SkillCounts { skill, due, delayed, running, failed, done, oldest_wait_ms: oldest_wait.map(millis) })
}
