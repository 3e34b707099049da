//! Handlers through which a local worker accepts a task and reports its progress and result.

use gossip_api::current::{Accepted, AddPart, EndTask, EndTasks, Ended, Ends, Progress, ReportProgress, Streamed};
use gossip_mesh::internal::tasks::{Run, RunError};
use gossip_mesh::tasks::Retry;
use hyper::StatusCode;

use super::error::ApiError;
use super::http::request::bytes;
use super::pools;
use super::state::State;
use super::task_batches::checked_count;
use super::tasks::{find, pause, unknown};

/// Notes that the work on a reserved task may have begun.
pub(super) fn accept(state: &State, task: String) -> Result<Accepted, ApiError> {
    let run = Run { id: find(&state.tasks, &task)?, attempt: None };
    state.tasks.accept(run).map_err(|error| refused(&task, error))?;
    Ok(Accepted { task })
}

/// Notes the progress of a task.
pub(super) fn progress(state: &State, ReportProgress { task, text }: ReportProgress) -> Result<Progress, ApiError> {
    let run = Run { id: find(&state.tasks, &task)?, attempt: None };
    state.tasks.progress(run, &text).map_err(|error| refused(&task, error))?;
    Ok(Progress { task, progress: text })
}

/// Adds a part to the result of a task.
pub(super) async fn part(state: &State, request: AddPart) -> Result<Streamed, ApiError> {
    let AddPart { task, attempt, data, data_hex, offset, .. } = request;
    let run = Run { id: find(&state.tasks, &task)?, attempt };
    let part = bytes("data", data, data_hex)?;
    state.tasks.room_for_result(part.len()).await;
    let length = state.tasks.add_part_at(run, offset, &part).map_err(|error| refused(&task, error))?;
    Ok(Streamed { task, length })
}

/// Ends a task.
pub(super) async fn end(state: &State, request: EndTask) -> Result<Ended, ApiError> {
    let end = End::read(request)?;
    let outcome = apply(state, std::slice::from_ref(&end)).await.pop();
    let done = outcome.unwrap_or_else(|| Err(unknown(&end.task)))?;
    Ok(Ended { task: end.task, done, error: None })
}

/// Ends many tasks. One that is refused does not keep the others from ending.
pub(super) async fn end_many(state: &State, request: EndTasks) -> Result<Ends, ApiError> {
    checked_count(request.tasks.len())?;
    let ends = request.tasks.into_iter().map(End::read).collect::<Result<Vec<_>, _>>()?;
    let check_pool = || request.pool.as_deref().map(|pool| pools::find(state, pool)).transpose();
    check_pool()?;
    let outcomes = apply(state, &ends).await;
    if outcomes.iter().any(Result::is_err) {
        // The runs may have gone with their pool meanwhile. Their results are still needed then.
        check_pool()?;
    }

    let ended = ends.into_iter().zip(outcomes).map(|(End { task, .. }, outcome)| match outcome {
        Ok(done) => Ended { task, done, error: None },
        Err(error) => Ended { task, done: false, error: Some(error.into_failure().message) },
    });
    Ok(Ends { tasks: ended.collect() })
}

/// The end of a run.
struct End {
    task: String,
    result: Result<Vec<u8>, String>,
    retry: Option<Retry>,
}

impl End {
    fn read(
        EndTask { task, result, result_hex, error, retry_after_ms, is_final, .. }: EndTask,
    ) -> Result<Self, ApiError> {
        let retry = match (retry_after_ms, is_final) {
            (None, false) => None,
            _ if error.is_none() => return Err(ApiError::input("`retry_after_ms` and `final` need `error`")),
            (Some(_), true) => return Err(ApiError::input("`retry_after_ms` and `final` cannot be used together")),
            (Some(millis), false) => Some(Retry::After(pause("retry_after_ms", millis)?)),
            (None, true) => Some(Retry::Never),
        };
        Ok(Self { task, result: error.map_or(Ok(bytes("result", result, result_hex)?), Err), retry })
    }
}

/// Returns for each end whether its task is done.
async fn apply(state: &State, ends: &[End]) -> Vec<Result<bool, ApiError>> {
    let ids: Vec<_> =
        state.tasks.inspect(|view| ends.iter().map(|end| view.tasks().find(view.node, &end.task)).collect());
    let known = ends.iter().zip(&ids).filter_map(|(end, id)| {
        let run = Run { id: (*id)?, attempt: None };
        if let Some(retry) = end.retry {
            // If the run is already over, `end_all` reports that below.
            _ = state.tasks.set_retry(run, retry);
        }
        Some((run, end.result.as_deref().map_err(String::as_str)))
    });
    let known: Vec<_> = known.collect();
    let mut outcomes = state.tasks.end_all(&known).await.into_iter();
    let outcome = |(end, id): (&End, Option<_>)| {
        let outcome = id.and_then(|_| outcomes.next()).ok_or_else(|| unknown(&end.task))?;
        outcome.map_err(|error| refused(&end.task, error))
    };
    ends.iter().zip(ids).map(outcome).collect()
}

fn refused(task: &str, error: RunError) -> ApiError {
    match error {
        RunError::TooLong(max) => {
            ApiError::input(format!("the result is longer than {max} bytes, so the run has failed"))
                .with_status(StatusCode::PAYLOAD_TOO_LARGE)
        }
        _ => ApiError::not_found(format!("the task {task} does not run here")).hint("it may have been stopped"),
    }
}
