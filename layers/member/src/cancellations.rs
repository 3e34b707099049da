//! Tracks task cancellations until their outcome is known.
//!
//! A task counts as cancelled once its owner has ended it and this member has persisted that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Record, TaskId, Tasks};

/// Interval between status requests to the owner, which may receive the cancellation and a request in either order.
const QUERY_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum time to wait for the owner. A failed owner is replaced sooner than this.
const OWNER_TIMEOUT: Duration = Duration::from_secs(20);
/// Time between two attempts to cancel the tasks of an expelled member.
const ENFORCE_INTERVAL: Duration = Duration::from_secs(10);

/// The reason why a task may still run after [`Services::cancel_task`](crate::Services::cancel_task).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CancelError {
    /// The task's owner did not confirm the cancellation in time.
    Unconfirmed,
    /// The task has ended, but this member could not persist that, for the given reason. The write is retried.
    NotSaved(String),
}

#[derive(Debug)]
struct Cancellation {
    query_at: Instant,
    deadline: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Cancellations {
    open: BTreeMap<TaskId, Cancellation>,
    /// Cancellations whose outcome is known and is waiting to be persisted.
    completed: Vec<(TaskId, Result<(), CancelError>)>,
    /// The tasks whose cancellation is repeated until they have ended, and when that is next due.
    enforced: BTreeSet<TaskId>,
    enforce_at: Option<Instant>,
}

impl Cancellations {
    pub(crate) fn begin<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant, id: TaskId) {
        tasks.cancel(node, now, id);
        tasks.fetch(node, now, id);
        self.open.entry(id).or_insert(Cancellation { query_at: now + QUERY_INTERVAL, deadline: now + OWNER_TIMEOUT });
        self.check(tasks, id);
    }

    /// Cancels tasks that this member holds, without a deadline and without reporting an outcome. A single request may
    /// be lost, for example while this member takes an expelled machine for the owner.
    pub(crate) fn enforce<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant, ids: &[TaskId]) {
        self.enforced.extend(ids);
        self.enforced.retain(|id| tasks.get(*id).is_some_and(|record| !record.has_ended()));
        for id in &self.enforced {
            tasks.cancel(node, now, *id);
        }
        self.enforce_at = (!self.enforced.is_empty()).then(|| now + ENFORCE_INTERVAL);
    }

    /// Completes a cancellation if its task has ended or is unknown to all members.
    pub(crate) fn check(&mut self, tasks: &Tasks, id: TaskId) {
        let is_over = || tasks.get(id).map_or_else(|| !tasks.is_fetching(id), Record::has_ended);
        if self.open.contains_key(&id) && is_over() {
            self.open.remove(&id);
            self.completed.push((id, Ok(())));
        }
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, tasks: &mut Tasks, node: &mut Node<P>, now: Instant) {
        if self.enforce_at.is_some_and(|at| at <= now) {
            self.enforce(tasks, node, now, &[]);
        }

        let due: Vec<TaskId> = self.open.iter().filter(|(_, it)| it.query_at <= now).map(|(id, _)| *id).collect();
        for id in due {
            self.check(tasks, id);
            let Some(cancel) = self.open.get_mut(&id) else { continue };
            cancel.query_at = now + QUERY_INTERVAL;
            if cancel.deadline <= now {
                self.open.remove(&id);
                self.completed.push((id, Err(CancelError::Unconfirmed)));
            } else if !tasks.is_fetching(id) {
                // The task's owner may have changed.
                tasks.cancel(node, now, id);
                tasks.fetch(node, now, id);
            }
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.open.values().map(|cancel| cancel.query_at).chain(self.enforce_at).min()
    }

    pub(crate) fn has_outcome(&self) -> bool {
        !self.completed.is_empty()
    }

    /// Returns the next outcome. Must only be called while no task change is waiting to be persisted.
    pub(crate) fn poll(&mut self, disk_error: Option<&str>) -> Option<(TaskId, Result<(), CancelError>)> {
        let (id, result) = self.completed.pop()?;
        let saved = disk_error.map_or(Ok(()), |reason| Err(CancelError::NotSaved(reason.into())));
        Some((id, result.and(saved)))
    }
}
