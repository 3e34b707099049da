//! The submitters, workers and watchers that wait for news of tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_core::kv::KvError;
use gossip_core::{Instant, Node};
use gossip_member::CancelError;
use gossip_tasks::{LARGE, News, Skill, Task, TaskId, Tasks};
use tokio::sync::{mpsc, oneshot, watch};

use super::batch::{Follower, Update};
use crate::error::{Error, ErrorKind};
use crate::lock;
use crate::mesh::Shared;
use crate::transport::Address;

/// Maximum time for an answer of a task's owner.
const FETCH: Duration = Duration::from_secs(6);

/// Large data waits for memory for this time at most, and asks at this interval.
const ROOM_TIME: Duration = Duration::from_secs(20);
const ROOM_INTERVAL: Duration = Duration::from_millis(20);

/// An order for a worker of [`Queue::work`].
#[derive(Debug)]
pub enum Order {
    /// Run this task, and then call [`Queue::end_all`].
    Run {
        /// Id of the task.
        id: TaskId,
        /// Number of this start, from 1.
        start: u32,
        /// The task.
        task: Task,
    },
    /// End a run: nobody needs its result any more.
    Stop(TaskId),
}

/// Locked before the node, so that news find their client.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// Workers, by the number of their seat.
    seats: BTreeMap<u64, mpsc::UnboundedSender<Order>>,
    /// The batches that have each task.
    pub(super) followers: BTreeMap<TaskId, Vec<Arc<Follower>>>,
    /// Notified when the task has changed.
    watched: BTreeMap<TaskId, watch::Sender<()>>,
    /// The callers that wait for the outcome of a cancellation.
    pub(super) cancellers: BTreeMap<TaskId, Vec<oneshot::Sender<Result<(), CancelError>>>>,
    pub(super) is_closed: bool,
}

impl Clients {
    /// Passes news to the client that waits for them. A client that is gone needs none.
    pub(crate) fn deliver(&mut self, news: News) {
        match news {
            News::Run { seat, id, start, task } => {
                _ = self.seats.get(&seat).map(|to| to.send(Order::Run { id, start, task }));
            }
            News::Stop { seat, id } => _ = self.seats.get(&seat).map(|to| to.send(Order::Stop(id))),
            News::Kept(id) => self.update(id, |update| update.safe = Some(Ok(()))),
            News::Changed(id) | News::Progress(id) | News::Ended(id) | News::Fetched(id) => {
                if matches!(news, News::Progress(_) | News::Ended(_)) {
                    self.update(id, |update| update.has_ended |= matches!(news, News::Ended(_)));
                }
                self.watched.get(&id).inspect(|to| to.send_replace(()));
            }
            // The member obtains permits by itself.
            News::MayStart { .. } => (),
        }
    }

    fn update(&self, id: TaskId, change: impl Fn(&mut Update)) {
        self.followers.get(&id).into_iter().flatten().for_each(|follower| follower.update(id, &change));
    }

    /// Tells a submitter that its task is not on this member's disk.
    pub(crate) fn refuse(&self, id: TaskId, reason: &str) {
        let error =
            Error::new(ErrorKind::Disk, format!("the task {id} is in the cluster but not on this disk: {reason}"))
                .hint("make room or repair the data directory: the member keeps trying to write it");
        self.update(id, |update| update.safe = Some(Err(error.clone())));
    }

    pub(crate) fn answer_cancel(&mut self, id: TaskId, result: &Result<(), CancelError>) {
        for canceller in self.cancellers.remove(&id).unwrap_or_default() {
            // The caller may have stopped waiting.
            _ = canceller.send(result.clone());
        }
    }

    pub(crate) fn dismiss_cancellers(&mut self) {
        self.cancellers.clear();
    }

    pub(crate) fn dismiss_workers(&mut self) {
        self.seats.clear();
    }

    /// Takes no more tasks and workers, and answers the submitters that still wait.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.followers.values().flatten().for_each(|follower| follower.wake());
    }
}

/// The steps of tasks one by one, from [`Mesh::task_queue`](crate::Mesh::task_queue). It is for workers outside this
/// process and for monitors. Cheap to clone.
#[derive(Clone)]
pub struct Queue<P: Address = SocketAddr>(pub(super) Arc<Shared<P>>);

