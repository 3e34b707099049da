//! The end of a task, and its output.

use serde_json::Value;

use crate::client::show::text;
use crate::digits;
use crate::exit::Failure;
use crate::output::{self, printable};

pub(super) fn has_ended(task: &Value) -> bool {
    !matches!(task["state"].as_str(), None | Some("waiting" | "running"))
}

/// Warns on standard error if a new task has fewer copies than promised.
pub(super) fn warn_of_copies(task: &Value, prefix: &str) {
    if let Some(warning) = task["warning"].as_str() {
        let hint = "copies follow when members are back; `gossip members` shows who is missing";
        output::warn(&format!("{prefix}{}\nhint: {hint}", printable(warning)));
    }
}

/// Prints the output of a task. Fails with the reason if it was not done.
pub(super) fn show_result(task: &Value, json: bool) -> Result<(), Failure> {
    let failure = failure(task);
    if json {
        output::json(task)?;
        return failure.map_or(Ok(()), |failure| Err(Failure { hint: None, ..failure }));
    }
    failure.map_or_else(|| output::bytes(&result(task)), Err)
}

/// The error for a task that was not done.
pub(super) fn failure(task: &Value) -> Option<Failure> {
    if task["state"] == "done" {
        return None;
    }
    let reason = String::from_utf8_lossy(&result(task)).trim().to_owned();
    let reason = if reason.is_empty() { String::new() } else { format!(": {}", printable(&reason)) };
    let id = text(&task["task"]);
    let message = format!("{id}: {}{reason}", text(&task["state"]));
    Some(Failure::failed(message).hint(format!("`gossip task retry {id}` submits it again")))
}

/// The output of a task.
pub(super) fn result(task: &Value) -> Vec<u8> {
    let digits = task["result_hex"].as_str().and_then(digits::read);
    digits.unwrap_or_else(|| task["result"].as_str().unwrap_or_default().as_bytes().to_vec())
}

pub(super) fn seconds(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..120_000 => format!("{} s", ms / 1000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
