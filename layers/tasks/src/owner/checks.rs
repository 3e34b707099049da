//! The owner periodically checks with workers that their tasks are still running.
//!
//! This detects a report that was lost with the member forwarding it, and a stale copy that the owner has taken over.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::links::outbox::Sent;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Age at which a run is checked, and the interval of further checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time for reports in flight to reach a new owner.
const REPORT_GRACE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Checks {
    regular: Option<Instant>,
    /// Runs that the owner only knows from a copy, ordered by the time of their first check.
    inherited: BTreeSet<(Instant, TaskId)>,
}

impl Checks {
    /// Schedules the periodic check after a task has started.
    pub(crate) fn schedule_regular(&mut self, now: Instant) {
        self.regular.get_or_insert(now + CHECK_INTERVAL);
    }

    /// Schedules an early check of a run that is only known from a copy.
    pub(crate) fn schedule_inherited(&mut self, now: Instant, id: TaskId) {
        self.schedule_regular(now);
        self.inherited.insert((now + REPORT_GRACE_PERIOD, id));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.regular.into_iter().chain(self.inherited.first().map(|(at, _)| *at)).min()
    }
}

impl Tasks {
    /// Queries the workers of the runs that are due for a check.
    pub(crate) fn check_runs(&mut self) {
        let now = self.now;
        let mut due = Vec::new();
        while let Some((at, id)) = self.owner.checks.inherited.first().copied().filter(|(at, _)| *at <= now) {
            self.owner.checks.inherited.remove(&(at, id));
            // A more recent start was made by this owner, and may not have reached its worker yet.
            due.extend(self.store.get(id).filter(|record| record.since + REPORT_GRACE_PERIOD <= now).map(|_| id));
        }
        if self.owner.checks.regular.take_if(|at| *at <= now).is_some() {
            for id in self.store.running().filter(|id| self.store.owns(id.origin)) {
                self.owner.checks.schedule_regular(now);
                due.extend(self.store.get(id).filter(|record| record.since + CHECK_INTERVAL <= now).map(|_| id));
            }
        }
        let mut by_worker: BTreeMap<NodeId, Vec<(TaskId, u32)>> = BTreeMap::new();
        for id in due {
            let Some(record) = self.store.get(id).filter(|_| self.store.owns(id.origin)) else { continue };
            if let Some(worker) = record.worker().filter(|worker| !self.transfers.is_giving(worker.id, id)) {
                by_worker.entry(worker.id).or_default().push((id, record.starts));
            }
        }
        if let Some(own) = by_worker.remove(&self.me.id) {
            self.handle_run_check(own);
        }
        for (worker, ids) in by_worker {
            for ids in ids.chunks(16) {
                self.queue_message(worker, &Message::Check(ids.into()), Sent::FireAndForget);
            }
        }
    }
}
