//! A distributed task queue without a broker. A task names a skill, and runs at least once on a worker with that skill.
//!
//! Three members store each task, so it survives the failure of its submitter and of its worker. One of them is the
//! task's *owner*, which assigns it to a worker. That is the submitter for as long as it is alive.

mod batch;
mod cancel;
mod clients;
mod lifetime;
mod load;
mod parts;
mod runs;
mod trust;
mod view;
mod worker;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use gossip_tasks::{
    Copies, Experience, Extras, Needs, Outcome, Retry, Score, Skill, Task, TaskId, TasksConfig, Verdict,
};
use gossip_tasks::{State, SubmitError};

use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::Address;
#[doc(hidden)]
pub use batch::{Batch, Update};
pub(crate) use clients::Clients;
#[doc(hidden)]
pub use clients::{Order, Queue, Watch};
#[doc(hidden)]
pub use parts::Cursor;
pub use parts::{Part, Parts};
#[doc(hidden)]
pub use runs::{Run, RunError};
#[doc(hidden)]
pub use view::View;
pub use worker::{Job, Worker};

/// How often a caller that waits for a task's result checks its state again. That may mean a query to a remote owner.
const STATE_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to a submitted task. Dropping the handle does not cancel the task.
#[derive(Clone, Debug)]
pub struct Submitted<P: Address = SocketAddr> {
    mesh: Mesh<P>,
    id: TaskId,
}

impl<P: Address> Mesh<P> {
    /// Submits a task for a worker that has `skill`. Returns once the task is on disk, and the reachable replicas have
    /// their copies. A member that is cut off still accepts the task: [`Submitted::copies`] shows how many copies
    /// exist. The task waits until there is such a worker, and is tried up to three times.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// # other.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
    /// let task = mesh.submit("upper", "hello").await?;
    /// assert_eq!(task.result().await?, "HELLO");
    /// # Ok(()) });
    /// ```
    ///
    /// If the skill is invalid, the input is too long, or too many tasks are unfinished. [`ErrorKind::Timeout`] if a
    /// live replica or the disk has not stored the task after 20 s. The task still runs in that case.
    pub async fn submit(&self, skill: &str, input: impl Into<Bytes>) -> Result<Submitted<P>> {
        self.submit_task(Task::new(parse_skill(skill)?, &input.into())).await
    }

    /// As [`Mesh::submit`], with a priority, time limits or another number of retries.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// use gossip_mesh::tasks::Task;
    ///
    /// let mut task = Task::new("resize".parse()?, b"photo-17");
    /// task.timeout = Some(std::time::Duration::from_secs(60));
    /// mesh.submit_task(task).await?;
    /// # Ok(()) });
    /// ```
    ///
    /// As [`Mesh::submit`]. A task with [`Task::needs_permit`] also fails if the cluster has no committee to grant
    /// permits.
    pub async fn submit_task(&self, task: Task) -> Result<Submitted<P>> {
        self.submit_all([(task, Extras::default())]).await.pop().unwrap_or_else(|| Err(Error::stopped()))
    }

    /// As [`Mesh::submit_task`], for a task that starts no sooner than after a delay. The delay survives restarts, and the
    /// loss of this member.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use gossip_mesh::tasks::Task;
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// # mesh.work("remind", 1, |job| async move { Ok(job.input) })?;
    /// # let before = tokio::time::Instant::now();
    /// let task = mesh.submit_after(Task::new("remind".parse()?, b"tea"), Duration::from_secs(180)).await?;
    /// task.result().await?;
    /// # assert_eq!(before.elapsed().as_secs(), 180);
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// As [`Mesh::submit_task`].
    pub async fn submit_after(&self, task: Task, delay: Duration) -> Result<Submitted<P>> {
        let mut extras = Extras::default();
        extras.set_delay(delay);
        self.submit_all([(task, extras)]).await.pop().unwrap_or_else(|| Err(Error::stopped()))
    }

