//! Resubmits an unsuccessful task. Each task gets one retry, so the request is safe to repeat.

use std::collections::BTreeSet;

use gossip_api::current as api;
use gossip_mesh::internal::tasks::SubmissionExt as _;
use gossip_mesh::tasks::Submission;
use gossip_tasks::{Outcome, Record, TaskId};

use super::error::ApiError;
use super::state::State;
use super::task_responses::Shown;
use super::tasks::{current, enqueue, known, load, show_submitted};
use crate::agent::tasks::row;

/// Returns the task's latest retry. If that has failed too, or there is none, it submits a new one at this agent.
pub(super) async fn retry(state: &State, task: String) -> Result<Shown<api::Task>, ApiError> {
    let mut id = known(&state.tasks, &task).await?;
    match record(state, id).await?.outcome() {
        None => return Err(ApiError::failed(format!("{task} has not ended yet"))),
        Some(Outcome::Done) => {
            return Err(ApiError::failed(format!("{task} is done"))
                .hint("its input is no longer stored: submit the task again"));
        }
        Some(_) => {}
    }

    let mut seen = BTreeSet::new();
    while let Some(retry) = record(state, id).await?.retried_as().filter(|retry| seen.insert(*retry)) {
        let shown;
        (id, shown) = fetch_retry(state, id, retry).await?;
        if !shown.state.has_ended() || shown.state == api::TaskState::Done {
            return show_submitted(&state.tasks, id, true).await;
        }
    }
    submit_again(state, id).await
}

async fn record(state: &State, id: TaskId) -> Result<Record, ApiError> {
    Ok(load(&state.tasks, id).await?.clone())
}

/// Gets the state of a retry from its owner, and returns it with its whole id.
async fn fetch_retry(state: &State, task: TaskId, retry: TaskId) -> Result<(TaskId, api::Task), ApiError> {
    if let Some(id) = state.tasks.locate(&retry.to_string()).await {
        state.tasks.fetch(id).await;
        if let Some(shown) = state.tasks.inspect(|view| row(view, id)) {
            return Ok((id, shown));
        }
        if let Ok((shown, _)) = current(&state.tasks, id).await {
            return Ok((id, shown));
        }
    }
    Err(ApiError::failed(format!("{task} was retried as {retry}, which is no longer known"))
        .hint("it most likely succeeded and was removed after an hour; to repeat the work, submit it again"))
}

async fn submit_again(state: &State, id: TaskId) -> Result<Shown<api::Task>, ApiError> {
    let failed = record(state, id).await?;
    if failed.task.needs_permit && failed.starts == 0 && failed.outcome() == Some(Outcome::Failed) {
        return Err(ApiError::failed(format!("{id} is a duplicate of another task with the same idempotency key"))
            .hint(format!("`gossip task result {id}` shows the id of the original task")));
    }
    let extras = failed.extras.for_retry_of(id);
    let (retry, is_duplicate) = enqueue(state, Submission::from_parts(failed.task, extras).first_attempt()).await?;
    state.tasks.set_retried_as(id, retry);
    show_submitted(&state.tasks, retry, is_duplicate).await
}
