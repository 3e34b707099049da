//! Runs tasks by calling a handler function of the application.
//!
//! The task state machine sends orders to each registered worker. See [`super::clients`] for orders and seats, and
//! [`crate::tasks`] for runs and slots.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_lite::FutureExt as _;
use gossip_core::kv::KvError;
use gossip_tasks::{Retry, Task, TaskId};
use tokio::sync::{mpsc, oneshot};

use super::lifetime::{Lifetime, Slots};
use super::load::Meter;
use super::{Order, Queue, Run, parse_skill};
use crate::error::{BoxError, Error, Result};
use crate::handler::{Failure, Handler};
use crate::internal::tasks::MeshTasksExt as _;
use crate::mesh::Mesh;
use crate::transport::Address;

/// Appends streamed output to the result of a run. Returns false if the run is over or the result is too long.
type PartSink = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// One run of a task.
#[derive(Clone)]
pub struct Job<T = Bytes> {
    /// The id of the task. It is the same in each attempt.
    pub id: TaskId,
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The input.
    pub input: T,
    progress: Arc<dyn Fn(&str) + Send + Sync>,
    retry: Arc<dyn Fn(Retry) + Send + Sync>,
    part: PartSink,
    lifetime: Arc<Lifetime>,
}

impl<T> Job<T> {
    /// Returns whether the run was cancelled or has timed out, or its member has stopped. A blocking handler should
    /// check this periodically and return early.
    pub fn is_stopped(&self) -> bool {
        self.lifetime.is_over()
    }

    #[cfg(feature = "serde")]
    pub(crate) fn with_input<U>(self, input: U) -> Job<U> {
        let Self { id, attempt, progress, retry, part, lifetime, .. } = self;
        Job { id, attempt, input, progress, retry, part, lifetime }
    }

    /// Reports the progress in up to 200 bytes, which `gossip tasks` shows.
    pub fn progress(&self, text: &str) {
        (self.progress)(text);
    }

    /// Chooses what happens if this attempt fails: a retry after a given delay, or no retry.
    ///
    /// ```
    /// # use gossip_mesh::tasks::Retry;
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// mesh.work("call", 1, |job| async move {
    ///     job.set_retry(Retry::Never);
    ///     Err::<String, _>(format!("status 400 in attempt {}", job.attempt).into())
    /// })?;
    /// let error = mesh.submit("call", "").await?.result().await.unwrap_err();
    /// assert!(error.message.ends_with("status 400 in attempt 1"));
    /// # Ok(()) });
    /// ```
    pub fn set_retry(&self, retry: Retry) {
        (self.retry)(retry);
    }
}

/// A typed result is one JSON value, so it has no parts.
impl Job {
    /// Streams a part of the result, which [`Submitted::parts`](super::Submitted::parts) yields. The result is all parts,
    /// followed by the handler's output.
    ///
    /// # Errors
    /// Returns an error if the run has ended. Exceeding the result size limit fails the run.
    pub fn part(&self, part: impl AsRef<[u8]>) -> Result<()> {
        let run_ended_error =
            || Error::invalid(format!("this run of {} has ended: it was stopped, or its result is too long", self.id));
        (self.part)(part.as_ref()).then_some(()).ok_or_else(run_ended_error)
    }
}

/// A handle to a worker from [`Mesh::work`]. Dropping the handle does not stop the worker.
pub struct Worker<P: Address = SocketAddr> {
    queue: Queue<P>,
    seat: u64,
}

impl<P: Address> Worker<P> {
    /// Pauses the worker while the CPU load is above `limit`, in percent. It resumes below 30 %, or below three
    /// quarters of the limit if that is less, or after 30 s within the limit. The first measurement takes a second.
    /// Call this only once.
    ///
    /// # Errors
    /// Returns an error if the limit is not 1 to 100, or the system does not report its load: only Linux does.
    pub fn max_load(&self, limit: u8) -> Result<()> {
        Meter::new(limit).map(|meter| self.queue.follow_load(self.seat, meter, limit))
    }

    /// Removes the worker, and drops the futures of its running tasks. They restart elsewhere without consuming an
    /// attempt. A task without retries ends as lost.
    pub fn stop(self) {
        self.queue.announce_stop(self.seat);
        self.queue.stop_work(self.seat);
    }
}

/// # Running tasks
impl<P: Address> Mesh<P> {
    /// Starts a worker that runs the tasks of a skill, up to `slots` at a time. An error or a panic in the handler
    /// fails the attempt. Its future is dropped when the task is cancelled or times out, and when the [drain
    /// time](crate::Builder::drain_time) elapses.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// mesh.work("upper", 4, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
    /// # assert_eq!(mesh.submit("upper", "x").await?.result().await?, "X");
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns an error if the skill is invalid, or `slots` is zero.
    pub fn work<F, T>(
        &self,
        skill: &str,
        slots: u16,
        handler: impl Fn(Job) -> F + Send + Sync + 'static,
    ) -> Result<Worker<P>>
    where
        F: Future<Output = Result<T, BoxError>> + Send + 'static,
        T: Into<Bytes>,
    {
        self.start_worker(skill, slots, Handler::new(handler))
    }

