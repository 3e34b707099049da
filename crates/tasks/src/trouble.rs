//! Health: workers that cannot be reached, tasks that nobody can take, and tasks with too few copies.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::replica::synced::Missing;
use crate::store::Role;
use crate::task::{Record, State, TaskId};
use crate::tasks::Tasks;

/// A copy that is on its way counts as missing after this time.
const COPY_TIME: Duration = Duration::from_secs(10);
/// A task without a worker is a trouble after this time. Workers often start a little later than their submitters.
const WORKER_TIME: Duration = Duration::from_secs(10);

/// Something that does not work, from [`Tasks::troubles`], [`Tasks::lack_of_workers`] or [`Tasks::held_tasks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// A live member advertises work, but does not acknowledge offers or tasks. It is probed until it answers.
    UnreachableWorker {
        /// The member.
        worker: NodeId,
        /// When the first message to it was given up.
        since: Instant,
    },
    /// Unfinished tasks that this member owns have too few copies, because keepers are down, full or silent. Members
    /// that have left the cluster are not missed here.
    TooFewCopies {
        /// Number of such tasks.
        tasks: usize,
        /// When the first of them lost a copy.
        since: Instant,
    },
    /// Tasks that this member owns wait, and no live worker meets their needs, or all that do are hot.
    NoWorker {
        /// Number of such tasks.
        tasks: usize,
        /// When the first of them began to wait.
        since: Instant,
    },
    /// Tasks are [held](Tasks::is_held).
    Held {
        /// Number of such tasks.
        tasks: usize,
        /// When the first of them was held.
        since: Instant,
    },
    /// Ended tasks did not fit into the memory for their usual time.
    Dropped {
        /// Number of tasks that have left a [receipt](Tasks::receipt).
        results: usize,
        /// Number of tasks that were forgotten, with their idempotency keys.
        tasks: usize,
        /// When the first of them was dropped.
        since: Instant,
    },
}

impl Trouble {
    /// When the trouble began.
    pub fn since(&self) -> Instant {
        match self {
            Self::UnreachableWorker { since, .. }
            | Self::TooFewCopies { since, .. }
            | Self::NoWorker { since, .. }
            | Self::Dropped { since, .. }
            | Self::Held { since, .. } => *since,
        }
    }
}

impl Tasks {
    /// Everything that does not work. Empty if all is well. Looks at each task that this member owns.
    pub fn troubles<P: Peer>(&self, node: &Node<P>, now: Instant) -> Vec<Trouble> {
        let workers = self.unreachable_workers().map(|(worker, since)| Trouble::UnreachableWorker { worker, since });
        let wanted = self.promised_copies(node, |status| status != Status::Left);
        let mut short = Vec::new();
        for log in self.store.logs.values().filter(|log| log.role != Role::Replica && log.unfinished_count > 0) {
            let too_few = (log.other_keepers.len() < wanted).then_some(self.replica.keeper_count_changed_at());
            let counts = |missing: &&Missing| missing.is_refused || missing.since + COPY_TIME <= now;
            let short_since = |record: &Record| {
                let missing = record.missing_copies.iter().filter(counts).map(|missing| Some(missing.since));
                missing.chain(too_few).min().map(|since| since.unwrap_or(record.submitted).max(record.submitted))
            };
            short.extend(log.records.values().filter(|record| !record.has_ended()).filter_map(short_since));
        }
        let copies = short.iter().min().map(|since| Trouble::TooFewCopies { tasks: short.len(), since: *since });
        workers.chain(copies).collect()
    }

    /// Returns [`Trouble::NoWorker`], if there are such tasks. [`Tasks::troubles`] leaves it out: the layer itself
    /// works then.
    pub fn lack_of_workers(&self, now: Instant) -> Option<Trouble> {
        let owned = self.store.logs.iter().filter(|(_, log)| log.role == Role::Owner && log.unfinished_count > 0);
        let tasks = owned.flat_map(|(origin, log)| {
            log.records.iter().map(|(number, record)| (TaskId { origin: *origin, number: *number }, record))
        });
        let waiting = tasks.filter(|(id, record)| {
            let is_queued = record.state == State::Waiting && self.retry_at(*id).is_none() && !self.is_deferred(*id);
            is_queued && record.since + WORKER_TIME <= now
        });
        let hopeless = waiting.filter(|(id, record)| {
            self.candidates(*id).iter().all(|worker| self.is_hot_for(*worker, &record.task.skill))
        });
        let beginnings: Vec<Instant> = hopeless.map(|(_, record)| record.since).collect();
        beginnings.iter().min().map(|since| Trouble::NoWorker { tasks: beginnings.len(), since: *since })
    }
}
