//! Handles runs that disappear without a result.
//!
//! A task may bring down the machine that runs it, for example by exhausting its memory. Lost machines therefore have
//! a limit of their own, which is lower than the default number of attempts.

use gossip_core::NodeId;

use super::evidence::RunOutcome;
use crate::task::{Outcome, Record, TaskId};
use crate::tasks::Tasks;

/// A task ends as lost once this many of its runs have disappeared with their member.
const MAX_LOST_MACHINES: u8 = 3;

impl Record {
    /// Whether the task may start again if its current run disappears with its member.
    pub(super) fn survives_lost_machine(&self) -> bool {
        self.has_attempts_left() && self.extras.lost_machines() < MAX_LOST_MACHINES - 1
    }
}

impl Tasks {
    /// Handles a run whose member has failed, or has not acknowledged the task. A member that a task kills immediately
    /// sends no acknowledgement.
    pub(crate) fn handle_lost_run(&mut self, id: TaskId, worker: NodeId) {
        let Some(record) = self.store.get(id) else { return };
        if record.survives_lost_machine() {
            let count = record.extras.lost_machines() + 1;
            self.store.change(id, |record| record.extras.raise_lost_machines(count));
        } else if record.has_attempts_left() {
            self.record_run_outcome(id, worker, RunOutcome::Lost);
            let reason = b"three machines disappeared while running it, so it is not retried";
            return self.end_with_presumed_outcome(id, Outcome::Lost, worker, reason);
        }
        self.retry_lost_run(id, worker);
    }

    /// Queues a task again after its run has disappeared. If it has no attempt left, it ends as lost.
    pub(crate) fn retry_lost_run(&mut self, id: TaskId, worker: NodeId) {
        self.record_run_outcome(id, worker, RunOutcome::Lost);
        if self.store.get(id).is_some_and(Record::has_attempts_left) {
            self.counters.again += 1;
            self.wait_for_worker(id);
            // The replicas also need the counts. Otherwise a task that crashes every member that runs it would get new
            // attempts from each new owner.
            self.replicate(id);
        } else {
            self.end_with_presumed_outcome(id, Outcome::Lost, worker, b"the worker disappeared");
        }
    }
}