    /// Submits many tasks, each with further settings such as an idempotency key. They share their messages and their
    /// write to the disk.
    ///
    /// Returns a result for each task, as [`Mesh::submit_task`] does. If a task is refused, all later ones get the same
    /// error and are not submitted.
    ///
    /// In the first seconds after this member has started, a task with an idempotency key makes the call wait. The
    /// member first has to get its earlier tasks back from their replicas, to recognise a duplicate.
    pub async fn submit_all(&self, tasks: impl IntoIterator<Item = (Task, Extras)>) -> Vec<Result<Submitted<P>>> {
        let tasks: Vec<_> = tasks.into_iter().collect();
        let task_count = tasks.len();
        if tasks.iter().any(|(task, _)| task.needs_permit)
            && let Err(error) = self.require_committee().await
        {
            return vec![Err(error); task_count];
        }

        // Wait until duplicates can be recognised, and until there is memory for the first input.
        let queue = self.task_queue();
        for (_, extras) in &tasks {
            queue.await_original(extras).await;
        }
        let first_input_len = tasks.first().map_or(0, |(task, _)| task.payload.len());
        queue.room_for_input(first_input_len).await;

        let Some(batch) = queue.submit_all(tasks) else { return vec![Err(Error::stopped()); task_count] };
        let refusal = batch.refusal().map(refusal_error);

        // Wait for the disk and the replicas. The tasks that were not accepted all get the error of the first one.
        let mut results = batch.safe().await;
        if let Some(error) = refusal {
            results.resize(task_count, Err(error));
        }
        results.into_iter().map(|result| result.map(|id| Submitted { mesh: self.clone(), id })).collect()
    }

    /// Fails unless the cluster has a committee, the consensus group that grants the permits for tasks to start.
    #[cfg_attr(not(feature = "committee"), allow(clippy::unused_async))]
    async fn require_committee(&self) -> Result<()> {
        #[cfg(feature = "committee")]
        return self.committee().exists().await.map(drop);
        #[cfg(not(feature = "committee"))]
        Err(Error::invalid("a task that needs a permit needs the feature `committee` of gossip-mesh"))
    }

    /// Finds a task by the text of its id, for example after a restart or on another member.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// # other.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
    /// let id = mesh.submit("upper", "hello").await?.id().to_string();
    /// assert_eq!(other.task(&id)?.result().await?, "HELLO");
    /// # Ok(()) });
    /// ```
    ///
    /// If the text is not a valid task id. An id of a task that does not exist is an error only in
    /// [`Submitted::result`].
    pub fn task(&self, id: &str) -> Result<Submitted<P>> {
        let found = self.task_queue().find(id).or_else(|| TaskId::partial(id));
        Ok(Submitted { mesh: self.clone(), id: found.ok_or_else(|| unknown_task_error(id))? })
    }

    /// Replaces the weights by which this member chooses among workers: see [`TasksConfig::weights`].
    pub fn set_task_weights(&self, weights: [u16; 4]) {
        self.task_queue().with(|tasks, _, _| tasks.set_weights(weights));
    }

    /// Returns the low-level interface to the task queue, for workers outside this process and for monitors.
    #[doc(hidden)]
    pub fn task_queue(&self) -> Queue<P> {
        Queue(Arc::clone(&self.shared))
    }
}

impl<P: Address> Submitted<P> {
    /// Returns the task's id. Its text form works with [`Mesh::task`] and `gossip task result`.
    ///
    /// The text form has only a prefix of the submitter's node id. If this member has never seen the submitter, an id
    /// from [`Mesh::task`] stays [partial](TaskId::partial) until the task has been looked up.
    pub fn id(&self) -> TaskId {
        if !self.id.is_partial() {
            return self.id;
        }
        self.mesh.task_queue().find(&self.id.to_string()).unwrap_or(self.id)
    }

    /// Returns the full id. If only a prefix of the submitter's node id is known, this asks other members for the rest.
    async fn locate(&self) -> Result<TaskId> {
        if !self.id.is_partial() {
            return Ok(self.id);
        }
        let text = self.id.to_string();
        self.mesh.task_queue().locate(&text).await.ok_or_else(|| self.not_found())
    }

