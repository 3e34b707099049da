//! Prints a finished task's output, or reports its failure.

use gossip_api::current::{Task, TaskState};

use crate::client::reply::Reply;
use crate::exit::Failure;
use crate::output::{self, printable};

/// Warns on standard error if a new task has fewer copies than promised.
pub(super) fn warn_of_copies(task: &Task, prefix: &str) {
    if let Some(warning) = &task.warning {
        let hint = "the task is replicated once more members are reachable; `gossip members` shows which are down";
        output::warn(&format!("{prefix}{}\nhint: {hint}", printable(warning)));
    }
}

/// Prints the output of a task. Fails with the reason if it was not done.
pub(super) fn show_result(task: &Reply<Task>, json: bool) -> Result<(), Failure> {
    let failure = failure(task);
    if json {
        output::json(&task.json)?;
        return failure.map_or(Ok(()), |failure| Err(Failure { hint: None, ..failure }));
    }
    failure.map_or_else(|| output::bytes(&task.output()), Err)
}

/// The error for a task that was not done.
pub(super) fn failure(task: &Task) -> Option<Failure> {
    if task.state == TaskState::Done {
        return None;
    }
    let reason = String::from_utf8_lossy(&task.output()).trim().to_owned();
    let reason = if reason.is_empty() { String::new() } else { format!(": {}", printable(&reason)) };
    let id = &task.task;
    let message = format!("{id}: {}{reason}", task.state);
    let hint = if task.state == TaskState::Failed && task.attempt == 0 {
        "run `gossip task result` with the other task's id to see the job's outcome".to_owned()
    } else if let Some(retry) = &task.retried_as {
        format!("it was retried as {retry}")
    } else {
        format!("run `gossip task retry {id}` to resubmit it")
    };
    Some(Failure::failed(message).hint(hint))
}

pub(super) fn seconds(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
