//! Follows all awaited tasks over one stream of results, so that an idle session costs nothing, however many tasks the
//! agent has.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{ResultEvent, ResultRefused, ShowTask, UpdateResults, WatchResults};
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use super::super::link::RECONNECT;
use super::Submitted;
use crate::client::http::{Client, unreadable};
use crate::client::reply::{Reply, Stream};
use crate::exit::{Code, Failure, Kind};

/// The pause before a retry grows by this much for each awaited task, because the retry may concern all of them.
const PAUSE_PER_TASK: Duration = Duration::from_micros(500);

/// Follows the tasks, also across restarts of the agent. Never ends.
pub(super) async fn run(submitted: Arc<Submitted>) {
    loop {
        while submitted.count().await == 0 {
            submitted.added.notified().await;
        }
        let Err(failure) = follow(&submitted).await else { continue };
        // An agent that refuses waits still shows single tasks. The model learns of a missing agent from its calls.
        if failure.code != Code::NoAgent {
            for task in submitted.ids(|awaited| !awaited.is_lost()).await {
                submitted.look(&task).await;
            }
        }
        pause(&submitted).await;
    }
}

async fn pause(submitted: &Submitted) {
    sleep(RECONNECT + PAUSE_PER_TASK * u32::try_from(submitted.count().await).unwrap_or(u32::MAX)).await;
}

/// Keeps a stream open until no task is awaited.
async fn follow(submitted: &Submitted) -> Result<(), Failure> {
    let client = submitted.link.client()?;
    let tasks = submitted.ids(|awaited| !awaited.is_lost()).await;
    if tasks.is_empty() {
        return Ok(());
    }
    let mut events = client.try_stream(&filled!(WatchResults { tasks: tasks.iter().cloned().collect() })).await??;
    let ResultEvent::Start(start) = events.expect().await?.typed else {
        return Err(unreadable("the stream of results has no name"));
    };

    let follower = Follower { submitted, client, in_stream: Mutex::new(tasks), needs_retry: Notify::new() };
    // The agent may accept an update only once its earlier lines have been read, so the two must not wait for each other.
    tokio::select! {
        outcome = follower.read(events) => outcome,
        outcome = follower.add_missing(&start.stream) => outcome,
    }
}

struct Follower<'a> {
    submitted: &'a Submitted,
    client: Client,
    /// The tasks that were added to the stream, and whose last line has not been handled.
    in_stream: Mutex<HashSet<String>>,
    /// Notified when a task leaves the stream, although it is still awaited.
    needs_retry: Notify,
}

impl Follower<'_> {
    async fn read(&self, mut events: Stream<ResultEvent>) -> Result<(), Failure> {
        loop {
            let Reply { typed, json } = events.expect().await?;
            let task = match typed {
                ResultEvent::Ended(ended) => {
                    if self.submitted.is_open(&ended.task).await {
                        // The line lacks the task's skill, but has the result even if that has been evicted since.
                        let shown = self.client.call(&ShowTask { task: ended.task.clone() }).await;
                        self.submitted.update(&ended.task, shown.or_else(|_| Reply::read(json))).await;
                    }
                    ended.task
                }
                ResultEvent::Refused(refused) => {
                    self.submitted.handle_refusal(&self.client, &refused.task, failure(&refused)).await;
                    refused.task
                }
                _ => continue,
            };

            let mut in_stream = self.in_stream.lock().await;
            in_stream.remove(&task);
            if self.submitted.is_open(&task).await {
                self.needs_retry.notify_one();
            }
            if in_stream.is_empty() && self.submitted.count().await == 0 {
                return Ok(());
            }
        }
    }

    /// Adds new tasks to the stream immediately, and refused ones after a pause. Ends only with an error.
    async fn add_missing(&self, stream: &str) -> Result<(), Failure> {
        loop {
            tokio::select! {
                () = self.submitted.added.notified() => {}
                () = self.needs_retry.notified() => pause(self.submitted).await,
            }
            let mut in_stream = self.in_stream.lock().await;
            let awaited = self.submitted.ids(|awaited| !awaited.is_lost()).await;
            let add: Vec<String> = awaited.into_iter().filter(|task| in_stream.insert(task.clone())).collect();
            drop(in_stream);
            if !add.is_empty() {
                self.client.call(&filled!(UpdateResults { stream: stream.into(), add })).await?;
            }
        }
    }
}

fn failure(refused: &ResultRefused) -> Failure {
    let code = Code::from_number(refused.exit.into());
    let kind = Kind::read(&refused.kind, None, None).unwrap_or(Kind::of_code(code));
    Failure::of_code(code, refused.error.clone(), refused.hint.clone()).of_kind(kind)
}
