//! Handles runs whose member has failed or left while the worker process may still be running.
//!
//! The owner waits for that member to restart and [adopt](crate::worker::pools) the runs. Until then, their tasks count
//! as running.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, NodeId};

use super::starts::AssignFailure;
use crate::task::{Adoption, Record, TaskId};
use crate::tasks::Tasks;

/// Time for a member to restart and for its worker processes to reconnect. It also delays the retry of tasks on a
/// machine that has failed.
const ADOPTION_TIMEOUT: Duration = Duration::from_secs(20);
/// Replicas learn of an adoptable run within this time. Most short runs have ended by then, and so need no extra copy.
const REPLICATION_DELAY: Duration = Duration::from_millis(500);

impl Tasks {
    /// Schedules replication of a start. If the owner and the worker restart together, the next owner must know to wait
    /// for the run.
    pub(super) fn replicate_start_later(&mut self, id: TaskId) {
        let (_, ids) = self.owner.unreplicated_starts.get_or_insert((self.now + REPLICATION_DELAY, Vec::new()));
        ids.push(id);
    }

    pub(super) fn replicate_due_starts(&mut self) {
        let Some((_, ids)) = self.owner.unreplicated_starts.take_if(|(at, _)| *at <= self.now) else { return };
        for id in ids {
            if self.store.get(id).is_some_and(|record| record.worker().is_some()) {
                self.replicate(id);
            }
        }
    }

    /// Marks a worker's runs as adoptable once its advert says so. Its requests may have overtaken that advert.
    pub(crate) fn mark_adoptable_runs(&mut self, worker: NodeId) {
        let is_unmarked = |record: &Record| {
            record.adoption == Adoption::Impossible
                && record.worker().is_some_and(|it| self.cluster.is_live_generation(it))
        };
        let runs = self.store.running_at(worker).filter(|id| self.store.get(*id).is_some_and(is_unmarked));
        for id in runs.collect::<Vec<_>>() {
            self.store.change(id, |record| record.adoption = Adoption::Possible);
            self.replicate_start_later(id);
        }
    }

    /// Handles a run whose worker's generation is no longer alive.
    pub(super) fn handle_orphaned_run(&mut self, id: TaskId, worker: Identity) {
        if self.store.get(id).is_some_and(|record| record.adoption != Adoption::Impossible) {
            self.owner.orphans.push_back((self.now + ADOPTION_TIMEOUT, id, worker));
        } else {
            self.handle_lost_run(id, worker.id);
        }
    }

    /// Marks a worker's runs as interrupted by a graceful stop.
    pub(crate) fn record_graceful_stop(&mut self, worker: NodeId) {
        let is_adoptable = |id: &TaskId| self.store.get(*id).is_some_and(|it| it.adoption == Adoption::Possible);
        for id in self.store.running_at(worker).filter(is_adoptable).collect::<Vec<_>>() {
            self.store.change(id, |record| record.adoption = Adoption::AfterDrain);
            self.forward_record(id);
        }
    }

    /// Ends the runs that were not adopted before their deadline.
    pub(super) fn expire_orphans(&mut self) {
        while let Some((_, id, worker)) = self.owner.orphans.front().copied().filter(|(at, ..)| *at <= self.now) {
            self.owner.orphans.pop_front();
            let Some(record) = self.store.get(id).filter(|record| record.worker() == Some(worker)) else { continue };
            if self.cluster.is_live_generation(worker) || !self.store.owns(id.origin) || self.is_deferred(id) {
                continue;
            }

            if record.adoption == Adoption::AfterDrain && record.task.is_repeatable() {
                self.on_give_failed(worker.id, id, record.starts, AssignFailure::NotStarted);
            } else {
                // If the owner now holds the task, it must not wait for adoption a second time.
                self.store.change(id, |record| record.adoption = Adoption::Impossible);
                self.handle_lost_run(id, worker.id);
            }
        }
    }
}
