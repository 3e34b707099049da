//! The list of tasks.

use std::cmp::Reverse;

use gossip_api::current::{ListTasks, StateCounts, Tasks};

use super::error::ApiError;
use super::state::State;
use super::tasks::skill;
use crate::agent::tasks::row;

/// Default for the maximum number of tasks in a list.
const LIMIT: u64 = 1000;

/// Lists tasks: unfinished ones first, then the latest ends.
pub(super) fn list(state: &State, request: &ListTasks) -> Result<Tasks, ApiError> {
    let can = request.can.as_deref().map(skill).transpose()?;
    let limit = usize::try_from(request.limit.unwrap_or(LIMIT)).unwrap_or(usize::MAX);
    Ok(state.tasks.inspect(|view| {
        let of_skill =
            view.tasks().iter().filter(|(_, record)| can.as_ref().is_none_or(|can| *can == record.task.skill));
        let mut selected: Vec<_> = of_skill
            .map(|(id, record)| {
                let ended = record.has_ended().then_some(Reverse(record.since));
                (ended, record.submitted, id, record.worker().is_some())
            })
            .collect();

        let mut counts = StateCounts::default();
        selected.retain(|(ended, _, id, is_running)| {
            let is_own = id.origin.id == state.me
                || view.keepers(id.origin.id).first().is_some_and(|owner| owner.id == state.me);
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

        selected.sort_unstable();
        let rows: Vec<_> = selected.iter().take(limit).filter_map(|(_, _, id, _)| row(view, *id)).collect();
        filled!(Tasks { more: selected.len() - rows.len(), tasks: rows, counts: Some(counts) })
    }))
}
