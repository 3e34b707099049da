//! Passes the events of the task state machine to the async callers that wait for them: submitters, workers and
//! watchers.
//!
//! A *seat* is the id of one worker that is registered at this member. An *order* tells such a worker to run or stop a
//! task.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::kv::KvError;
use gossip_core::{Instant, Node};
use gossip_member::CancelError;
use gossip_tasks::{LARGE, News, Skill, Task, TaskId, Tasks};
use tokio::sync::{mpsc, oneshot, watch};

use super::batch::{Follower, Update};
use crate::disk::advice;
use crate::error::{Error, ErrorKind};
use crate::lock;
use crate::mesh::Shared;
use crate::transport::Address;

/// How long to wait for a task's record from other members.
const FETCH_TIMEOUT: Duration = Duration::from_secs(6);

/// How long a large input or result waits for free memory.
const MEMORY_WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// How often it checks for free memory meanwhile.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A command for a worker of [`Queue::work`].
#[derive(Debug)]
pub enum Order {
    /// Run this task, and then call [`Queue::end_all`].
    Run {
        /// Id of the task.
        id: TaskId,
        /// The attempt number, starting at 1.
        start: u32,
        /// The task.
        task: Task,
    },
    /// Abort the run of this task, because its result is no longer needed.
    Stop(TaskId),
}

/// The channel to the workers of one process.
#[derive(Debug)]
pub(super) struct PoolChannel {
    pub(super) orders: mpsc::UnboundedSender<(u32, Order)>,
    /// The number of each worker in its process, by its id.
    pub(super) numbers: BTreeMap<u64, u32>,
    /// Whether the CPU load is measured for the pool.
    pub(super) is_metered: bool,
}

/// The callers that wait for task events. A caller locks this before the node and registers itself before it unlocks,
/// so no event is delivered before its receiver is known.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The channel to each registered worker, by its id.
    seats: BTreeMap<u64, mpsc::UnboundedSender<Order>>,
    pub(super) pools: BTreeMap<u64, PoolChannel>,
    /// The registered workers that have announced a planned stop.
    stopping: BTreeSet<u64>,
    /// For each task, the event collectors of the batches that submitted it.
    pub(super) followers: BTreeMap<TaskId, Vec<Arc<Follower>>>,
    /// For each watched task, the channel that signals its changes.
    watched: BTreeMap<TaskId, watch::Sender<()>>,
    /// The callers that wait for the outcome of a cancellation.
    pub(super) cancellers: BTreeMap<TaskId, Vec<oneshot::Sender<Result<(), CancelError>>>>,
    /// Whether the member is shutting down, and accepts no new tasks or workers.
    pub(super) is_closed: bool,
}

impl Clients {
    /// Passes an event to the callers that wait for it. The event is dropped if there are none.
    pub(crate) fn deliver(&mut self, news: News) {
        match news {
            News::Run { seat, id, start, task } => self.send_order(seat, Order::Run { id, start, task }),
            News::Stop { seat, id } => self.send_order(seat, Order::Stop(id)),
            News::Kept(id) => self.update_batches(id, |update| update.safe = Some(Ok(()))),
            News::Progress(id) => {
                // An update without any field set stands for progress.
                self.update_batches(id, |_| ());
                self.notify_watchers(id);
            }
            News::Ended(id) => {
                self.update_batches(id, |update| update.has_ended = true);
                self.notify_watchers(id);
            }
            News::Changed(id) | News::Fetched(id) => self.notify_watchers(id),
            // The member's state machine asks the committee for start permits itself.
            News::MayStart { .. } => (),
        }
    }

    fn send_order(&self, seat: u64, order: Order) {
        if let Some(sender) = self.seats.get(&seat) {
            // The worker may have stopped already.
            _ = sender.send(order);
        } else if let Some(pool) = self.pools.values().find(|pool| pool.numbers.contains_key(&seat)) {
            _ = pool.orders.send((pool.numbers[&seat], order));
        }
    }

    fn notify_watchers(&self, id: TaskId) {
        if let Some(sender) = self.watched.get(&id) {
            sender.send_replace(());
        }
    }

    /// Applies `change` to the task's pending update in each batch that contains the task.
    fn update_batches(&self, id: TaskId, change: impl Fn(&mut Update)) {
        for follower in self.followers.get(&id).into_iter().flatten() {
            follower.update(id, &change);
        }
    }

    /// Tells a submitter that its task is not on this member's disk.
    pub(crate) fn refuse(&self, id: TaskId, reason: &str) {
        let error = Error::new(
            ErrorKind::Disk,
            format!("the task {id} was submitted to the cluster, but not saved to the local disk: {reason}"),
        )
        .hint(format!("{}; the member keeps retrying the write", advice(reason)));
        self.update_batches(id, |update| update.safe = Some(Err(error.clone())));
    }

    /// Passes the result of a cancellation to the callers that wait for it.
    pub(crate) fn answer_cancel(&mut self, id: TaskId, result: &Result<(), CancelError>) {
        for canceller in self.cancellers.remove(&id).unwrap_or_default() {
            // The caller may have stopped waiting.
            _ = canceller.send(result.clone());
        }
    }

    /// Closes the channels of all callers that wait for a cancellation.
    pub(crate) fn dismiss_cancellers(&mut self) {
        self.cancellers.clear();
    }

    /// Closes the channels of all registered workers, which ends their streams of orders.
    pub(crate) fn dismiss_workers(&mut self) {
        self.seats.clear();
        self.pools.clear();
    }

    /// Accepts no more tasks or workers, and wakes the submitters that still wait.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        for follower in self.followers.values().flatten() {
            follower.wake();
        }
    }
}