impl<P: Address> Queue<P> {
    /// Locks the tasks and the node. `f` must not call this member.
    pub fn with<R>(&self, f: impl FnOnce(&mut Tasks, &mut Node<P>, Instant) -> R) -> R {
        self.0.services.with(|services, node, now| f(services.tasks(), node, now))
    }

    /// Waits until there is memory for a large input of this length, for 20 s at most.
    pub async fn room_for_input(&self, len: usize) {
        self.room(len, |tasks| len > tasks.max_payload() || tasks.make_room_for_input(len)).await;
    }

    /// Waits until there is memory for a large result of this length, for 20 s at most.
    pub async fn room_for_result(&self, len: usize) {
        self.room(len, |tasks| len > tasks.max_payload() || tasks.make_room_for_result(len)).await;
    }

    async fn room(&self, len: usize, has_room: impl Fn(&mut Tasks) -> bool) {
        let room = async {
            while !self.with(|tasks, _, _| has_room(tasks)) {
                self.0.runtime.sleep(ROOM_INTERVAL).await;
            }
        };
        if len > LARGE {
            self.0.runtime.timeout(ROOM_TIME, room).await;
        }
    }

    /// Adds a worker that runs as many tasks at a time as it has slots. Returns the number of its seat, and its orders.
    /// They end when the member leaves. Without `slots` it is a seat of [`Tasks::reserve`].
    ///
    /// # Errors
    /// If the key with the member's skills cannot be written.
    pub fn work(&self, skills: &[Skill], slots: Option<u16>) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        self.open_seat(|tasks, node, now| match slots {
            Some(slots) => tasks.work(node, now, skills, slots),
            None => tasks.reserve(node, now, skills),
        })
    }

    /// As [`Self::work`], for a seat that only advertises its skills. Its orders end with the member.
    ///
    /// # Errors
    /// As [`Self::work`].
    pub fn stand_by(&self, skills: &[Skill]) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        self.open_seat(|tasks, node, now| tasks.stand_by(node, now, skills))
    }

    fn open_seat(
        &self,
        open: impl FnOnce(&mut Tasks, &mut Node<P>, Instant) -> Result<u64, KvError>,
    ) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        let mut clients = lock(&self.0.tasks);
        if clients.is_closed {
            return Err(KvError::Leaving);
        }
        let seat = self.with(open)?;
        let (to, orders) = mpsc::unbounded_channel();
        clients.seats.insert(seat, to);
        Ok((seat, orders))
    }

    /// Removes a worker. Its running tasks start elsewhere if they may.
    pub fn stop_work(&self, seat: u64) {
        lock(&self.0.tasks).seats.remove(&seat);
        if let Err(error) = self.with(|tasks, node, now| tasks.stop_work(node, now, seat)) {
            tracing::warn!("cannot withdraw the advert for tasks: {error}");
        }
    }

    /// Reports each change of a task from now on. Only the member that has submitted a task hears of its changes.
    pub fn watch(&self, id: TaskId) -> Watch<P> {
        let changes = lock(&self.0.tasks).watched.entry(id).or_default().subscribe();
        Watch { queue: self.clone(), id, changes }
    }

    /// Gets a task from its owner, unless that is this member. Returns whether it is another one. Without an answer in
    /// six seconds, this member keeps what it knows itself.
    pub async fn fetch(&self, id: TaskId) -> bool {
        let mut changes = self.watch(id);
        if !self.with(|tasks, node, now| tasks.fetch(node, now, id)) {
            return false;
        }
        let answered = async {
            while self.with(|tasks, _, _| tasks.is_fetching(id)) {
                changes.changed().await;
            }
        };
        self.0.runtime.timeout(FETCH, answered).await;
        true
    }
}

/// The changes of one task, from [`Queue::watch`].
pub struct Watch<P: Address = SocketAddr> {
    queue: Queue<P>,
    id: TaskId,
    changes: watch::Receiver<()>,
}

impl<P: Address> Watch<P> {
    /// Waits for the next change. Cancel safe.
    pub async fn changed(&mut self) {
        // The sender stays in the list for as long as somebody watches.
        _ = self.changes.changed().await;
    }
}

impl<P: Address> Drop for Watch<P> {
    fn drop(&mut self) {
        let mut clients = lock(&self.queue.0.tasks);
        if clients.watched.get(&self.id).is_some_and(|to| to.receiver_count() < 2) {
            clients.watched.remove(&self.id);
        }
    }
}
