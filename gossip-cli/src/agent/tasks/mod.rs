//! Tasks of this agent: what clients submit, and what programs on this machine run.

mod row;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use gossip_core::Node;
use gossip_core::kv::KvError;
use gossip_tasks::{News, Skill, SubmitError, Task, TaskId, Tasks};
use tokio::sync::{mpsc, oneshot, watch};

use crate::agent::member::MemberHandle;
use crate::exit::Failure;
pub(super) use row::{counts, row, worker};

/// Something for a program that runs tasks.
#[derive(Debug)]
pub(super) enum Order {
    Run { id: TaskId, start: u32, task: Task },
    Stop(TaskId),
}

type Safe = oneshot::Receiver<Result<(), Failure>>;

/// The tasks of this agent. Cheap to clone.
#[derive(Clone)]
pub(super) struct Desk {
    member: MemberHandle,
    clients: Arc<Mutex<Clients>>,
}

/// Clients that wait for news.
#[derive(Debug, Default)]
struct Clients {
    /// Programs that run tasks, by the number of their seat.
    seats: HashMap<u64, mpsc::UnboundedSender<Order>>,
    /// Clients whose task is not safe yet.
    submitters: HashMap<TaskId, oneshot::Sender<Result<(), Failure>>>,
    /// Notified when the task has changed.
    watched: HashMap<TaskId, watch::Sender<()>>,
    /// Whether the agent is stopping.
    is_closed: bool,
}

impl Desk {
    pub(super) fn new(member: MemberHandle) -> Self {
        Self { member, clients: Arc::default() }
    }

    /// Locks the tasks and the node. `f` must not call the desk.
    pub(super) fn with<R>(&self, f: impl FnOnce(&mut Tasks, &mut Node<SocketAddr>, gossip_core::Instant) -> R) -> R {
        self.member.with(|services, node, now| f(services.tasks(), node, now))
    }

    /// Submits a task. The channel tells when it is safe. `None` means that the agent is stopping.
    pub(super) fn submit(&self, task: Task) -> Result<Option<(TaskId, Safe)>, SubmitError> {
        // The news must not come before the client is in the list.
        let mut clients = self.clients();
        if clients.is_closed {
            return Ok(None);
        }
        let id = self.with(|tasks, node, now| tasks.submit(node, now, task))?;
        let (to, safe) = oneshot::channel();
        clients.submitters.insert(id, to);
        Ok(Some((id, safe)))
    }

    /// Takes no more tasks, and answers those that are not safe yet, so that their submitters get the ids.
    pub(super) fn close(&self) {
        let mut clients = self.clients();
        clients.is_closed = true;
        clients.submitters.clear();
    }

    /// Lets a program run tasks: as many at a time as there are slots. Without slots it reserves a single task.
    /// Returns the number of its seat.
    pub(super) fn work(
        &self,
        skills: &[Skill],
        slots: Option<u16>,
    ) -> Result<(u64, mpsc::UnboundedReceiver<Order>), KvError> {
        let mut clients = self.clients();
        let seat = self.with(|tasks, node, now| match slots {
            Some(slots) => tasks.work(node, now, skills, slots),
            None => tasks.reserve(node, now, skills),
        })?;
        let (to, orders) = mpsc::unbounded_channel();
        clients.seats.insert(seat, to);
        Ok((seat, orders))
    }

    /// The program of a seat is gone.
    pub(super) fn stop_work(&self, seat: u64) {
        self.clients().seats.remove(&seat);
        if let Err(error) = self.with(|tasks, node, now| tasks.stop_work(node, now, seat)) {
            tracing::warn!("cannot withdraw the advert for tasks: {error}");
        }
    }

    /// Reports each change of a task from now on.
    pub(super) fn watch(&self, id: TaskId) -> Watch {
        let changes = self.clients().watched.entry(id).or_default().subscribe();
        Watch { desk: self.clone(), id, changes }
    }

    /// Passes news to the client that waits for them. A client that is gone needs none.
    pub(super) fn deliver(&self, news: News) {
        let mut clients = self.clients();
        match news {
            News::Run { seat, id, start, task } => {
                clients.seats.get(&seat).map(|to| to.send(Order::Run { id, start, task }));
            }
            News::Stop { seat, id } => _ = clients.seats.get(&seat).map(|to| to.send(Order::Stop(id))),
            News::Kept(id) => _ = clients.submitters.remove(&id).map(|to| to.send(Ok(()))),
            News::Changed(id) | News::Progress(id) | News::Ended(id) | News::Fetched(id) => {
                if let Some(to) = clients.watched.get(&id) {
                    to.send_replace(());
                }
            }
            // The member obtains permits by itself.
            News::MayStart { .. } => (),
        }
    }

    /// Tells a submitter that its task is not on this agent's disk.
    pub(super) fn refuse(&self, id: TaskId, reason: &str) {
        let failure = Failure::failed(format!("the task {id} is in the cluster but not on this disk: {reason}"))
            .hint("make room or repair the data folder: the agent keeps trying to write it");
        _ = self.clients().submitters.remove(&id).map(|to| to.send(Err(failure)));
    }

    /// Ends the streams of all programs that run tasks.
    pub(super) fn dismiss_workers(&self) {
        self.clients().seats.clear();
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reports the changes of one task.
pub(super) struct Watch {
    desk: Desk,
    id: TaskId,
    changes: watch::Receiver<()>,
}

impl Watch {
    /// Waits for the next change.
    pub(super) async fn changed(&mut self) {
        // The sender stays in the list for as long as somebody watches.
        _ = self.changes.changed().await;
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let mut clients = self.desk.clients();
        if clients.watched.get(&self.id).is_some_and(|to| to.receiver_count() < 2) {
            clients.watched.remove(&self.id);
        }
    }
}