/// The low-level interface to the task queue, returned by `MeshTasksExt::task_queue`. It is for
/// workers outside this process and for monitors. It is cheap to clone.
#[derive(Clone)]
pub struct Queue<P: Address = SocketAddr>(pub(super) Arc<Shared<P>>);

impl<P: Address> Queue<P> {
    /// Calls `f` with the task state machine and the node locked. `f` must not call this member, or it deadlocks.
    pub fn with<R>(&self, f: impl FnOnce(&mut Tasks, &mut Node<P>, Instant) -> R) -> R {
        self.0.services.with(|services, node, now| f(services.tasks(), node, now))
    }

    /// Waits until there is memory for a large input of this length, for 20 s at most.
    pub async fn room_for_input(&self, len: usize) {
        self.wait_for_memory(len, |tasks| len > tasks.max_payload() || tasks.make_room_for_input(len)).await;
    }

    /// Waits until there is memory for a large result of this length, for 20 s at most.
    pub async fn room_for_result(&self, len: usize) {
        self.wait_for_memory(len, |tasks| len > tasks.max_payload() || tasks.make_room_for_result(len)).await;
    }

    /// Polls `has_room` until it returns true or the wait times out. Data that is not large does not wait.
    async fn wait_for_memory(&self, len: usize, has_room: impl Fn(&mut Tasks) -> bool) {
        let room = async {
            while !self.with(|tasks, _, _| has_room(tasks)) {
                self.0.runtime.sleep(MEMORY_POLL_INTERVAL).await;
            }
        };
        if len > LARGE {
            self.0.runtime.timeout(MEMORY_WAIT_TIMEOUT, room).await;
        }
    }

    /// Registers a worker that runs as many tasks at a time as it has slots. Returns its id, and its stream of orders,
    /// which ends when the member leaves. Without `slots` the worker takes a single task, as with [`Tasks::reserve`].
    ///
    /// # Errors
    /// Returns an error if the key with the member's skills cannot be written.
    pub fn work(&self, skills: &[Skill], slots: Option<u16>) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        self.register_worker(|tasks, node, now| match slots {
            Some(slots) => tasks.work(node, now, skills, slots),
            None => tasks.reserve(node, now, skills),
        })
    }

    /// Like [`Self::work`], for a worker that advertises its skills but takes no task.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::work`].
    pub fn stand_by(&self, skills: &[Skill]) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        self.register_worker(|tasks, node, now| tasks.stand_by(node, now, skills))
    }

    fn register_worker(
        &self,
        register: impl FnOnce(&mut Tasks, &mut Node<P>, Instant) -> Result<u64, KvError>,
    ) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        let mut clients = lock(&self.0.tasks);
        if clients.is_closed {
            return Err(KvError::Leaving);
        }
        let seat = self.with(register)?;
        let (sender, orders) = mpsc::unbounded_channel();
        clients.seats.insert(seat, sender);
        Ok((seat, orders))
    }

    /// Records that a worker is about to stop gracefully. Runs that [`Self::stop_work`] then interrupts do not count as
    /// attempts.
    pub fn announce_stop(&self, seat: u64) {
        let mut clients = lock(&self.0.tasks);
        if clients.seats.contains_key(&seat) {
            clients.stopping.insert(seat);
        }
    }

    /// Removes a worker. Its running tasks start elsewhere if they have a retry left.
    pub fn stop_work(&self, seat: u64) {
        let is_planned = {
            let mut clients = lock(&self.0.tasks);
            clients.seats.remove(&seat);
            clients.stopping.remove(&seat)
        };
        let stop = if is_planned { Tasks::give_back } else { Tasks::stop_work };
        if let Err(error) = self.with(|tasks, node, now| stop(tasks, node, now, seat)) {
            warn!("cannot withdraw this member's worker advertisement: {error}");
        }
    }

    /// Reports each change of a task from now on. Only the member that has submitted a task is notified of its changes.
    pub fn watch(&self, id: TaskId) -> Watch<P> {
        let changes = lock(&self.0.tasks).watched.entry(id).or_default().subscribe();
        Watch { queue: self.clone(), id, changes }
    }

    /// Fetches a task's record from its owner. Returns `false` if no other member has to be asked, as when this one is
    /// the owner. If no response comes within six seconds, the local record stays as it is.
    pub async fn fetch(&self, id: TaskId) -> bool {
        self.0.runtime.cooperate().await;
        let mut changes = self.watch(id);
        if !self.with(|tasks, node, now| tasks.fetch(node, now, id)) {
            return false;
        }
        let answered = async {
            while self.with(|tasks, _, _| tasks.is_fetching(id)) {
                changes.changed().await;
            }
        };
        self.0.runtime.timeout(FETCH_TIMEOUT, answered).await;
        true
    }
}

/// The changes of one task, returned by [`Queue::watch`].
pub struct Watch<P: Address = SocketAddr> {
    queue: Queue<P>,
    id: TaskId,
    changes: watch::Receiver<()>,
}

impl<P: Address> Watch<P> {
    /// Waits for the next change. This method is cancel safe.
    pub async fn changed(&mut self) {
        // This cannot fail: the sender is dropped only with the last watcher.
        _ = self.changes.changed().await;
    }
}

impl<P: Address> Drop for Watch<P> {
    fn drop(&mut self) {
        let mut clients = lock(&self.queue.0.tasks);
        if clients.watched.get(&self.id).is_some_and(|sender| sender.receiver_count() < 2) {
            clients.watched.remove(&self.id);
        }
    }
}
