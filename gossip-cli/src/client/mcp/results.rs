//! Retains task results until the model has read them completely, because the cluster may evict the tasks first.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::backlog::Backlog;
use super::parts::Text;
use super::store::Store;

pub(super) struct Results {
    /// The events for `wait`. Each has only the first part of its result.
    notices: Backlog,
    /// The whole results that have several parts.
    long: Backlog,
}

impl Results {
    pub(super) fn new(notices: Backlog, store: Store) -> Self {
        Self { notices, long: Backlog::open(store) }
    }

    /// Waits until a further event fits. Cancel safe.
    pub(super) async fn room(&self) {
        self.notices.room().await;
    }

    /// Makes the event for the end of a task. It replaces an unread one.
    pub(super) fn announce(&self, id: &str, task: &Value) {
        let mut event = event(task);
        if Text::take(&mut event, "result").and_then(|text| text.put_first(&mut event)).is_some() {
            self.keep_whole(id, task);
        }
        self.withdraw(id);
        self.notices.keep(event);
    }

    pub(super) fn withdraw(&self, id: &str) {
        self.notices.withdraw(|event| is_about(event, id));
    }

    pub(super) fn keep_whole(&self, id: &str, task: &Value) {
        if self.long.select(|event| is_about(event, id).then_some(())).is_empty() {
            self.long.displace_oldest(event(task));
        }
    }

    pub(super) fn drop_whole(&self, id: &str) {
        self.long.withdraw(|event| is_about(event, id));
    }

    /// The end of a task with its whole result.
    pub(super) fn find(&self, id: &str) -> Option<Value> {
        let whole = |event: &Value| (is_whole(event) && event["task"] == id).then(|| event.clone());
        let mut task = self.long.select(whole).pop().or_else(|| self.notices.select(whole).pop())?;
        task.as_object_mut()?.remove("event");
        Some(task)
    }

    /// A row for each task that [`Self::find`] knows, by id.
    pub(super) fn rows(&self) -> BTreeMap<String, Value> {
        let row = |event: &Value| {
            let id = event["task"].as_str().filter(|_| is_whole(event))?;
            Some((id.to_owned(), json!({ "task": id, "state": event["state"], "input": event["input"] })))
        };
        self.long.select(row).into_iter().chain(self.notices.select(row)).collect()
    }
}

fn is_about(event: &Value, id: &str) -> bool {
    event["event"] == "result" && event["task"] == id
}

fn is_whole(event: &Value) -> bool {
    event["event"] == "result" && event["state"] != "lost" && event["cut"] != true
}

fn event(task: &Value) -> Value {
    let mut event = json!({ "event": "result" });
    for field in ["task", "input", "can", "state", "worker", "why", "late", "result", "result_hex"] {
        if !task[field].is_null() {
            event[field] = task[field].clone();
        }
    }
    event
}
