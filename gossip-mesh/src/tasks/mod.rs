//! Tasks that find a worker. Three members keep each task, so it survives the failure of its submitter and of its worker.
//! A task runs at least once.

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

/// Interval at which the owner of a task is asked for its state, if that is another member.
const REFRESH: Duration = Duration::from_secs(1);

/// A task in the cluster. Dropping this does not cancel it.
#[derive(Clone, Debug)]
pub struct Submitted<P: Address = SocketAddr> {
    mesh: Mesh<P>,
    id: TaskId,
}

impl<P: Address> Mesh<P> {
    /// Submits a task for a worker with the skill, and returns once it is on disk and the members that this one reaches
    /// have its copies. A member that is cut off accepts it all the same: [`Submitted::copies`] tells. The task waits until
    /// there is such a worker, and is tried three times.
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
    /// # Errors
    /// If the skill is invalid, the input is too long, or too many tasks wait. [`ErrorKind::Timeout`] if a live member or
    /// the disk has not taken the task after 20 s. It runs all the same.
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
    /// # Errors
    /// As [`Mesh::submit`]. A task that needs a permit also needs a committee.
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

    /// Submits many tasks, each with further settings such as an idempotency key. They share their messages and their write
    /// to the disk. Returns an outcome for each, as [`Mesh::submit_task`]. The tasks behind a refused one get its error.
    /// An idempotency key makes the call wait in the first seconds of a member, until it has heard of the others' tasks.
    pub async fn submit_all(&self, tasks: impl IntoIterator<Item = (Task, Extras)>) -> Vec<Result<Submitted<P>>> {
        let tasks: Vec<_> = tasks.into_iter().collect();
        let count = tasks.len();
        if tasks.iter().any(|(task, _)| task.needs_permit)
            && let Err(error) = self.can_permit().await
        {
            return vec![Err(error); count];
        }
        for (_, extras) in &tasks {
            self.task_queue().await_original(extras).await;
        }
        self.task_queue().room_for_input(tasks.first().map_or(0, |(task, _)| task.payload.len())).await;
        let Some(batch) = self.task_queue().submit_all(tasks) else { return vec![Err(Error::stopped()); count] };
        let refusals = batch.refusal().map(refused).into_iter().cycle().map(Err);
        let ids = batch.safe().await.into_iter().chain(refusals).take(count);
        ids.map(|id| id.map(|id| Submitted { mesh: self.clone(), id })).collect()
    }

    #[cfg_attr(not(feature = "committee"), allow(clippy::unused_async))]
    async fn can_permit(&self) -> Result<()> {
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
    /// # Errors
    /// If the text is no id. Whether the task exists shows in [`Submitted::result`].
    pub fn task(&self, id: &str) -> Result<Submitted<P>> {
        let found = self.task_queue().find(id).or_else(|| TaskId::partial(id));
        Ok(Submitted { mesh: self.clone(), id: found.ok_or_else(|| unknown(id))? })
    }

    /// Replaces the weights by which this member chooses among workers: see [`TasksConfig::weights`].
    pub fn set_task_weights(&self, weights: [u16; 4]) {
        self.task_queue().with(|tasks, _, _| tasks.set_weights(weights));
    }

    /// The steps of tasks one by one.
    #[doc(hidden)]
    pub fn task_queue(&self) -> Queue<P> {
        Queue(Arc::clone(&self.shared))
    }
}

impl<P: Address> Submitted<P> {
    /// The id. Its text works with [`Mesh::task`] and `gossip task result`.
    ///
    /// If this member has never met the submitter, the id is [partial](TaskId::partial) until the task was looked up.
    pub fn id(&self) -> TaskId {
        let whole = self.id.is_partial().then(|| self.mesh.task_queue().find(&self.id.to_string()));
        whole.flatten().unwrap_or(self.id)
    }

    /// The whole id, for which other members may have to be asked.
    async fn locate(&self) -> Result<TaskId> {
        if !self.id.is_partial() {
            return Ok(self.id);
        }
        let text = self.id.to_string();
        self.mesh.task_queue().locate(&text).await.ok_or_else(|| self.not_found())
    }

    fn not_found(&self) -> Error {
        let error = unknown(&self.id.to_string());
        if self.mesh.task_queue().inspect(|view| view.is_in_doubt(self.id)) {
            return error.hint("it may exist: this member is still joining, or others have not answered");
        }
        error
    }

    /// The copies of the task on other members, if this one owns it. If they [are short](Copies::is_short), the task
    /// may be lost with this member.
    pub fn copies(&self) -> Option<Copies> {
        let id = self.id();
        self.mesh.task_queue().with(|tasks, node, _| tasks.copies(node, id))
    }

    /// Waits until the task has ended, and returns its worker's output. Cancel safe.
    ///
    /// # Errors
    /// [`ErrorKind::Remote`] if it has failed, expired, or was cancelled or lost. [`ErrorKind::NotFound`] if it is forgotten.
    pub async fn result(&self) -> Result<Bytes> {
        let queue = self.mesh.task_queue();
        let id = self.locate().await?;
        let state = || queue.with(|tasks, _, _| tasks.get(id).map(|record| record.state.clone()));
        loop {
            let is_elsewhere = !matches!(state(), Some(State::Ended { .. })) && queue.fetch(id).await;
            let mut changes = queue.watch(id);
            match state() {
                Some(State::Ended { outcome: Outcome::Done, result, .. }) => return Ok(Bytes::from_owner(result)),
                Some(State::Ended { outcome, result, .. }) => return Err(ended(id, outcome, &result)),
                _ if self.mesh.handle().is_closed() => return Err(Error::stopped()),
                None if !queue.with(|tasks, _, _| tasks.is_fetching(id)) => return Err(self.not_found()),
                // The answers to other callers' questions count as changes, and must not cause further questions.
                _ if is_elsewhere => self.mesh.sleep(REFRESH).await,
                _ => _ = self.mesh.shared.runtime.timeout(REFRESH, changes.changed()).await,
            }
        }
    }

    /// Cancels the task, and stops its worker. Nothing happens if it has ended. A crash right after this call may
    /// undo it: [`Submitted::cancel_and_wait`] tells when it holds.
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

fn refused(error: SubmitError) -> Error {
    match error {
        SubmitError::TooLarge { .. } => Error::invalid(error).hint("store the data elsewhere, and submit its location"),
        _ => Error::new(ErrorKind::Busy, error).hint("nothing was submitted: try again when some tasks have ended"),
    }
}

pub(crate) fn parse_skill(text: &str) -> Result<Skill> {
    text.parse().map_err(|error| Error::invalid(format!("{text:?}: {error}")))
}

fn unknown(id: &str) -> Error {
    Error::new(ErrorKind::NotFound, format!("no task {id:?} is known"))
        .hint("finished tasks are forgotten after an hour, failed ones after a day")
}

fn ended(id: TaskId, outcome: Outcome, reason: &[u8]) -> Error {
    let how = match outcome {
        Outcome::Lost => "was lost with its worker",
        Outcome::Cancelled => "was cancelled",
        Outcome::Expired => "has expired",
        Outcome::Failed | Outcome::Done => "has failed",
    };
    let colon = if reason.is_empty() { "" } else { ": " };
    Error::new(ErrorKind::Remote, format!("the task {id} {how}{colon}{}", String::from_utf8_lossy(reason)))
}
