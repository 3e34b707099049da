//! The owner assigns waiting tasks to the workers that request them.
//!
//! A worker requests tasks with a `Take` message, and the [owner](crate::task) responds with a `Give` message. Each
//! assignment is a *start*, and counts as one of the task's attempts. Some tasks need a [permit](super::permits) first.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, NodeId};

use super::pending::Request;
use super::{Handover, Hold};
use crate::cluster::Advert;
use crate::links::outbox::Sent;
use crate::news::Why;
use crate::owner::evidence::{Evidence, RunOutcome};
use crate::owner::streaks::FailedRun;
use crate::size::LARGE;
use crate::task::{Adoption, Permit, Record, Skill, State, Task, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Assignment, GIVE_HEADER, Message, Offer, given_len};

/// The known state of a worker after a task could not be handed to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AssignFailure {
    /// The worker has certainly not started the task, so the attempt does not count.
    NotStarted,
    /// The worker may have received and started the task.
    MaybeStarted,
}

impl Tasks {
    /// Takes up to `slots` tasks for a worker's request, and responds once they have their permits.
    pub(crate) fn assign_tasks(&mut self, worker: Identity, skill: Skill, slots: u8) {
        // A worker has only one request in flight, so it has abandoned the earlier one.
        for id in self.owner.starts.requests.remove(&worker.id).into_iter().flat_map(|request| request.tasks) {
            if self.is_waiting_here(id) && !self.owner.starts.is_awaited(id) {
                self.enqueue(id);
            }
        }

        let tasks = self.take_tasks(worker.id, &skill, slots);
        let request = Request { worker, skill, tasks, since: self.now };
        if request.tasks.iter().any(|id| self.owner.starts.is_awaited(*id)) {
            self.owner.starts.requests.insert(worker.id, request);
        } else {
            self.respond(request);
        }
    }

    /// Takes tasks out of their queue, as many as fit into one message, and asks for their permits.
    fn take_tasks(&mut self, worker: NodeId, skill: &Skill, slots: u8) -> Vec<TaskId> {
        let mut tasks = Vec::new();
        self.update_eligible_workers();

        let max_len = if worker == self.me.id { usize::MAX } else { self.lanes.max_len(worker) };
        let mut free_bytes = max_len.saturating_sub(GIVE_HEADER);
        let mut may_ask = true;
        let mut refuses_crashed = self.owner.refusing_crashed.contains(&worker);
        let mut priority = 0;
        while tasks.len() < usize::from(slots) {
            let is_assignable =
                |record: &Record| (may_ask || !record.lacks_permit()) && !(refuses_crashed && record.has_crashed);
            let Some(id) = self.next_eligible_task(worker, skill, is_assignable) else { break };
            // Another owner may have tasks with a priority between the two.
            let Some(record) = self.store.get(id).filter(|record| record.task.priority >= priority) else { break };
            let len = given_len(&record.task) + skill.len();
            if !tasks.is_empty() && len > free_bytes {
                self.want_frames(worker);
                break;
            }
            if !self.may_start(id) {
                self.hold(id, Hold::Start);
                continue;
            }

            let lacks_permit = record.lacks_permit();
            let is_slow = lacks_permit && self.are_permits_overdue_for(record);
            if !is_slow {
                priority = record.task.priority;
                refuses_crashed |= record.has_crashed;
            }
            self.dequeue(id);
            if lacks_permit {
                self.request_permit(id);
            }
            if is_slow {
                // The worker gets other tasks in the meantime. This one is requeued once it has its permit.
                may_ask = false;
                continue;
            }
            self.record_task_start(id, worker, skill);
            free_bytes = free_bytes.saturating_sub(len);
            tasks.push(id);
        }
        tasks
    }

    fn are_permits_overdue_for(&self, record: &Record) -> bool {
        let mut overdue = self.owner.starts.overdue(self.now).filter_map(|id| self.store.get(id));
        overdue.any(|other| other.task.needs_permit == record.task.needs_permit)
    }

    /// Records that a task runs at the worker of a request. If that is no longer possible, it returns to its queue.
    fn assign(&mut self, id: TaskId, request: &Request) -> Option<Assignment> {
        if !self.is_waiting_here(id) || self.owner.starts.is_awaited(id) {
            return None;
        }
        let Request { worker, skill, .. } = request;
        let has_worker = self.cluster.is_live_generation(*worker) && self.cluster.is_staying(worker.id);
        let has_waited = request.since < self.now;
        if self.store.get(id)?.lacks_permit() || has_waited && !has_worker {
            self.enqueue_after(id, Duration::ZERO);
            return None;
        }

        self.dequeue(id);
        self.owner.starts.by_task.remove(&id);
        self.owner.checks.schedule_regular(self.now);
        self.owner.recovery.end(id);
        self.notify_changed(id);
        // If a local run crashes this member, the next owner must still count it against the task's retry limit.
        if *worker == self.me || self.cluster.is_draining {
            self.replicate(id);
        } else if self.cluster.adopts(worker.id) {
            self.replicate_start_later(id);
        }

        let now = self.now;
        let has_crashed = self.store.get(id)?.has_crashed;
        let adoption = if self.cluster.adopts(worker.id) { Adoption::Possible } else { Adoption::Impossible };
        self.store.change(id, |record| {
            record.starts = record.starts.saturating_add(1);
            record.state = State::Running(*worker);
            record.since = now;
            record.adoption = adoption;
            record.is_unconfirmed = false;
            Assignment {
                id,
                start: record.starts,
                has_crashed,
                task: Task { skill: skill.clone(), ..record.task.clone() },
            }
        })
    }

