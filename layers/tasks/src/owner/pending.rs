//! The owner's state for task starts that are waiting for a permit, or that have one and are waiting for a worker.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::task::{Skill, TaskId};

/// How long a worker's request waits for permits. The worker keeps its slots reserved for longer than this.
pub(super) const REQUEST_HOLD_TIME: Duration = Duration::from_secs(3);

/// A worker's request, and the tasks that were taken out of the queue for it.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) worker: Identity,
    pub(super) skill: Skill,
    pub(super) tasks: Vec<TaskId>,
    pub(super) since: Instant,
}

/// A permit that this member has requested and not yet used.
#[derive(Debug, Default)]
pub(super) struct Start {
    /// When the permit was requested or granted.
    pub(super) since: Instant,
    pub(super) is_granted: bool,
    /// The number of the save that contains the claim.
    pub(super) save: u64,
    /// The replicas that were sent the claim since the last review.
    pub(super) asked: Vec<NodeId>,
    /// The replicas that have persisted the claim and know of no competing one.
    pub(super) confirmed: Vec<NodeId>,
    /// The former replicas that have dropped their copy.
    pub(super) without_copy: BTreeSet<NodeId>,
}

/// Sequence numbers of the batches of changes written to disk.
#[derive(Debug, Default)]
pub(crate) struct Saves {
    pub(super) begun: u64,
    /// The last batch whose write has succeeded or failed.
    pub(super) finished: u64,
    pub(super) stored: u64,
}

impl Saves {
    pub(crate) fn begin(&mut self) {
        self.begun += 1;
    }
}

#[derive(Debug, Default)]
pub(crate) struct PendingStarts {
    pub(super) by_task: BTreeMap<TaskId, Start>,
    /// The requests that are waiting for permits, by worker.
    pub(super) requests: BTreeMap<NodeId, Request>,
    /// Live replicas that do not confirm claims.
    pub(super) silent: BTreeSet<NodeId>,
    /// Other owners' claims to confirm, each with the number of the save that must finish first.
    pub(super) responses: BTreeMap<(NodeId, TaskId), u64>,
    pub(crate) saves: Saves,
    /// See [`crate::Tasks::support_claims`].
    pub(crate) has_driver_support: bool,
    /// When to resend claims and check timeouts.
    pub(super) review_at: Option<Instant>,
}

impl PendingStarts {
    pub(super) fn forget(&mut self, member: NodeId) {
        self.silent.remove(&member);
        self.by_task.values_mut().for_each(|start| start.confirmed.retain(|replica| *replica != member));
    }

    pub(super) fn is_awaited(&self, id: TaskId) -> bool {
        self.by_task.get(&id).is_some_and(|start| !start.is_granted)
    }

    pub(super) fn is_requested(&self, id: TaskId) -> bool {
        self.requests.values().any(|request| request.tasks.contains(&id))
    }

    /// Returns the tasks whose permit has taken so long that no request is waiting for it any more.
    pub(super) fn overdue(&self, now: Instant) -> impl Iterator<Item = TaskId> {
        let is_overdue = move |start: &Start| !start.is_granted && start.since + REQUEST_HOLD_TIME <= now;
        self.by_task.iter().filter(move |(_, start)| is_overdue(start)).map(|(id, _)| *id)
    }
}