    /// Like [`Mesh::work`], for a handler that blocks. Each call runs on a dedicated thread, which cannot be stopped:
    /// see [`Job::is_stopped`]. A thread that outlasts its run keeps its slot, and tasks go to other workers.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh] = net.start(["a"]).await?;
    /// mesh.work_blocking("count", 2, |job| {
    ///     let mut sum = 0_u64;
    ///     for chunk in job.input.chunks(4096).take_while(|_| !job.is_stopped()) {
    ///         sum += chunk.iter().copied().map(u64::from).sum::<u64>();
    ///     }
    ///     Ok(sum.to_string())
    /// })?;
    /// # assert_eq!(mesh.submit("count", "a").await?.result().await?, "97");
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Mesh::work`].
    pub fn work_blocking<T: Into<Bytes>>(
        &self,
        skill: &str,
        slots: u16,
        handler: impl Fn(Job) -> Result<T, BoxError> + Send + Sync + 'static,
    ) -> Result<Worker<P>> {
        let on_thread = move |job: Job| {
            let _thread = job.lifetime.enter_thread().ok_or("the run has already ended")?;
            handler(job)
        };
        self.start_worker(skill, slots, Handler::blocking(slots.into(), on_thread))
    }

    fn start_worker(&self, skill: &str, slots: u16, handler: Handler<Job>) -> Result<Worker<P>> {
        if slots == 0 {
            return Err(Error::invalid("a worker needs at least one slot"));
        }
        let queue = self.task_queue();
        let skills = [parse_skill(skill)?];
        queue.check_skills(&skills)?;
        let (seat, orders) = queue.work(&skills, Some(slots)).map_err(registration_error)?;

        let slots_queue = queue.clone();
        // `set_slots` fails only if the member is leaving or its key-value store is full. The local number of slots is
        // still updated then. Only the number that other members see is stale.
        let slots = Slots::new(slots, move |usable| _ = slots_queue.set_slots(seat, usable));
        self.shared
            .runtime
            .spawn(Box::pin(handle_orders(Runner { queue: queue.clone(), seat, slots, handler }, orders)));
        Ok(Worker { queue, seat })
    }
}

fn registration_error(error: KvError) -> Error {
    if error == KvError::Leaving { Error::stopped() } else { Error::of_key("work", error) }
}

/// Everything that the runs of one worker need.
#[derive(Clone)]
struct Runner<P: Address> {
    queue: Queue<P>,
    seat: u64,
    slots: Arc<Slots>,
    handler: Handler<Job>,
}

/// Spawns and aborts the runs of one worker as the orders say, until the worker is removed.
async fn handle_orders<P: Address>(runner: Runner<P>, mut orders: mpsc::UnboundedReceiver<Order>) {
    // Dropping a sender aborts the run of its task.
    let mut runs: BTreeMap<TaskId, oneshot::Sender<()>> = BTreeMap::new();
    while let Some(order) = orders.recv().await {
        match order {
            Order::Run { id, start, task } => {
                let (stop_tx, stop_rx) = oneshot::channel();
                runs.retain(|_, stop_tx| !stop_tx.is_closed());
                runs.insert(id, stop_tx);
                let run = runner.clone().run(id, start, task);
                runner.queue.0.runtime.spawn(Box::pin(async { _ = stop_rx.await }.or(run)));
            }
            Order::Stop(id) => _ = runs.remove(&id),
        }
    }
}

impl<P: Address> Runner<P> {
    /// Calls the handler for one attempt at a task, enforces the task's timeout, and reports the result.
    async fn run(self, id: TaskId, attempt: u32, task: Task) {
        let Self { queue, seat, slots, handler } = self;
        let runtime = &queue.0.runtime;
        let run = Run { id, attempt: Some(attempt) };

        // The first two callbacks fail only if the run is already over, so their errors are ignored.
        let progress_queue = queue.clone();
        let progress = Arc::new(move |text: &str| _ = progress_queue.progress(run, text));
        let retry_queue = queue.clone();
        let retry = Arc::new(move |retry: Retry| _ = retry_queue.set_retry(run, retry));
        let part_queue = queue.clone();
        let part = Arc::new(move |part: &[u8]| part_queue.add_part(run, part).is_ok());
        let guard = Lifetime::begin(&slots);
        let input = Bytes::from_owner(task.payload);
        let job = Job { id, attempt, input, progress, retry, part, lifetime: Arc::clone(&guard.0) };

        let call = handler.call(runtime, job);
        let output = match task.timeout {
            Some(limit) => {
                let timeout_failure = || Err(Failure::Error(format!("it took longer than {limit:?}")));
                runtime.timeout(limit, call).await.unwrap_or_else(timeout_failure)
            }
            None => call.await,
        };
        drop(guard);

        if matches!(output, Err(Failure::NoRuntime)) {
            warn!("removing a worker because its runtime has shut down");
            return queue.stop_work(seat);
        }
        let output = output.map_err(|failure| failure.describe("worker"));
        if let Err(reason) = &output {
            debug!("attempt {attempt} of the task {id} failed: {reason}");
        }
        queue.end_all(&[(run, output.as_deref().map_err(String::as_str))]).await;
    }
}

impl<T> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("id", &self.id).field("attempt", &self.attempt).finish_non_exhaustive()
    }
}

impl<P: Address> fmt::Debug for Worker<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("seat", &self.seat).finish_non_exhaustive()
    }
}