    /// Sends a worker the tasks from its request that may start now.
    pub(super) fn respond(&mut self, request: Request) {
        let tasks: Vec<Assignment> = request.tasks.iter().filter_map(|id| self.assign(*id, &request)).collect();
        let has_found_tasks = !request.tasks.is_empty();
        let Request { worker, skill, .. } = request;
        let priority = self.offered_priority(worker.id, &skill);
        let offer = if has_found_tasks { Offer::Available(priority) } else { Offer::Withdrawn };
        if worker.id == self.me.id {
            return self.handle_give(worker, &skill, offer, tasks);
        }

        let takes_crashed = !self.owner.refusing_crashed.contains(&worker.id);
        let has_waiting_tasks =
            self.next_eligible_task(worker.id, &skill, |it| takes_crashed || !it.has_crashed).is_some();
        if let Some(queue) = self.owner.queues.get_mut(&skill) {
            // A worker that got nothing because of a missing permit also counts as having an offer, so it does not get
            // a new one immediately.
            if has_waiting_tasks {
                queue.mark_offered(worker.id, self.now, priority);
            } else {
                queue.forget(worker.id);
            }
        }

        let more = if has_waiting_tasks { offer } else { Offer::Withdrawn };
        let sent = Sent::Give(skill.clone(), tasks.iter().map(|given| (given.id, given.start)).collect());
        match &tasks[..] {
            [given] if given.task.payload.len() > LARGE => {
                self.transfers.send(worker.id, Message::Give { skill, more, tasks }, sent);
            }
            _ => self.queue_message(worker.id, &Message::Give { skill, more, tasks }, sent),
        }
    }

    /// Handles an assignment that the worker declined or did not acknowledge, unless the task's state has changed
    /// since.
    pub(crate) fn on_give_failed(&mut self, worker: NodeId, id: TaskId, start: u32, failure: AssignFailure) {
        let is_current =
            |record: &Record| record.starts == start && record.worker().is_some_and(|assigned| assigned.id == worker);
        if !self.is_owner(id) || !self.store.get(id).is_some_and(is_current) {
            return;
        }
        // A worker that declines a task in order to isolate it can run it later.
        if failure == AssignFailure::MaybeStarted || self.store.get(id).is_some_and(|record| !record.has_crashed) {
            self.store.change(id, |record| record.last_failed_worker = Some(worker));
        }
        match failure {
            AssignFailure::NotStarted => {
                self.store.change(id, Record::return_start);
                self.replicate(id);
                if self.store.owns(id.origin) && self.store.get(id).is_some_and(|record| record.claims.is_some()) {
                    // Another owner may have a claim too.
                    self.store.change(id, |record| record.state = State::Waiting);
                    self.take_over(id, Handover::Late);
                } else {
                    self.wait_for_worker(id);
                }
            }
            AssignFailure::MaybeStarted => self.handle_lost_run(id, worker),
        }
    }

    /// Returns the reason why a task waits. `None` if it does not wait, or is about to start.
    pub fn why(&mut self, id: TaskId) -> Option<Why> {
        let record = self.store.get(id).filter(|record| record.state == State::Waiting)?;
        let candidates = self.candidates(id);
        let why = match candidates.len() {
            _ if record.permit == Permit::Asked && record.task.needs_permit => Why::NoPermit,
            0 => Why::NoWorker,
            workers => Why::Busy { workers },
        };

        let owner = self.cluster.replica_set(id.origin.id).first().map_or(self.me.id, |owner| owner.id);
        if owner != self.me.id {
            return Some(Why::Elsewhere(owner));
        }

        // The workers are not the reason while this member is still taking the task over, or before a retry.
        let is_offered = self.store.owns(id.origin) && !self.is_deferred(id) && self.retry_at(id).is_none();
        (is_offered || !matches!(why, Why::Busy { .. })).then_some(why)
    }

    /// Returns the live workers, each with its advertised skills and the statistics of its runs for this member.
    pub fn workers(&self) -> impl Iterator<Item = (NodeId, &Advert, Evidence)> {
        let evidence = |id| self.owner.evidence.get(&id).copied().unwrap_or_default();
        self.cluster.workers().map(move |(id, advert)| (id, advert, evidence(id)))
    }

    /// Updates a worker's trust score and statistics after a run.
    pub(crate) fn record_run_outcome(&mut self, id: TaskId, worker: NodeId, outcome: RunOutcome) {
        self.trust.add_run(self.now, worker, matches!(outcome, RunOutcome::Done(_)));
        self.owner.evidence.entry(worker).or_default().record(self.now, outcome);
        if let Some(record) = self.store.get(id) {
            let skill = &record.task.skill;
            match outcome {
                RunOutcome::Done(_) => self.owner.streaks.record_success(worker, skill),
                RunOutcome::Failed => {
                    let took = self.now.since(record.since);
                    let run = FailedRun { ended_at: self.now, took, is_retry: record.starts != 1 };
                    let is_outlier = self.is_outlier(worker, skill);
                    self.owner.streaks.record_failure(worker, skill, run, is_outlier);
                }
                RunOutcome::Lost => {}
            }
        }
        // The worker's process can now take the next task that has crashed.
        if outcome != RunOutcome::Lost && self.needs_isolation(id) {
            self.send_offers_to(worker);
        }
    }
}
