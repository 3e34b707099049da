//! Tasks that are submitted together, and the events that their submitter waits for.
//!
//! A task is *safe* once it is on this member's disk and the reachable replicas have responded to their copies.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_core::Instant;
use gossip_tasks::{Extras, SubmitError, Task, TaskId};
use tokio::sync::Notify;

use super::Queue;
use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::transport::Address;

/// How long a submitter waits for a new task to become safe. The failure of a replica is detected sooner than that.
const SAFE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a submitter with an idempotency key checks whether duplicates can be recognised yet.
const DUPLICATE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// An update on one task of a [`Batch`]. If no field is set, its worker has reported progress or streamed
/// output.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Update {
    /// `Ok` once the task is on disk and has its copies, or the reason why it is not. This is set for each task within
    /// 20 s. After [`ErrorKind::Timeout`] the task still runs, and may still become safe.
    pub safe: Option<Result<()>>,
    /// The task has ended.
    pub has_ended: bool,
}

/// Collects the events for one batch, merged into at most one update for each task.
#[derive(Debug, Default)]
pub(super) struct Follower {
    updates: Mutex<BTreeMap<TaskId, Update>>,
    notify: Notify,
}

impl Follower {
    pub(super) fn update(&self, id: TaskId, change: impl FnOnce(&mut Update)) {
        change(lock(&self.updates).entry(id).or_default());
        self.wake();
    }

    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }
}

/// The tasks of [`Queue::submit_all`]. Dropping this does not cancel them.
pub struct Batch<P: Address = SocketAddr> {
    queue: Queue<P>,
    ids: Vec<TaskId>,
    refusal: Option<SubmitError>,
    follower: Arc<Follower>,
    /// The tasks for which [`Update::safe`] has not been reported yet.
    pending: BTreeSet<TaskId>,
    /// When the pending tasks are reported as timed out.
    deadline: Instant,
}

impl<P: Address> Queue<P> {
    /// Waits until a task with an idempotency key can be submitted without the risk of a duplicate.
    ///
    /// In its first six seconds, a member may not have its earlier tasks back from their replicas. A caller that has
    /// just generated the key need not wait.
    pub async fn await_original(&self, extras: &Extras) {
        if *extras == Extras::default() {
            return;
        }
        let must_wait = || !self.0.services.with(|services, _, now| services.may_submit(now, extras));
        while must_wait() && !self.0.handle.is_closed() {
            self.0.runtime.sleep(DUPLICATE_POLL_INTERVAL).await;
        }
    }

    /// Submits tasks in their order, up to the first one that is refused. They share their messages and their write to the
    /// disk. `None` means that the member is leaving.
    pub fn submit_all(&self, all: impl IntoIterator<Item = (Task, Extras)>) -> Option<Batch<P>> {
        let mut ids = Vec::new();
        let follower = Arc::default();
        let mut clients = lock(&self.0.tasks);
        if clients.is_closed {
            return None;
        }
        let submitted = self.with(|tasks, node, now| {
            all.into_iter()
                .try_for_each(|(task, extras)| tasks.submit_with(node, now, task, extras).map(|id| ids.push(id)))
        });

        for id in &ids {
            clients.followers.entry(*id).or_default().push(Arc::clone(&follower));
        }
        let pending = ids.iter().copied().collect();
        let deadline = self.now() + SAFE_TIMEOUT;
        Some(Batch { queue: self.clone(), ids, refusal: submitted.err(), follower, pending, deadline })
    }

    fn now(&self) -> Instant {
        self.0.handle.inspect(|_, now| now)
    }
}

impl<P: Address> Batch<P> {
    /// The ids of the tasks that were accepted, in their order.
    pub fn ids(&self) -> &[TaskId] {
        &self.ids
    }

    /// Returns why the first task after the accepted ones was refused, if one was.
    pub fn refusal(&self) -> Option<SubmitError> {
        self.refusal
    }

    /// Waits for updates, and returns all since the last call. `None` means that the member has stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<BTreeMap<TaskId, Update>> {
        loop {
            let is_closed = lock(&self.queue.0.tasks).is_closed;
            let updates = std::mem::take(&mut *lock(&self.follower.updates));
            if is_closed || !updates.is_empty() {
                for (id, _) in updates.iter().filter(|(_, update)| update.safe.is_some()) {
                    self.pending.remove(id);
                }
                return Some(updates).filter(|updates| !updates.is_empty());
            }

            let notified = self.follower.notify.notified();
            if self.pending.is_empty() {
                notified.await;
            } else if self.queue.0.runtime.timeout(self.deadline.since(self.queue.now()), notified).await.is_none() {
                for id in &self.pending {
                    self.follower.update(*id, |update| _ = update.safe.get_or_insert_with(|| Err(timeout_error(*id))));
                }
            }
        }
    }

    /// Waits until each task is on disk and has its copies, for 20 s at most. Returns the outcomes in the order of
    /// [`Self::ids`].
    pub async fn safe(mut self) -> Vec<Result<TaskId>> {
        let mut outcomes = BTreeMap::new();
        while !self.pending.is_empty()
            && let Some(updates) = self.next().await
        {
            outcomes.extend(updates.into_iter().filter_map(|(id, update)| Some((id, update.safe?))));
        }
        let stopped = |id| Error {
            message: format!("the member stopped before the task {id} had all copies"),
            ..Error::interrupted()
        };
        self.ids.iter().map(|id| outcomes.get(id).cloned().unwrap_or_else(|| Err(stopped(id))).map(|()| *id)).collect()
    }
}

fn timeout_error(id: TaskId) -> Error {
    Error::new(ErrorKind::Timeout, format!("the task {id} was submitted, but not all copies were made in time"))
        .hint("it runs all the same, so do not submit it again")
}

impl<P: Address> Drop for Batch<P> {
    fn drop(&mut self) {
        let mut clients = lock(&self.queue.0.tasks);
        for id in &self.ids {
            let Some(followers) = clients.followers.get_mut(id) else { continue };
            followers.retain(|other| !Arc::ptr_eq(other, &self.follower));
            if followers.is_empty() {
                clients.followers.remove(id);
            }
        }
    }
}
