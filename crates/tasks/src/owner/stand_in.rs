//! A *stand-in* owns the tasks of another origin, which it considers down. While it is joining or in a minority, it may
//! be the one that is cut off, and the origin may be working on those tasks. It is then *in doubt*:
//!
//! - It ends no task as lost, expired or failed. It *holds* the task instead, and decides once the doubt is over.
//! - It runs tasks that allow a repetition. Their failures use up no try at any other member.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::NodeId;

use crate::owner::Handover;
use crate::retry::Retry;
use crate::task::{Outcome, Record, State, TaskId};
use crate::tasks::Tasks;

/// Time between two checks whether the held tasks can be decided.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

impl Tasks {
    /// Whether this member leaves a task of another member undecided, because it may be cut off from that member.
    pub fn is_held(&self, id: TaskId) -> bool {
        self.owner.held.contains(&id) && self.store.owns(id.origin)
    }

    fn is_in_doubt(&self) -> bool {
        self.is_joining() || self.owner.doubt.may_be_cut_off(self.now)
    }

    fn may_guess(&self) -> bool {
        !self.is_in_doubt() && !self.owner.doubt.has_suspects
    }

    /// Ends a task with an outcome that follows only from this member's view, or holds it if that view is in doubt.
    pub(super) fn end_by_guess(&mut self, id: TaskId, outcome: Outcome, by: NodeId, reason: &[u8]) {
        if id.origin.id == self.me.id || self.may_guess() {
            self.end_task(id, outcome, by, reason.into());
        } else {
            self.hold(id);
        }
    }

    fn hold(&mut self, id: TaskId) {
        self.dequeue(id);
        self.owner.held.insert(id);
        self.owner.doubt.review_at.get_or_insert(self.now + REVIEW_INTERVAL);
        if self.cluster.is_draining {
            self.hand_over_doubt(id);
        }
    }

    /// Whether a failed run of this task counts only here. A run that no other member can have repeated counts for all.
    pub(super) fn is_failure_in_doubt(&self, id: TaskId) -> bool {
        let is_repeatable = |record: &Record| record.task.retries > 0 && !record.task.needs_permit;
        id.origin.id != self.me.id && self.is_in_doubt() && self.store.get(id).is_some_and(is_repeatable)
    }

    /// Gives the try of a failed run back. The task runs again as often as it would have otherwise. Then it is held.
    pub(super) fn handle_failure_in_doubt(&mut self, id: TaskId, instruction: Option<Retry>) {
        self.owner.doubt.review_at.get_or_insert(self.now + REVIEW_INTERVAL);
        let failures = self.owner.failures_in_doubt.entry(id).or_default();
        *failures += 1;
        let failures = *failures;

        let has_tries_left = self.store.change(id, |record| {
            record.starts = record.starts.saturating_sub(1);
            record.starts.saturating_add(failures) <= u32::from(record.task.retries)
        });
        if !self.begin_waiting(id) {
            return;
        }
        if instruction == Some(Retry::Never) || has_tries_left != Some(true) {
            return self.hold(id);
        }
        self.counters.again += 1;
        let pause = match instruction {
            Some(Retry::After(pause)) => pause,
            _ => self.retry_pause(failures - 1),
        };
        self.enqueue_after(id, pause);
    }

    /// Decides the held tasks, if the doubt is over.
    pub(super) fn review_held_tasks(&mut self) {
        if self.owner.doubt.review_at.take_if(|at| *at <= self.now).is_none() {
            return;
        }
        if !self.may_guess() {
            self.owner.doubt.review_at = Some(self.now + REVIEW_INTERVAL);
            return;
        }
        self.owner.failures_in_doubt.clear();
        for id in core::mem::take(&mut self.owner.held) {
            if self.store.owns(id.origin) {
                self.take_over(id, Handover::Abrupt);
            }
        }
    }

    /// Prepares the held tasks for this member's orderly stop.
    pub(crate) fn hand_over_held_tasks(&mut self) {
        let held: Vec<TaskId> = self.owner.held.iter().copied().filter(|id| self.is_held(*id)).collect();
        for id in held {
            self.hand_over_doubt(id);
        }
    }

    /// After an orderly stop, the next owner takes a waiting task for unstarted. So a task that its origin may have
    /// started is recorded as running there. An origin that is alive knows better, and ignores that.
    fn hand_over_doubt(&mut self, id: TaskId) {
        let may_have_started = |record: &Record| {
            record.state == State::Waiting && record.is_lost_if_maybe_started() && !record.is_unstarted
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
