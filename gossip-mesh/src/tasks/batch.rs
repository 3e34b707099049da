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
use super::submission::Submission;
use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::transport::Address;

/// How long a submitter waits for a new task to become safe. The failure of a replica is detected sooner than that.
const SAFE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a submitter with an idempotency key checks whether duplicates can be recognised yet.
const DUPLICATE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the owners of tasks from other members are asked for their state.
const FOREIGN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// An update on one task of a [`Batch`]. If no field is set, its worker has reported progress or streamed
/// output.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Update {
    /// `Ok` once the task is on disk and replicated, or the reason why it is not. This is set for each task within
    /// 20 s. After [`ErrorKind::Timeout`] the task still runs, and may still become durable.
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
    duplicates: Vec<bool>,
    refusal: Option<SubmitError>,
    follower: Arc<Follower>,
    /// The tasks for which [`Update::safe`] has not been reported yet.
    pending: BTreeSet<TaskId>,
    /// When the pending tasks are reported as timed out.
    deadline: Instant,
    /// The unfinished tasks from other members that idempotency keys have returned. No event tells of their ends.
    foreign: BTreeSet<TaskId>,
    /// When their owners are asked next.
    poll_at: Instant,
}

impl<P: Address> Queue<P> {
    /// Like [`Self::submit_all`], once duplicates can be recognised and there is memory for the first input.
    ///
    /// # Errors
    /// Returns the same errors as [`Submission::check`]. Nothing is submitted then.
    pub async fn enqueue_all(&self, submissions: Vec<Submission>) -> Result<Option<Batch<P>>> {
        let mut all = Vec::with_capacity(submissions.len());
        for submission in submissions {
            let may_be_repeated = submission.may_be_repeated;
            let (task, extras) = submission.into_parts()?;
            if may_be_repeated {
                self.await_original(&extras).await;
            }
            all.push((task, extras));
        }
        self.room_for_input(all.first().map_or(0, |(task, _)| task.payload.len())).await;
        Ok(self.submit_all(all))
    }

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

    /// Submits tasks in order, up to the first one that is rejected. Messages and disk writes are batched. `None` means
    /// that the member is leaving.
    pub fn submit_all(&self, all: impl IntoIterator<Item = (Task, Extras)>) -> Option<Batch<P>> {
        let mut ids = Vec::new();
        let mut duplicates = Vec::new();
        let follower = Arc::default();
        let mut clients = lock(&self.0.tasks);
        if clients.is_closed {
            return None;
        }
        let submitted = self.with(|tasks, node, now| {
            for (task, extras) in all {
                let is_duplicate = tasks.earlier_task(&task, &extras).is_some();
                ids.push(tasks.submit_with(node, now, task, extras)?);
                duplicates.push(is_duplicate);
            }
            Ok(())
        });

        for id in &ids {
            clients.followers.entry(*id).or_default().push(Arc::clone(&follower));
        }
        let (me, now) = self.0.handle.inspect(|node, now| (node.identity().id, now));
        Some(Batch {
            queue: self.clone(),
            pending: ids.iter().copied().collect(),
            deadline: now + SAFE_TIMEOUT,
            foreign: ids.iter().copied().filter(|id| id.origin.id != me).collect(),
            poll_at: now,
            ids,
            duplicates,
            refusal: submitted.err(),
            follower,
        })
    }

    /// Records that a task was resubmitted as `retry`.
    pub fn set_retried_as(&self, id: TaskId, retry: TaskId) {
        self.with(|tasks, node, now| tasks.set_retried_as(node, now, id, retry));
    }

    fn now(&self) -> Instant {
        self.0.handle.inspect(|_, now| now)
    }
}

impl<P: Address> Batch<P> {
    /// Returns the ids of the tasks that were accepted, in their order.
    pub fn ids(&self) -> &[TaskId] {
        &self.ids
    }

    /// Returns for each of [`Self::ids`] whether an idempotency key matched an earlier task.
    pub fn duplicates(&self) -> &[bool] {
        &self.duplicates
    }

    /// Returns why the first task after the accepted ones was rejected, if one was.
    pub fn refusal(&self) -> Option<SubmitError> {
        self.refusal
    }

    /// Waits for updates, and returns all since the last call. `None` means that the member has stopped. This method is
    /// cancel safe.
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
            let deadline = (!self.pending.is_empty()).then_some(self.deadline);
            let poll_at = (!self.foreign.is_empty()).then_some(self.poll_at);
            let Some(wake_at) = deadline.into_iter().chain(poll_at).min() else {
                notified.await;
                continue;
            };
            if self.queue.0.runtime.timeout(wake_at.since(self.queue.now()), notified).await.is_some() {
                continue;
            }
            if deadline == Some(wake_at) {
                self.time_out();
            } else {
                self.poll_foreign();
            }
        }
    }

    fn time_out(&self) {
        for id in &self.pending {
            self.follower.update(*id, |update| _ = update.safe.get_or_insert_with(|| Err(timeout_error(*id))));
        }
    }

    /// Reports the tasks from other members that have ended or are forgotten, and asks for the state of the rest.
    fn poll_foreign(&mut self) {
        self.queue.with(|tasks, node, now| {
            self.poll_at = now + FOREIGN_POLL_INTERVAL;
            self.foreign.retain(|id| {
                let is_open = tasks.get(*id).map_or_else(|| tasks.is_fetching(*id), |record| !record.has_ended());
                if is_open {
                    tasks.fetch(node, now, *id);
                } else {
                    self.follower.update(*id, |update| update.has_ended = true);
                }
                is_open
            });
        });
    }

    /// Waits until each task is on disk and replicated, for 20 s at most. Returns the outcomes in the order of
    /// [`Self::ids`].
    pub async fn safe(mut self) -> Vec<Result<TaskId>> {
        let mut outcomes = BTreeMap::new();
        while !self.pending.is_empty()
            && let Some(updates) = self.next().await
        {
            outcomes.extend(updates.into_iter().filter_map(|(id, update)| Some((id, update.safe?))));
        }
        let stopped = |id| {
            self.queue.0.runtime.explain(Error {
                message: format!("the member stopped before all copies of the task {id} were made"),
                ..Error::interrupted()
            })
        };
        self.ids.iter().map(|id| outcomes.get(id).cloned().unwrap_or_else(|| Err(stopped(id))).map(|()| *id)).collect()
    }
}

fn timeout_error(id: TaskId) -> Error {
    Error::new(ErrorKind::Timeout, format!("the task {id} was submitted, but not all copies were made in time"))
        .hint("it will still run, so do not submit it again")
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
