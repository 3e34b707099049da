//! An owner *holds* (suspends) a task while it lacks the [authority](crate::rules::authority) to start or end it, for
//! example on the minority side of a partition.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::owner::approvals::Approvals;
use crate::owner::{Handover, Hold};
use crate::retry::Retry;
use crate::rules::authority::{Ownership, View};
use crate::task::{Outcome, Permit, Record, State, TaskId};
use crate::tasks::Tasks;
use crate::trouble::Trouble;

/// Interval between checks whether held tasks can be released.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which held tasks are reported. Shorter holds are a normal part of every restart.
const REPORT_DELAY: Duration = Duration::from_secs(15);

impl Tasks {
    /// Returns whether this member is holding a task, because another owner may have started or ended it.
    pub fn is_held(&self, id: TaskId) -> bool {
        self.owner.held.contains_key(&id) && self.store.owns(id.origin)
    }

    /// Returns [`Trouble::Held`] if tasks have been held for a while. [`Tasks::troubles`] does not include it.
    pub fn held_tasks(&self, now: Instant) -> Option<Trouble> {
        let since = self.owner.held_since;
        let tasks = self.owner.held.len();
        (tasks > 0 && since + REPORT_DELAY <= now).then_some(Trouble::Held { tasks, since })
    }

    pub(super) fn reaches_holder(&self, holder: Identity) -> bool {
        holder == self.me || self.cluster.remembers(holder)
    }

    pub(super) fn ownership(&self, id: TaskId) -> Ownership {
        self.ownership_of(id, self.store.get(id))
    }

    fn ownership_of(&self, id: TaskId, record: Option<&Record>) -> Ownership {
        let is_heard = |holder| self.reaches_holder(holder);
        let reaches_all_holders = record.is_some_and(|record| record.holders.iter().all(is_heard));
        Ownership { is_origin: id.origin.id == self.me.id, reaches_all_holders }
    }

    pub(super) fn may_start(&self, id: TaskId) -> bool {
        let Some(record) = self.store.get(id) else { return true };
        self.owner.authority.may_start(self.ownership_of(id, Some(record)), record)
            && (!record.records_its_start() || self.is_approved(id))
    }

    /// Returns whether this member's own view allows it to start a task.
    pub(super) fn has_authority(&self, id: TaskId) -> bool {
        self.store.get(id).is_none_or(|record| self.owner.authority.may_start(self.ownership(id), record))
    }

    fn may_presume_outcome(&self, id: TaskId) -> bool {
        self.store.get(id).is_none_or(|record| self.owner.authority.may_presume_outcome(self.ownership(id), record))
    }

    /// Ends a task with an outcome inferred from this member's view alone, or holds it if that view is in doubt.
    pub(super) fn end_with_presumed_outcome(&mut self, id: TaskId, outcome: Outcome, by: NodeId, reason: &[u8]) {
        if !self.may_presume_outcome(id) {
            return self.hold(id, Hold::PresumeOutcome { not_before: self.now });
        }
        // An owner other than the origin may have missed what its predecessor did. It queries the replicas first,
        // unless it has direct evidence from a worker or a permit.
        let has_evidence = |record: &Record| {
            record.permit == Permit::Asked || record.worker().is_some_and(|it| self.cluster.is_live_generation(it))
        };
        if !self.ownership(id).is_origin && !self.store.get(id).is_some_and(has_evidence) {
            self.owner.recovery.reconcile_once(id);
            if self.defer_if_restored(id) {
                return self.dequeue(id);
            }
        }
        self.end_task(id, outcome, by, reason.into());
    }

    /// Handles a member that has left. If it was removed forcibly, it will never confirm the copies of its tasks.
    pub(crate) fn stop_waiting_for(&mut self, member: NodeId) {
        if self.cluster.is_live(member) {
            return;
        }
        self.owner.authority.on_member_removed();
        self.end_disputes(u16::MAX);
        for (_, log) in self.store.logs.range_mut(Identity::new(member, 0)..=Identity::new(member, u64::MAX)) {
            log.records.values_mut().for_each(|record| record.is_unconfirmed = false);
        }
    }

    /// Marks all unfinished tasks as [disputed](crate::rules::authority) in a minority of this size.
    fn begin_disputes(&mut self, size: u16) {
        for id in self.unfinished_tasks(|record| record.disputed_among < size) {
            self.store.set_disputed_among(id, size);
        }
    }

    /// Ends the disputes that began in minorities smaller than `size`.
    fn end_disputes(&mut self, size: u16) {
        for id in self.unfinished_tasks(|record| (1..size).contains(&record.disputed_among)) {
            self.owner.authority.on_dispute_ended();
            self.store.set_disputed_among(id, 0);
        }
    }

