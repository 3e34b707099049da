//! Streams that bring the results of many tasks over one connection.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{ResultEnded, ResultEvent, ResultPart, ResultRefused, ResultStream};
use gossip_api::current::{UpdateResults, WatchResults};
use gossip_mesh::internal::tasks::{MeshTasksExt as _, Queue, View};
use gossip_mesh::{Bytes, Mesh};
use gossip_tasks::{Record, TaskId};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::error::ApiError;
use super::http::backlog::Backlog;
use super::http::stream::{self, Stream, Writer};
use super::names::name_of;
use super::parts::{Cursor, MAX_PART};
use super::result_streams::MAX_AWAITED;
use super::state::State;
use super::tasks::{REFRESH, load, not_found, unknown};
use crate::exit::Failure;
use crate::task;

/// No id of a task is longer than this number of bytes.
const MAX_ID_LEN: usize = 128;
/// Maximum number of lines that are queued for one reader.
const MAX_QUEUED: usize = 256;
/// Number of queued bytes of streamed output at which a stream needs the shared overflow budget. Results do not count:
/// they share their memory with the task queue, which could evict them if they had to wait.
const MAX_QUEUED_OUTPUT_BYTES: usize = 256 << 10;
/// Maximum length of the output in one line, which is that of a whole part in hexadecimal digits.
const MAX_LINE_OUTPUT_BYTES: u32 = 2 * MAX_PART as u32;
/// Minimum interval between one stream's repeated requests to other members.
const QUESTION_GAP: Duration = Duration::from_millis(2);

/// A line that is waiting to be written.
struct Line {
    event: ResultEvent,
    result: Option<Bytes>,
    /// The share of the overflow budget that the line's output occupies, or the stream's turn to read from disk.
    _permit: Option<OwnedSemaphorePermit>,
}

impl From<ResultEvent> for Line {
    fn from(event: ResultEvent) -> Self {
        Self { event, result: None, _permit: None }
    }
}

/// Opens a stream.
pub(super) fn watch(state: &State, request: WatchResults) -> Stream<ResultEvent> {
    let (name, updates) = state.results.open(&state.run());

    let (line_sender, lines) = mpsc::channel(MAX_QUEUED);
    let (to, answer) = stream::writer();
    let mut session = Session {
        to,
        room: Arc::clone(&state.results.room),
        source: Arc::new(Source {
            mesh: state.mesh.clone(),
            lines: line_sender,
            backlog: Backlog::new(MAX_QUEUED_OUTPUT_BYTES),
            overflow: Arc::clone(&state.results.overflow),
            question_turn: Semaphore::new(1),
            disk_turn: Arc::new(Semaphore::new(1)),
        }),
        followers: JoinSet::new(),
        by_task: HashMap::new(),
    };
    task::spawn(async move {
        session.to.write(&ResultEvent::Start(filled!(ResultStream { stream: name })), None).await;
        session.add(request.tasks).await;
        session.run(updates, lines).await;
    });
    answer
}

/// Adds tasks to a stream, and removes others.
pub(super) async fn update(state: &State, request: UpdateResults) -> Result<ResultStream, ApiError> {
    let stream = request.stream.clone();
    let ended = || {
        ApiError::not_found(format!("no stream `{stream:.80}` is open")).hint("open one with POST /v1/tasks/results")
    };
    let session = state.results.find(&stream).ok_or_else(ended)?;
    session.send(request).await.map_err(|_| ended())?;
    Ok(filled!(ResultStream { stream }))
}

/// One stream, with a follower for each of its tasks.
struct Session {
    to: Writer<ResultEvent>,
    room: Arc<Semaphore>,
    source: Arc<Source>,
    /// Each one returns the id of its task.
    followers: JoinSet<String>,
    by_task: HashMap<String, AbortHandle>,
}

impl Session {
    async fn run(&mut self, mut updates: mpsc::Receiver<UpdateResults>, mut lines: mpsc::Receiver<Line>) {
        let mesh = self.source.mesh.clone();
        let mut stopped = std::pin::pin!(mesh.stopped());
        while !lines.is_empty() || self.to.flush().await {
            tokio::select! {
                Some(line) = lines.recv() => {
                    self.to.write(&line.event, line.result.as_deref().map(|result| ("result", result))).await;
                    // The line occupies memory until it has been written, so it counts until then.
                    self.source.backlog.remove(output_len(&line.event));
                }
                Some(update) = updates.recv() => {
                    update.remove.iter().for_each(|task| self.remove(task));
                    self.add(update.add).await;
                }
                Some(ended) = self.followers.join_next() => {
                    // The task may have got a new follower meanwhile.
                    if let Ok(task) = ended && self.by_task.get(&task).is_some_and(AbortHandle::is_finished) {
                        self.by_task.remove(&task);
                    }
                }
                () = self.to.closed() => return,
                _ = &mut stopped, if lines.is_empty() => return,
            }
        }
    }

    async fn add(&mut self, tasks: Vec<String>) {
        for task in tasks {
            self.remove(&task);
            if let Err(error) = self.start_follower(task.clone()) {
                self.to.write(&refusal(task, error), None).await;
            }
        }
    }

    fn remove(&mut self, task: &str) {
        if let Some(follower) = self.by_task.remove(task) {
            follower.abort();
        }
    }

