//! Shows a model that has lost its context the tasks that it holds and awaits, with their inputs.

use gossip_api::current::{ListTasks, ShowInput};
use serde_json::{Value, json};

use super::answer::{ITEMS, List, Outcome};
use super::mesh::Mesh;
use super::parts::{self, PREVIEW, Text, preview};
use crate::exit::{Failure, Kind};

/// Maximum number of held tasks that a note names.
const MAX_NAMED: usize = 5;

impl Mesh {
    /// Lists the tasks that the model holds, and those that its member has submitted.
    pub(super) async fn list(&self, offset: usize) -> Outcome {
        let request = ListTasks { limit: Some(offset.saturating_add(ITEMS) as u64), ..ListTasks::default() };
        let mut found = self.request(&request).await?;
        let rows = found.json["tasks"].as_array_mut().and_then(|rows| rows.get_mut(offset..)).unwrap_or_default();
        self.explain(rows).await;

        let mut list = List::new(ITEMS);
        for (row, task) in rows.iter_mut().zip(found.typed.tasks.iter().skip(offset)) {
            row["awaited"] = self.submitted.is_open(&task.task).await.into();
            if let Some(input) = self.input(&task.task, Some(PREVIEW as u64)).await? {
                add_preview(row, &input);
            }
            if !list.add(row) {
                break;
            }
        }
        let more = found.more + found.tasks.len().saturating_sub(offset) - list.items.len();
        list.more = more > 0;

        let mut held: Vec<Value> = self.taken.lock().await.values().map(|taken| held_row(&taken.run)).collect();
        held.sort_by_key(|row| row["task"].to_string());
        let mut note = list.note("tasks", offset) + &self.reminder().await;
        let mut json = json!({ "held": held, "tasks": list.items, "more": more });

        let missing = self.submitted.missing_from(&found.tasks).await;
        if more == 0 && !missing.is_empty() {
            note += " The `missing` tasks are currently unknown to this member. `wait` reports whether they finish or \
                     are lost.";
            json["missing"] = missing.into();
        }

        let mut unread = self.submitted.results.rows();
        for task in &found.tasks {
            unread.remove(&task.task);
        }
        if more == 0 && !unread.is_empty() {
            note += &format!(
                " Other finished tasks with `unread` results: {}. Show each task to get its result.",
                unread.len()
            );
            json["unread"] = unread.into_values().take(ITEMS).collect();
        }
        Ok((note, json))
    }

    /// Adds the input of a task to its description, from an offset on. Returns the sentence about a further part.
    pub(super) async fn add_input(&self, task: &str, json: &mut Value, offset: usize) -> Result<String, Failure> {
        let input = self.input(task, None).await?.and_then(|mut input| Text::take(&mut input, "data"));
        Ok(parts::note(input.map(|input| input.put(json, offset)).transpose()?.flatten()))
    }

    /// Sentences about the model's unfinished tasks, if it has any.
    pub(super) async fn reminder(&self) -> String {
        let mut note = String::new();
        let mut held: Vec<String> = self.taken.lock().await.keys().cloned().collect();
        held.sort();
        if !held.is_empty() {
            let named = held[..held.len().min(MAX_NAMED)].join(", ");
            note += &format!(" Tasks that you hold: {} ({named}). Complete each with `finish_task`.", held.len());
        }
        let awaited = self.submitted.count().await;
        if awaited > 0 {
            note += &format!(" Results that you are waiting for: {awaited}.");
        }
        if !note.is_empty() && self.tools.has_route("show_tasks") {
            note += " Call `show_tasks` with a task id to see its full input.";
        }
        note
    }

    /// An item with the input of a task. `None` if the task is done, or if its input is unavailable.
    async fn input(&self, task: &str, max_bytes: Option<u64>) -> Result<Option<Value>, Failure> {
        if let Some(taken) = self.taken.lock().await.get(task) {
            return Ok(Some(taken.run.clone()));
        }
        match self.request(&filled!(ShowInput { task: task.into(), max_bytes })).await {
            Ok(input) => Ok(Some(input.json)),
            Err(failure) if matches!(failure.kind, Kind::NotFound | Kind::ResultGone | Kind::Incomplete) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}

fn held_row(run: &Value) -> Value {
    let mut row = json!({ "task": run["task"], "can": run["can"], "try": run["try"], "submitter": run["submitter"] });
    add_preview(&mut row, run);
    row
}

/// Adds the start of an input to a row.
fn add_preview(row: &mut Value, input: &Value) {
    let text = input["data"].as_str().or_else(|| input["data_hex"].as_str()).unwrap_or_default();
    let start = preview(text);
    row["input"] = start.into();
    if start.len() < text.len() || input["length"].as_u64() > Some(text.len() as u64) {
        row["input_cut"] = true.into();
    }
}
