//! Keeps a task that crashes its process from using up the attempts of the other tasks in that process.
//!
//! A crash does not show which task caused it, if any. A task's first crashes therefore do not count as attempts, and
//! it is retried like any other. After those it is a *suspect*: a pool runs one suspect at a time, and a crash counts.

use alloc::collections::BTreeMap;

use gossip_core::NodeId;

use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

/// The number of crashes that do not count as attempts. With only one, killing a process would make all its tasks run
/// one after another.
const FREE_CRASHES: u32 = 2;

/// The suspect that runs in each pool. Workers without a pool have no restrictions.
#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<u64, TaskId>);

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has_room(&self, pool: Option<u64>) -> bool {
        pool.is_none_or(|pool| !self.0.contains_key(&pool))
    }

    pub(super) fn insert(&mut self, pool: u64, id: TaskId) {
        self.0.insert(pool, id);
    }

    pub(super) fn remove(&mut self, id: TaskId) {
        self.0.retain(|_, suspect| *suspect != id);
    }
}

/// The replicas also store the number of returned starts, so a task cannot get free crashes from each new owner.
fn has_free_crash(record: &Record) -> bool {
    record.task.is_repeatable() && record.returned_starts < FREE_CRASHES
}

impl Tasks {
    /// Handles a run whose process has ended without a result, although its member is still running.
    pub(crate) fn handle_crash(&mut self, id: TaskId, worker: NodeId) {
        self.store.change(id, |record| {
            if has_free_crash(record) {
                record.return_start();
            }
            record.has_crashed = !has_free_crash(record);
        });
        self.retry_lost_run(id, worker);
    }

    /// Whether a task's next attempt needs a process that is not retrying other tasks after a crash.
    pub fn needs_isolation(&self, id: TaskId) -> bool {
        self.store.get(id).is_some_and(|record| record.has_crashed)
    }
}