    pub(crate) fn unfinished_tasks(&self, is_chosen: impl Fn(&Record) -> bool) -> Vec<TaskId> {
        self.store.iter().filter(|(_, record)| !record.has_ended() && is_chosen(record)).map(|(id, _)| id).collect()
    }

    pub(super) fn hold(&mut self, id: TaskId, step: Hold) {
        self.dequeue(id);
        self.abandon_start(id);
        if self.owner.held.is_empty() {
            self.owner.held_since = self.now;
        }
        self.owner.held.insert(id, step);
        self.owner.review_at.get_or_insert(self.now + REVIEW_INTERVAL);
        if self.cluster.is_draining {
            self.hand_over_doubt(id);
        }
    }

    /// Handles a failed run while ownership is in doubt, without counting it as an attempt on other members. The task
    /// is retried as often as usual, and then held instead of failed.
    pub(super) fn handle_failure_in_doubt(&mut self, id: TaskId, instruction: Option<Retry>) {
        self.owner.review_at.get_or_insert(self.now + REVIEW_INTERVAL);
        let failures = self.owner.failures_in_doubt.entry(id).or_default();
        *failures += 1;
        let failures = *failures;

        let has_attempts_left = self.store.change(id, |record| {
            record.return_start();
            record.starts.saturating_add(failures) <= u32::from(record.task.retries)
        });
        self.replicate(id);
        if !self.begin_waiting(id) {
            return;
        }
        if instruction == Some(Retry::Never) || has_attempts_left != Some(true) {
            return self.hold(id, Hold::PresumeOutcome { not_before: self.now });
        }
        self.counters.again += 1;
        let delay = match instruction {
            Some(Retry::After(delay)) => delay,
            _ => self.retry_backoff(failures - 1),
        };
        self.enqueue_after(id, delay);
    }

    /// Releases the held tasks that are no longer in doubt.
    pub(super) fn review_held_tasks(&mut self) {
        if self.owner.review_at.take_if(|at| *at <= self.now).is_none() {
            return;
        }
        let mut failures = core::mem::take(&mut self.owner.failures_in_doubt);
        failures
            .retain(|id, _| self.store.get(*id).is_some_and(|it| self.owner.authority.doubts(self.ownership(*id), it)));
        self.owner.failures_in_doubt = failures;
        self.owner.held.retain(|id, _| self.store.owns(id.origin));
        let is_allowed = |id, step| match step {
            Hold::Start => self.may_start(id),
            Hold::PresumeOutcome { not_before } => not_before <= self.now && self.may_presume_outcome(id),
        };
        let allowed = self.owner.held.iter().filter(|(id, step)| is_allowed(**id, **step));
        for id in allowed.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.take_over(id, Handover::Abrupt);
        }
        self.request_approvals();
        let has_doubts = !self.owner.held.is_empty() || !self.owner.failures_in_doubt.is_empty();
        if has_doubts || self.may_forget_owners() {
            self.owner.review_at = Some(self.now + REVIEW_INTERVAL);
        }
    }

    /// Passes the current view to the authority rules, and updates which tasks are disputed.
    pub(crate) fn observe_view(&mut self, view: View) {
        if view.is_in_minority {
            // The others may stop counting this member, so a majority that it regains later needs approval.
            self.owner.approvals = Approvals::default();
        }
        let reaches_more = self.owner.authority.reaches_more(view);
        if self.owner.authority.observe(self.now, view) {
            self.begin_disputes(view.alive);
        } else if reaches_more {
            self.end_disputes(view.alive);
        }
        if self.may_forget_owners() {
            self.owner.review_at.get_or_insert(self.now + REVIEW_INTERVAL);
        }
    }

    /// Returns whether missing members may be forgotten soon. No event reports that, so a member with tasks polls its
    /// view until it has happened.
    fn may_forget_owners(&self) -> bool {
        self.owner.authority.may_forget() && !self.store.logs.is_empty()
    }

    /// Prepares the held tasks for this member's graceful stop.
    pub(crate) fn hand_over_held_tasks(&mut self) {
        let held: Vec<TaskId> = self.owner.held.keys().copied().filter(|id| self.is_held(*id)).collect();
        for id in held {
            self.hand_over_doubt(id);
        }
    }

    /// Records a task that its origin may have started as running there, because after a graceful stop the next owner
    /// assumes that a waiting task without claims has not started. A live origin knows better and ignores the record.
    fn hand_over_doubt(&mut self, id: TaskId) {
        let may_have_started = |record: &Record| {
            let is_evident = record.is_unstarted() || record.claims.is_some();
            record.state == State::Waiting && record.records_its_start() && !is_evident
        };
        if self.store.get(id).is_some_and(may_have_started) && self.cluster.replica_set(id.origin.id).len() > 1 {
            self.store.change(id, |record| {
                record.state = State::Running(id.origin);
                record.starts = 1;
            });
            self.replicate(id);
        }
    }
}
