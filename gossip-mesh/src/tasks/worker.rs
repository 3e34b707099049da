//! Runs tasks as async functions.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use futures_lite::FutureExt as _;
use gossip_tasks::{Task, TaskId};
use tokio::sync::{mpsc, oneshot};

use super::load::Meter;
use super::{Order, Queue, Run, parse_skill};
use crate::error::{BoxError, Error, Result};
use crate::mesh::Mesh;
use crate::transport::{Address, Work};

type Handler = Arc<dyn Fn(Job) -> Work<Result<Bytes, BoxError>> + Send + Sync>;

type PartSink = Arc<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// One run of a task.
#[derive(Clone)]
pub struct Job {
    /// The id of the task. It is the same in each attempt.
    pub id: TaskId,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The input.
    pub input: Bytes,
    progress: Arc<dyn Fn(&str) + Send + Sync>,
    part: PartSink,
}

impl Job {
    /// Reports the progress in up to 200 bytes, which `gossip tasks` shows.
    pub fn progress(&self, text: &str) {
        (self.progress)(text);
    }

    /// Streams a part of the result, which [`Submitted::parts`](super::Submitted::parts) yields. The result is all parts,
    /// followed by the handler's output.
    ///
    /// # Errors
    /// If the run is over. A result that gets too long ends it as failed.
    pub fn part(&self, part: impl AsRef<[u8]>) -> Result<()> {
        let over =
            || Error::invalid(format!("this run of {} is over: it was stopped, or its result is too long", self.id));
        (self.part)(part.as_ref()).then_some(()).ok_or_else(over)
    }
}

/// A worker of [`Mesh::work`]. It goes on working if this is dropped.
pub struct Worker<P: Address = SocketAddr> {
    queue: Queue<P>,
    seat: u64,
}

impl<P: Address> Worker<P> {
    /// Lets the worker take no tasks while the processor load is above a limit, in percent. It begins again below 30. The
    /// first measurement takes a second. Call this once.
    ///
    /// # Errors
    /// If the limit is not 1 to 100, or the system does not tell its load: only Linux does.
    pub fn max_load(&self, limit: u8) -> Result<()> {
        Meter::new(limit).map(|meter| self.queue.follow_load(self.seat, meter, limit))
    }

    /// Removes the worker, and drops the futures of its running tasks. Those start elsewhere if they may.
    pub fn stop(self) {
        self.queue.stop_work(self.seat);
    }
}

impl<P: Address> Mesh<P> {
    /// Runs the tasks of a skill from now on, up to `slots` at a time. An error or a panic of the handler fails the attempt.
    /// Its future is dropped when the task is cancelled or out of time, and five seconds after [`Mesh::leave`].
    ///
    /// # Errors
    /// If the skill is invalid, or there is no slot.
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
        if slots == 0 {
            return Err(Error::invalid("a worker needs at least one slot"));
        }
        let handler: Handler = Arc::new(move |job| {
            let output = handler(job);
            Box::pin(async { output.await.map(Into::into) })
        });
        let queue = self.task_queue();
        let (seat, orders) =
            queue.work(&[parse_skill(skill)?], Some(slots)).map_err(|error| Error::of_key("work", error))?;
        self.shared.runtime.spawn(Box::pin(take_orders(queue.clone(), orders, handler)));
        Ok(Worker { queue, seat })
    }
}

async fn take_orders<P: Address>(queue: Queue<P>, mut orders: mpsc::UnboundedReceiver<Order>, handler: Handler) {
    // A run ends when its sender is dropped.
    let mut runs: BTreeMap<TaskId, oneshot::Sender<()>> = BTreeMap::new();
    while let Some(order) = orders.recv().await {
        match order {
            Order::Run { id, start, task } => {
                let (stop, stopped) = oneshot::channel();
                runs.retain(|_, stop| !stop.is_closed());
                runs.insert(id, stop);
                let run = run(queue.clone(), Arc::clone(&handler), id, start, task);
                queue.0.runtime.spawn(Box::pin(async { _ = stopped.await }.or(run)));
            }
            Order::Stop(id) => _ = runs.remove(&id),
        }
    }
}

async fn run<P: Address>(queue: Queue<P>, handler: Handler, id: TaskId, attempt: u32, task: Task) {
    let reporter = queue.clone();
    let run = Run { id, attempt: Some(attempt) };
    // The progress of a run that is over matters to nobody.
    let progress = Arc::new(move |text: &str| _ = reporter.progress(run, text));
    let streamer = queue.clone();
    let part = Arc::new(move |part: &[u8]| streamer.add_part(run, part).is_ok());
    let job = Job { id, attempt, input: Bytes::from_owner(task.payload), progress, part };
    let output = async {
        let output = AssertUnwindSafe(async { handler(job).await }).catch_unwind().await;
        output.map_err(|_| "the worker panicked".to_string())?.map_err(|error| error.to_string())
    };
    let output = match task.timeout {
        Some(limit) => queue
            .0
            .runtime
            .timeout(limit, output)
            .await
            .unwrap_or_else(|| Err(format!("it took longer than {limit:?}"))),
        None => output.await,
    };
    queue.end_all(&[(run, output.as_deref().map_err(String::as_str))]).await;
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job").field("id", &self.id).field("attempt", &self.attempt).finish_non_exhaustive()
    }
}

impl<P: Address> fmt::Debug for Worker<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").field("seat", &self.seat).finish_non_exhaustive()
    }
}
