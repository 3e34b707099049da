//! Health checks for the task queue: unreachable workers, tasks without an eligible worker, and under-replicated tasks.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::replica::synced::Missing;
use crate::store::Role;
use crate::task::Record;
use crate::tasks::Tasks;

/// Time after which a copy in flight counts as missing.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a backlog without a worker is reported. Workers often start slightly later than submitters.
const NO_WORKER_REPORT_DELAY: Duration = Duration::from_secs(10);
/// Time after its timeout at which a run is reported. Its worker first gives it a grace period to stop.
const OVERDUE_REPORT_DELAY: Duration = Duration::from_secs(60);

/// A problem with the task queue, from [`Tasks::troubles`], [`Tasks::lack_of_workers`] or [`Tasks::held_tasks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trouble {
    /// A live member advertises workers but does not acknowledge offers or tasks. It is probed until it responds.
    UnreachableWorker {
        /// The member.
        worker: NodeId,
        /// When the first message to it failed.
        since: Instant,
    },
    /// Unfinished tasks that this member owns are under-replicated, because replicas are down, full or unresponsive.
    /// Members that have left the cluster do not count as missing.
    TooFewCopies {
        /// Number of such tasks.
        tasks: usize,
        /// When the first of them lost a copy.
        since: Instant,
    },
    /// Tasks that this member owns are waiting, and either no live worker meets their needs or all that do are paused
    /// by CPU load.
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
    /// Ended tasks were dropped before the end of their retention time, for lack of memory or disk space.
    Dropped {
        /// Number of tasks whose result is gone, apart from their [receipt](Tasks::receipt).
        results: usize,
        /// Number of tasks that were evicted entirely, including their idempotency keys.
        tasks: usize,
        /// When the first of them was dropped.
        since: Instant,
    },
}

impl Trouble {
    /// Returns when the problem began.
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
    /// Returns the task queue's problems. The list is empty if it is healthy.
    pub fn troubles<P: Peer>(&self, node: &Node<P>, now: Instant) -> Vec<Trouble> {
        let workers = self.unreachable_workers().map(|(worker, since)| Trouble::UnreachableWorker { worker, since });
        workers.chain(self.lack_of_copies(node, now)).collect()
    }

    fn lack_of_copies<P: Peer>(&self, node: &Node<P>, now: Instant) -> Option<Trouble> {
        let wanted = self.promised_copies(node, |status| status != Status::Left);
        let is_overdue = |missing: &&Missing| missing.is_refused || missing.since + COPY_TIMEOUT <= now;
        let missing_since = |record: &Record| {
            let since = record.missing_copies.iter().filter(is_overdue).map(|missing| missing.since).min()?;
            Some(since.max(record.submitted))
        };

        let mut tasks = 0;
        let mut beginnings = Vec::new();
        for log in self.store.logs.values().filter(|log| log.role != Role::Replica && log.unfinished_count > 0) {
            let under_replicated = log.under_replicated.iter().filter_map(|number| log.records.get(number));
            let overdue: Vec<Instant> = under_replicated.filter_map(missing_since).collect();
            beginnings.extend(overdue.iter().min().copied());

            if log.other_keepers.len() < wanted {
                // All unfinished tasks are affected. Records are numbered in the order of their submission.
                tasks += log.unfinished_count;
                let changed_at = self.replica.keeper_count_changed_at().unwrap_or(Instant::ZERO);
                let oldest = log.by_skill.first_unfinished().and_then(|number| log.records.get(&number));
                beginnings.extend(oldest.map(|record| record.submitted.max(changed_at)));
            } else {
                tasks += overdue.len();
            }
        }
        beginnings.into_iter().min().map(|since| Trouble::TooFewCopies { tasks, since })
    }

    /// Returns the live workers that still run tasks of this member a minute after their timeout, each with the time at
    /// which its first timeout expired. Only the worker can stop a run, so its process may be frozen.
    pub fn overdue_workers(&self, now: Instant) -> BTreeMap<NodeId, Instant> {
        let mut workers = BTreeMap::new();
        for record in self.store.running().filter(|id| self.store.owns(id.origin)).filter_map(|id| self.store.get(id)) {
            let (Some(timeout), Some(worker)) = (record.task.timeout, record.worker()) else { continue };
            let is_overdue = now.since(record.since).saturating_sub(timeout) >= OVERDUE_REPORT_DELAY;
            if is_overdue && self.cluster.is_live_generation(worker) {
                let deadline = record.since + timeout;
                let since = workers.entry(worker.id).or_insert(deadline);
                *since = deadline.min(*since);
            }
        }
        workers
    }

    /// Returns [`Trouble::NoWorker`] if there are such tasks. [`Tasks::troubles`] does not include it, because the task
    /// layer itself is healthy.
    pub fn lack_of_workers(&self, now: Instant) -> Option<Trouble> {
        let reported = self.backlogs_without_worker().filter(|(_, since)| *since + NO_WORKER_REPORT_DELAY <= now);
        let total = reported.reduce(|(sum, first), (tasks, since)| (sum + tasks, first.min(since)));
        total.map(|(tasks, since)| Trouble::NoWorker { tasks, since })
    }
}
