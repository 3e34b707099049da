//! The owner obtains a *permit* before each start of a task that must not run twice.
//!
//! It only requests one when a worker has asked for the task, and holds that worker's request in the meantime. It
//! releases an unused permit by withdrawing its [claim](crate::rules::claims).

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::Hold;
use super::pending::{REQUEST_HOLD_TIME, Start};
use crate::news::News;
use crate::rules::claims::Claim;
use crate::task::{Outcome, Permit, Record, State, TaskId};
use crate::tasks::Tasks;

/// Time between two reviews of the pending starts.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which an unused permit is released, because a crash of this member would lose its task.
const UNUSED_PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl Tasks {
    /// Responds to [`News::MayStart`]. If the permit is denied because another member has it, the task ends on this
    /// member as [`crate::Outcome::Lost`] until that member reports its result.
    ///
    /// Returns false if this member no longer needs the permit. The caller must then release it, because another owner
    /// may request it.
    pub fn permit<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: TaskId,
        start: u32,
        is_granted: bool,
    ) -> bool {
        self.run_command(node, now, |tasks| tasks.handle_permit(id, start, is_granted))
    }

    /// Fails a task that is waiting for its permit, without starting it.
    pub fn refuse_start<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, reason: &str) {
        self.run_command(node, now, |tasks| {
            if tasks.owner.starts.is_awaited(id) && tasks.is_waiting_here(id) {
                tasks.end_task(id, Outcome::Failed, tasks.me.id, reason.as_bytes().into());
            }
        });
    }

    /// Whether a task waits, and this member acts as its owner.
    pub(super) fn is_waiting_here(&self, id: TaskId) -> bool {
        let waits = self.store.get(id).is_some_and(|record| record.state == State::Waiting);
        waits && self.store.owns(id.origin) && !self.is_deferred(id)
    }

    pub(super) fn request_permit(&mut self, id: TaskId) {
        let Some(record) = self.store.get(id) else { return };
        if record.task.needs_permit {
            self.news.push_back(News::MayStart { id, start: record.starts.saturating_add(1) });
        }
        let has_claims = record.records_its_start() || record.task.retries == 0 && self.owner.starts.has_driver_support;
        let claim = match record.own_claim {
            Some(last) => Some(Claim { count: last.count.saturating_add(2), ..last }),
            None => has_claims.then(|| Claim { claimant: self.random(), count: 1 }),
        };

        self.store.change(id, |record| {
            record.permit = Permit::Asked;
            record.own_claim = claim;
            claim.into_iter().for_each(|claim| record.claims.get_or_insert_default().insert(claim));
        });
        let start = Start { since: self.now, save: self.next_save(), ..Start::default() };
        self.owner.starts.by_task.insert(id, start);
    }

    /// Handles the decision on a permit. Returns false if this member has not used the permit and will not use it.
    pub(super) fn handle_permit(&mut self, id: TaskId, start: u32, is_granted: bool) -> bool {
        let Some(record) = self.store.get(id) else { return true };
        if !self.is_waiting_here(id) || record.permit != Permit::Asked {
            return record.starts >= start || record.permit == Permit::Granted(start);
        }
        if !is_granted {
            self.end_with_presumed_outcome(id, Outcome::Lost, self.me.id, b"another member may have started it");
            return true;
        }

        self.store.get_mut_unindexed(id).into_iter().for_each(|record| record.permit = Permit::Granted(start));
        self.owner.starts.by_task.insert(id, Start { since: self.now, is_granted: true, ..Start::default() });
        if !self.owner.starts.is_requested(id) {
            self.enqueue(id);
        }
        true
    }

    /// Releases a permit that this member requested but has not used. A granted permit without a claim is kept.
    pub(crate) fn abandon_start(&mut self, id: TaskId) {
        if self.owner.starts.by_task.remove(&id).is_none() {
            return;
        }
        // Workers may have received nothing because this permit was overdue, so they need new offers.
        self.owner.queues.values_mut().for_each(|queue| _ = queue.take_offered());
        if self.store.get(id).is_none_or(Record::has_ended) {
            return;
        }

        self.store.change(id, |record| {
            if let Some(claim) = record.own_claim {
                record.claims.get_or_insert_default().withdraw(claim);
            }
            if record.own_claim.is_some() || record.permit == Permit::Asked {
                record.permit = Permit::Missing;
            }
        });
        self.forward_record(id);
    }

    /// Advances each pending start. Returns whether any worker's request was answered.
    pub(crate) fn advance_starts(&mut self) -> bool {
        let now = self.now;
        if self.owner.starts.review_at.take_if(|at| *at <= now).is_some() {
            self.owner.starts.by_task.values_mut().for_each(|start| start.asked.clear());
        }
        self.abandon_stale_starts();
        self.exchange_claims();

        let starts = &self.owner.starts;
        let complete = starts.requests.values().filter(|request| {
            request.since + REQUEST_HOLD_TIME <= now || request.tasks.iter().all(|id| !starts.is_awaited(*id))
        });
        let workers: Vec<_> = complete.map(|request| request.worker.id).collect();
        for worker in &workers {
            self.owner.starts.requests.remove(worker).into_iter().for_each(|request| self.respond(request));
        }

        if !self.owner.starts.by_task.is_empty() {
            self.owner.starts.review_at.get_or_insert(now + REVIEW_INTERVAL);
        }
        !workers.is_empty()
    }

    fn abandon_stale_starts(&mut self) {
        let is_unused = |start: &Start| start.is_granted && start.since + UNUSED_PERMIT_TIMEOUT <= self.now;
        let stale = (self.owner.starts.by_task.iter())
            .filter(|(id, start)| !self.is_waiting_here(**id) || !self.may_start(**id) || is_unused(start));
        for id in stale.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.abandon_start(id);
            if self.is_waiting_here(id) && !self.may_start(id) {
                self.hold(id, Hold::Start);
            }
        }
    }
}
