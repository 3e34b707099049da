//! Tracks the tasks that the model has submitted, and reports their outcomes as events for the `wait` tool.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gossip_api::current::{GetReadiness, ShowTask, Task, WatchTask};
use serde_json::{Value, json};
use tokio::sync::{Mutex, Notify, RwLock, RwLockReadGuard};
use tokio::time::{Instant, sleep};

use super::super::http::Client;
use super::super::reply::Reply;
use super::answer::ITEMS;
use super::backlog::Backlog;
use super::link::{DISCOVERY_TIME, Link};
use super::results::Results;
use super::store::Store;
use crate::exit::{Failure, Kind};
use crate::task;

mod follower;

/// Pause between two rounds of looks at the lost tasks.
const LOST_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which a lost task is still looked for.
const LOST_SECONDS: u64 = 24 * 60 * 60;
/// Pause after each look at a lost task.
const LOST_PAUSE: Duration = Duration::from_millis(200);

pub(super) struct Submitted {
    link: Link,
    pub(super) results: Results,
    store: Store,
    /// The agent limits the number of open tasks.
    open: Mutex<HashMap<String, Awaited>>,
    /// Wakes the follower when a task is added.
    added: Notify,
    /// Read while a submission is in flight. Its task may be offered before its id is known here.
    submitting: RwLock<()>,
}

struct Awaited {
    /// Its number in the store.
    number: u64,
    /// The start of the input. The agent drops the input of a task that is done.
    input: String,
    /// From this time on, the task is lost if the agent does not know it.
    known_by: Instant,
    /// The time at which it was reported as lost, in Unix seconds.
    lost_at: Option<u64>,
}

impl Awaited {
    fn is_lost(&self) -> bool {
        self.lost_at.is_some()
    }
}

impl Submitted {
    pub(super) fn new(link: Link, notices: Backlog, store: &Store) -> Self {
        let results = Results::new(notices, store.part("long"));
        let store = store.part("awaited");
        Self { link, results, store, open: Mutex::default(), added: Notify::new(), submitting: RwLock::default() }
    }

    /// Follows the tasks of the member's earlier sessions, and those that are added later.
    pub(super) async fn start(self: &Arc<Self>) {
        let known_by = Instant::now() + DISCOVERY_TIME;
        let mut open = self.open.lock().await;
        for (number, item) in self.store.load() {
            if let (Some(id), Some(input)) = (item["task"].as_str(), item["input"].as_str()) {
                let lost_at = item["lost_at"].as_u64();
                open.insert(id.into(), Awaited { number, input: input.into(), known_by, lost_at });
            }
        }

        task::spawn(Arc::clone(self).look_for_lost());
        task::spawn(follower::run(Arc::clone(self)));
    }

    /// Notes that a submission is in flight, until the guard is dropped.
    pub(super) async fn begin(&self) -> RwLockReadGuard<'_, ()> {
        self.submitting.read().await
    }

    /// Follows a task until it has ended.
    pub(super) async fn add(&self, id: &str, input: &str) {
        let mut open = self.open.lock().await;
        if open.contains_key(id) {
            return;
        }
        let number = open.values().map(|awaited| awaited.number + 1).max().unwrap_or(0);
        self.store.put(number, &json!({ "task": id, "input": input }));
        open.insert(id.into(), Awaited { number, input: input.into(), known_by: Instant::now(), lost_at: None });
        self.added.notify_one();
    }

    pub(super) async fn contains(&self, task: &str) -> bool {
        drop(self.submitting.write().await);
        self.is_open(task).await
    }

    /// As [`Self::contains`], without a wait for submissions in flight.
    pub(super) async fn is_open(&self, task: &str) -> bool {
        self.open.lock().await.contains_key(task)
    }

    pub(super) async fn count(&self) -> usize {
        self.open.lock().await.values().filter(|awaited| !awaited.is_lost()).count()
    }

    /// The awaited tasks that a list lacks, each with the start of its input.
    pub(super) async fn missing_from(&self, listed: &[Task]) -> Vec<Value> {
        let listed: HashSet<&String> = listed.iter().map(|task| &task.task).collect();
        let open = self.open.lock().await;
        let missing = open.iter().filter(|(task, awaited)| !awaited.is_lost() && !listed.contains(task)).take(ITEMS);
        missing.map(|(task, awaited)| json!({ "task": task, "input": awaited.input })).collect()
    }

    /// Forgets a task whose end the model has seen.
    pub(super) async fn forget(&self, task: &str) {
        if let Some(awaited) = self.open.lock().await.remove(task) {
            self.store.remove(awaited.number);
        }
        self.results.withdraw(task);
    }

    async fn look(&self, task: &str) {
        let Ok(client) = self.link.client() else { return };
        match client.call(&ShowTask { task: task.into() }).await {
            Ok(state) => self.update(task, Ok(state)).await,
            Err(failure) => self.handle_refusal(&client, task, failure).await,
        }
    }

    async fn handle_refusal(&self, client: &Client, task: &str, refusal: Failure) {
        // A member that has not joined cannot tell whether a task is lost.
        if !client.call(&GetReadiness).await.is_err_and(|failure| failure.kind == Kind::NotReady) {
            self.update(task, Err(refusal)).await;
        }
    }

    /// Makes the event for `wait`, if the agent's answer says that the task is over.
    async fn update(&self, task: &str, state: Result<Reply<Task>, Failure>) {
        self.results.room().await;
        let mut open = self.open.lock().await;
        let Some(awaited) = open.get_mut(task) else { return };
        let is_unknown = |failure: &Failure| {
            failure.kind == Kind::ResultGone || failure.kind == Kind::NotFound && Instant::now() >= awaited.known_by
        };
        match (state, awaited.lost_at) {
            (Ok(mut end), lost_at) if end.state.has_ended() => {
                end.json["input"] = awaited.input.as_str().into();
                end.json["late"] = lost_at.map(|_| true).into();
                self.results.announce(task, &end.json);
            }
            (Err(failure), None) if is_unknown(&failure) => return self.report_lost(task, awaited, &failure.message),
            (Err(failure), Some(at)) if is_unknown(&failure) && unix_seconds().saturating_sub(at) > LOST_SECONDS => {}
            _ => return,
        }

        self.store.remove(awaited.number);
        open.remove(task);
    }

    fn report_lost(&self, task: &str, awaited: &mut Awaited, why: &str) {
        self.results.announce(task, &json!({ "task": task, "input": awaited.input, "state": "lost", "why": why }));
        awaited.lost_at = Some(unix_seconds());
        self.store.put(awaited.number, &json!({ "task": task, "input": awaited.input, "lost_at": awaited.lost_at }));
    }

    /// Looks at the lost tasks in turn, since a member that has one may return. Never ends.
    async fn look_for_lost(self: Arc<Self>) {
        loop {
            sleep(LOST_INTERVAL).await;
            for task in self.ids(Awaited::is_lost).await {
                self.look(&task).await;
                sleep(LOST_PAUSE).await;
            }
        }
    }

    async fn ids(&self, is_wanted: impl Fn(&Awaited) -> bool) -> HashSet<String> {
        let open = self.open.lock().await;
        open.iter().filter(|(_, awaited)| is_wanted(awaited)).map(|(task, _)| task.clone()).collect()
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

fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
