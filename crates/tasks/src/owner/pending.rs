//! The state of starts that wait for their permit, or have it and wait for a worker.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::task::{Skill, TaskId};

/// Time for which a worker's request waits for permits. The worker keeps its slots free for longer than that.
pub(super) const REQUEST_HOLD_TIME: Duration = Duration::from_secs(3);

/// A worker's request, and the tasks that were taken out of the queue for it.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) worker: Identity,
    pub(super) skill: Skill,
    pub(super) tasks: Vec<TaskId>,
    pub(super) since: Instant,
}

/// A permit that this member has asked for, and has not used.
#[derive(Debug, Default)]
pub(super) struct Start {
    /// When the permit was asked for, or granted.
    pub(super) since: Instant,
    pub(super) is_granted: bool,
    /// The number of the save that has the claim.
    pub(super) save: u64,
    /// The replicas that were sent the claim since the last review.
    pub(super) asked: Vec<NodeId>,
    /// The replicas that have saved the claim, and know no rival.
    pub(super) confirmed: Vec<NodeId>,
    /// The former keepers that have dropped their copy.
    pub(super) without_copy: BTreeSet<NodeId>,
}

/// Counts the batches of changes for the disk.
#[derive(Debug, Default)]
pub(crate) struct Saves {
    pub(super) begun: u64,
    /// The last batch that the disk has stored or refused.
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
    /// The requests that wait for permits, by their workers.
    pub(super) requests: BTreeMap<NodeId, Request>,
    /// Live replicas that do not confirm claims.
    pub(super) silent: BTreeSet<NodeId>,
    /// The claims of other owners that this member confirms after a save, with the number of that save.
    pub(super) responses: BTreeMap<(NodeId, TaskId), u64>,
    pub(crate) saves: Saves,
    /// See [`crate::Tasks::support_claims`].
    pub(crate) has_driver_support: bool,
    /// When claims are sent again, and time limits are checked.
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

    /// The tasks whose permit takes so long that no request waits for it any more.
    pub(super) fn overdue(&self, now: Instant) -> impl Iterator<Item = TaskId> {
        let is_overdue = move |start: &Start| !start.is_granted && start.since + REQUEST_HOLD_TIME <= now;
        self.by_task.iter().filter(move |(_, start)| is_overdue(start)).map(|(id, _)| *id)
    }
}
