//! The open tasks that the model has submitted. Each one is followed until its end becomes an event for `wait`.

use std::collections::HashMap;
use std::sync::Arc;

use gossip_api::current::{Task, WatchTask};
use serde_json::{Value, json};
use tokio::sync::{Mutex, RwLock, RwLockReadGuard, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::super::http::Client;
use super::super::reply::Reply;
use super::backlog::Backlog;
use super::link::{Link, RECONNECT};
use super::parts::Text;
use crate::exit::{Failure, Kind};
use crate::task;

/// Maximum number of tasks that are followed at a time, since each needs a connection. The oldest ones come first.
const MAX_FOLLOWED: usize = 128;

pub(super) struct Submitted {
    link: Link,
    notices: Backlog,
    /// The follower of each open task. The agent limits the number of open tasks.
    open: Mutex<HashMap<String, JoinHandle<()>>>,
    connections: Semaphore,
    /// Read while a submission is in flight. Its task may be offered before its id is known here.
    submitting: RwLock<()>,
}

impl Submitted {
    pub(super) fn new(link: Link, notices: Backlog) -> Self {
        let connections = Semaphore::new(MAX_FOLLOWED);
        Self { link, notices, open: Mutex::default(), connections, submitting: RwLock::default() }
    }

    /// Notes that a submission is in flight, until the guard is dropped.
    pub(super) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.submitting.read().await
    }

    /// Follows a task until it has ended.
    pub(super) async fn add(self: &Arc<Self>, id: String) {
        let mut open = self.open.lock().await;
        let submitted = Arc::clone(self);
        let task = id.clone();
        let follower = task::spawn(async move {
            let end = submitted.end_of(&task).await;
            let mut open = submitted.open.lock().await;
            if open.remove(&task).is_some() {
                submitted.notices.add(end);
            }
        });
        open.insert(id, follower);
    }

    pub(super) async fn contains(&self, task: &str) -> bool {
        drop(self.submitting.write().await);
        self.open.lock().await.contains_key(task)
    }

    /// Forgets a task whose end the model has seen.
    pub(super) async fn forget(&self, task: &str) {
        if let Some(follower) = self.open.lock().await.remove(task) {
            follower.abort();
        }
        self.notices.withdraw(|event| event["event"] == "result" && event["task"] == task);
    }

    /// Waits for the end of a task, also across restarts of the agent, and returns its event.
    async fn end_of(&self, task: &str) -> Value {
        let _connection = self.connections.acquire().await;
        let mut state = Reply::<Task>::default();
        loop {
            match async { follow(&self.link.client()?, task, &mut state).await }.await {
                Ok(true) => return result(state.json),
                Err(failure) if failure.kind == Kind::NotFound => {
                    return json!({ "event": "result", "task": task, "state": "lost", "why": failure.message });
                }
                Ok(false) | Err(_) => sleep(RECONNECT).await,
            }
        }
    }
}

/// Keeps `state` current until the task has ended, or the agent has. Returns whether the task has.
pub(super) async fn follow(client: &Client, task: &str, state: &mut Reply<Task>) -> Result<bool, Failure> {
    let mut states = client.stream(&WatchTask { task: task.into(), parts: false }).await?;
    while let Some(next) = states.next().await? {
        *state = next;
        if state.state.has_ended() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The event for a task that has ended, with the first part of its result.
fn result(mut task: Value) -> Value {
    let mut event = json!({ "event": "result" });
    for field in ["task", "can", "state", "worker", "why"] {
        if !task[field].is_null() {
            event[field] = task[field].take();
        }
    }
    if let Some(text) = Text::take(&mut task, "result") {
        text.put_first(&mut event);
    }
    event
}