    /// Returns the error for an unknown task, with a hint if the lookup was inconclusive.
    fn not_found(&self) -> Error {
        let error = unknown_task_error(&self.id.to_string());
        if self.mesh.task_queue().inspect(|view| view.is_in_doubt(self.id)) {
            return error.hint("it may exist: this member is still joining, or others have not answered");
        }
        error
    }

    /// Counts the copies of the task on other members. `None` unless this member owns the task. If there are [too
    /// few](Copies::is_short), a failure of this member may lose the task.
    pub fn copies(&self) -> Option<Copies> {
        let id = self.id();
        self.mesh.task_queue().with(|tasks, node, _| tasks.copies(node, id))
    }

    /// Waits until the task has ended, and returns its worker's output. Cancel safe.
    ///
    /// [`ErrorKind::Remote`] if the task has failed or expired, or was cancelled or lost. [`ErrorKind::NotFound`] if no
    /// member has a record of it any more.
    pub async fn result(&self) -> Result<Bytes> {
        let queue = self.mesh.task_queue();
        let id = self.locate().await?;
        let current_state = || queue.with(|tasks, _, _| tasks.get(id).map(|record| record.state.clone()));
        loop {
            let has_remote_owner = !matches!(current_state(), Some(State::Ended { .. })) && queue.fetch(id).await;
            let mut changes = queue.watch(id);
            match current_state() {
                Some(State::Ended { outcome: Outcome::Done, result, .. }) => return Ok(Bytes::from_owner(result)),
                Some(State::Ended { outcome, result, .. }) => return Err(outcome_error(id, outcome, &result)),
                _ if self.mesh.handle().is_closed() => return Err(Error::stopped()),
                None if !queue.with(|tasks, _, _| tasks.is_fetching(id)) => return Err(self.not_found()),
                // Sleep instead of watching for changes. The responses to other callers' queries count as changes, so
                // the callers would trigger each other's queries without end.
                _ if has_remote_owner => self.mesh.sleep(STATE_POLL_INTERVAL).await,
                _ => _ = self.mesh.shared.runtime.timeout(STATE_POLL_INTERVAL, changes.changed()).await,
            }
        }
    }

    /// Cancels the task, and stops its run. Nothing happens if it has ended. A crash right after this call may undo the
    /// cancellation: [`Submitted::cancel_and_wait`] waits until it is durable.
    pub fn cancel(&self) {
        let id = self.id();
        if !id.is_partial() {
            return self.mesh.task_queue().with(|tasks, node, now| tasks.cancel(node, now, id));
        }
        let task = self.clone();
        self.mesh.shared.runtime.spawn(Box::pin(async move {
            if let Err(error) = task.cancel_and_wait().await {
                tracing::warn!("cannot cancel the task {id}: {error}");
            }
        }));
    }
}

/// Converts the reason why a task was not accepted into an error with advice for the user.
fn refusal_error(error: SubmitError) -> Error {
    match error {
        SubmitError::TooLarge { .. } => Error::invalid(error).hint("store the data elsewhere, and submit its location"),
        _ => Error::new(ErrorKind::Busy, error).hint("nothing was submitted: try again when some tasks have ended"),
    }
}

pub(crate) fn parse_skill(text: &str) -> Result<Skill> {
    text.parse().map_err(|error| Error::invalid(format!("{text:?}: {error}")))
}

fn unknown_task_error(id: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("no task {id:?} is known"))
        .hint("finished tasks are forgotten after an hour, failed ones after a day")
}

/// Returns the error for a task that has ended without a result.
fn outcome_error(id: TaskId, outcome: Outcome, reason: &[u8]) -> Error {
    let description = match outcome {
        Outcome::Lost => "was lost with its worker",
        Outcome::Cancelled => "was cancelled",
        Outcome::Expired => "has expired",
        Outcome::Failed | Outcome::Done => "has failed",
    };
    let separator = if reason.is_empty() { "" } else { ": " };
    Error::new(ErrorKind::Remote, format!("the task {id} {description}{separator}{}", String::from_utf8_lossy(reason)))
}