    fn start_follower(&mut self, task: String) -> Result<(), ApiError> {
        let partial = TaskId::partial(&task).filter(|_| task.len() <= MAX_ID_LEN).ok_or_else(|| unknown(&task))?;
        let permit = Arc::clone(&self.room).try_acquire_owned().map_err(|_| {
            Failure::busy(format!("this agent's clients are already waiting for the maximum of {MAX_AWAITED} tasks"))
                .hint("poll GET /v1/tasks/show")
        })?;

        let source = Arc::clone(&self.source);
        let key = task.clone();
        let follower = self.followers.spawn(async move {
            if let Err(error) = source.follow(&task, partial).await {
                // The reader may have gone away.
                _ = source.lines.send(refusal(task.clone(), error).into()).await;
            }
            drop(permit);
            task
        });
        self.by_task.insert(key, follower);
        Ok(())
    }
}

/// The state that the followers of one stream share.
struct Source {
    mesh: Mesh,
    lines: mpsc::Sender<Line>,
    backlog: Backlog,
    overflow: Arc<Semaphore>,
    question_turn: Semaphore,
    /// A stream holds one result from disk at a time, so that a slow reader cannot use up the memory for them.
    disk_turn: Arc<Semaphore>,
}

impl Source {
    /// Waits until the stream may queue another part. Returns a permit if the part needs the overflow budget.
    async fn reserve_output(&self) -> Option<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            () = self.backlog.room() => None,
            permit = Arc::clone(&self.overflow).acquire_many_owned(MAX_LINE_OUTPUT_BYTES) => permit.ok(),
        }
    }

    async fn end_line_from_disk(&self, queue: &Queue, id: TaskId, task: &str) -> Result<Option<Line>, ApiError> {
        let turn = Arc::clone(&self.disk_turn).acquire_owned().await.ok();
        let record = load(queue, id).await?;
        let line = queue.inspect(|view| end_line(view, &record, task));
        Ok(line.map(|line| Line { event: line.event, result: record.into_result(), _permit: turn }))
    }

    /// Queues the lines of one task, up to its end.
    async fn follow(&self, task: &str, partial: TaskId) -> Result<(), ApiError> {
        let queue = self.mesh.task_queue();
        let id = locate(&queue, task, partial).await?;
        let mut changes = queue.watch(id);
        let mut cursor = Cursor::default();
        loop {
            let is_elsewhere = queue.fetch(id).await;
            // The lines are made only when there is room for them, so a slow reader holds few results in memory.
            let Ok(places) = self.lines.reserve_many(2).await else { return Ok(()) };
            let overflow = self.reserve_output().await;
            let news = queue.inspect(|view| {
                let record = view.tasks().get(id);
                let may_exist = record.is_some() || view.tasks().is_fetching(id);
                may_exist.then(|| (cursor.read(view.tasks(), id), record.and_then(|it| end_line(view, it, task))))
            });
            let (part, end) = match news {
                Some(news) => news,
                None => (None, self.end_line_from_disk(&queue, id, task).await?),
            };
            let has_ended = end.is_some();
            let part = part.map(|part| filled!(ResultPart { task: task.into(), part: part.into() }));
            let part = part.map(ResultEvent::Part);
            let len = part.as_ref().map_or(0, output_len);
            self.backlog.add(len);
            // Keep only as much of the reservation as the part needs.
            let overflow = overflow.and_then(|mut permit| permit.split(len));
            let part = part.map(|event| Line { event, result: None, _permit: overflow });
            for (place, line) in places.zip(part.into_iter().chain(end)) {
                place.send(line);
            }
            if has_ended {
                return Ok(());
            }
            if cursor.is_behind() {
                continue;
            }

            // Only the member that submitted a task is notified of changes, so others must poll.
            if is_elsewhere || id.origin.id != self.mesh.id() {
                sleep(REFRESH).await;
                let _turn = self.question_turn.acquire().await;
                sleep(QUESTION_GAP).await;
            } else {
                changes.changed().await;
            }
        }
    }
}

/// Finds the whole id of a task. The answer may queue behind thousands of others.
async fn locate(queue: &Queue, task: &str, partial: TaskId) -> Result<TaskId, ApiError> {
    loop {
        match queue.locate(task).await {
            Some(id) => return Ok(id),
            None if queue.inspect(|view| view.tasks().is_fetching(partial)) => sleep(QUESTION_GAP).await,
            None => return Err(not_found(queue, partial)),
        }
    }
}

fn output_len(event: &ResultEvent) -> usize {
    match event {
        ResultEvent::Part(ResultPart { part, .. }) => {
            part.data.iter().chain(&part.data_hex).map(String::len).sum::<usize>()
        }
        _ => 0,
    }
}

fn end_line(view: &View<'_>, record: &Record, task: &str) -> Option<Line> {
    let gossip_tasks::State::Ended { by, result, .. } = &record.state else { return None };
    let state = crate::agent::tasks::state(record);
    let worker = name_of(&view.node.members(), *by);
    let event = ResultEvent::Ended(filled!(ResultEnded { task: task.into(), state, worker }));
    Some(Line { result: Some(Bytes::from_owner(Arc::clone(result))), ..event.into() })
}

fn refusal(task: String, error: ApiError) -> ResultEvent {
    let Failure { code, message, hint, kind } = error.into_failure();
    ResultEvent::Refused(filled!(ResultRefused {
        task,
        error: message,
        hint,
        exit: code.number(),
        kind: kind.name().into()
    }))
}
