//! The owner assigns waiting tasks to the workers that request them.
//!
//! A task's *owner* is the member that queues it. A worker requests tasks with a `Take` message, and the owner responds
//! with a `Give` message. Each assignment is a *start*, and counts as one of the task's tries. Some tasks need a
//! *permit* from the application before each start, which lets a consensus protocol rule out a second start.

use alloc::vec::Vec;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::cluster::Advert;
use crate::links::outbox::Sent;
use crate::news::{News, Why};
use crate::owner::evidence::{Evidence, RunOutcome};
use crate::size::LARGE;
use crate::task::{Outcome, Permit, Record, Skill, State, Task, TaskId};
use crate::tasks::Tasks;
use crate::wire::{GIVE_HEADER, Given, Message, given_len};

/// The known state of a worker after a task could not be handed to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveFailure {
    /// The worker has certainly not started the task, so the try is not used up.
    NotStarted,
    /// The worker may have received and started the task.
    MaybeStarted,
}

impl Tasks {
    /// Takes the next task for `worker` out of its queue, and records that it runs there.
    pub(crate) fn assign_next_task(&mut self, worker: Identity, skill: &Skill) -> Option<Given> {
        if self.is_backed_off(worker.id) {
            return None;
        }
        self.update_eligible_workers();

        let mut has_asked_for_permit = false;
        let id = loop {
            let is_assignable = |record: &Record| {
                self.can_receive_input(worker.id, record) && !(has_asked_for_permit && record.lacks_permit())
            };
            let id = self.next_eligible_task(worker.id, skill, is_assignable)?;
            self.dequeue(id);
            if !self.ask_for_permit(id) {
                break id;
            }
            // Ask for only one permit for each free slot. A task is lost if its owner fails with an unused permit.
            has_asked_for_permit = true;
        };

        self.record_task_start(id, worker.id, skill);
        self.owner.checks.schedule_regular(self.now);
        self.owner.recovery.end(id);
        self.notify_changed(id);
        self.replicate_if_draining(id);

        let now = self.now;
        self.store.change(id, |record| {
            record.starts = record.starts.saturating_add(1);
            record.state = State::Running(worker);
            record.since = now;
            Given { id, start: record.starts, task: Task { skill: skill.clone(), ..record.task.clone() } }
        })
    }

    /// Asks the application for a permit, if the task's next start lacks one. Returns whether it has asked, in which
    /// case the task has to wait for the decision.
    fn ask_for_permit(&mut self, id: TaskId) -> bool {
        let Some(record) = self.store.get(id).filter(|record| record.lacks_permit()) else { return false };
        self.news.push_back(News::MayStart { id, start: record.starts.saturating_add(1) });
        self.store.change(id, |record| record.permit = Permit::Asked);
        true
    }

    /// Handles the application's decision on a permit. Returns false if this member has not used the permit and will
    /// not use it, so that it must be given back.
    pub(crate) fn handle_permit(&mut self, id: TaskId, start: u32, is_granted: bool) -> bool {
        let Some(record) = self.store.get(id) else { return true };
        if !self.store.owns(id.origin) || record.state != State::Waiting || record.permit != Permit::Asked {
            return record.starts >= start || record.permit == Permit::Granted(start);
        }
        if is_granted {
            self.store.change(id, |record| record.permit = Permit::Granted(start));
            self.enqueue(id);
        } else {
            self.end_by_guess(id, Outcome::Lost, self.me.id, b"another member may have started it");
        }
        true
    }

    /// Responds to a worker's request with up to `slots` tasks, as many as fit into one message.
    pub(crate) fn give_tasks(&mut self, worker: Identity, skill: Skill, slots: u8) {
        // An input that needs fragments can go only to a worker whose protocol version is known, so ask for that.
        if self.next_eligible_task(worker.id, &skill, |record| !self.can_receive_input(worker.id, record)).is_some() {
            self.version(worker.id);
        }

        let mut tasks = Vec::new();
        let mut free_bytes = self.lanes.room(worker.id).saturating_sub(GIVE_HEADER);
        while tasks.len() < usize::from(slots) {
            // Add a further task only if each one that could be next fits into the message.
            let is_too_long = |record: &Record| given_len(&record.task) + skill.len() > free_bytes;
            if !tasks.is_empty() && self.next_eligible_task(worker.id, &skill, is_too_long).is_some() {
                self.want_frames(worker.id);
                break;
            }
            let Some(given) = self.assign_next_task(worker, &skill) else { break };
            free_bytes = free_bytes.saturating_sub(given_len(&given.task));
            tasks.push(given);
        }

        let has_waiting_tasks = self.next_eligible_task(worker.id, &skill, |_| true).is_some();
        if let Some(queue) = self.owner.queues.get_mut(&skill) {
            // A worker that got nothing because of a backoff or a missing permit also counts as having an offer. So
            // it does not get a new one at once.
            if has_waiting_tasks {
                queue.mark_offered(worker.id, self.now);
            } else {
                queue.forget(worker.id);
            }
        }

        let more = has_waiting_tasks && !tasks.is_empty();
        let sent = Sent::Give(skill.clone(), tasks.iter().map(|given| (given.id, given.start)).collect());
        match &tasks[..] {
            [given] if given.task.payload.len() > LARGE => {
                self.transfers.send(worker.id, Message::Give { skill, more, tasks }, sent);
            }
            _ => self.queue_message(worker.id, &Message::Give { skill, more, tasks }, sent),
        }
    }

    /// Handles an assignment that the worker has declined or not acknowledged, unless the task has moved on since.
    pub(crate) fn on_give_failed(&mut self, worker: NodeId, id: TaskId, start: u32, failure: GiveFailure) {
        let is_current =
            |record: &Record| record.starts == start && record.worker().is_some_and(|assigned| assigned.id == worker);
        if !self.is_owner(id) || !self.store.get(id).is_some_and(is_current) {
            return;
        }
        self.store.change(id, |record| record.last_failed_worker = Some(worker));
        match failure {
            GiveFailure::NotStarted => {
                self.store.change(id, |record| record.starts = record.starts.saturating_sub(1));
                self.wait_for_worker(id);
            }
            GiveFailure::MaybeStarted => self.handle_lost_run(id, worker),
        }
    }

    /// Responds to [`News::MayStart`]. If the permit is denied because another member has it, the task ends here as
    /// [`crate::Outcome::Lost`], until that member reports its result.
    ///
    /// Returns false if this member no longer needs the permit. The caller must then give it back, because another
    /// owner may ask for it.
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

    /// Whether `worker` can receive a task's input: it fits into one message, or the worker is local or supports
    /// fragments.
    pub(crate) fn can_receive_input(&self, worker: NodeId, record: &Record) -> bool {
        record.task.payload.len() <= self.lanes.whole
            || worker == self.me.id
            || self.greetings.supports_fragments(worker)
    }

    /// Whether a task waits because its input needs fragments, and all its workers are too old to support them.
    pub fn lacks_new_worker(&self, id: TaskId) -> bool {
        let record = self.store.get(id).filter(|record| record.task.payload.len() > self.lanes.whole);
        record.is_some() && self.candidates(id).iter().all(|worker| self.greetings.is_version_1(*worker))
    }

    /// Returns the reason why a task waits. `None` if it does not wait, or is about to start.
    pub fn why(&mut self, id: TaskId) -> Option<Why> {
        let record = self.store.get(id).filter(|record| record.state == State::Waiting)?;
        let candidates = self.candidates(id);
        let backed_off_count = candidates.iter().filter(|worker| self.is_backed_off(**worker)).count();
        let why = match candidates.len() {
            _ if record.permit == Permit::Asked => Why::NoPermit,
            0 => Why::NoWorker,
            workers if workers == backed_off_count => Why::Resting { workers },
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

    /// Whether this member gives `worker` no tasks at the moment, because its last runs have failed.
    pub(crate) fn is_backed_off(&self, worker: NodeId) -> bool {
        self.owner.evidence.get(&worker).is_some_and(|evidence| evidence.rests_until() > self.now)
    }

    /// Updates a worker's trust score and statistics after a run, and backs off from the worker if it keeps failing.
    pub(crate) fn record_run_outcome(&mut self, worker: NodeId, outcome: RunOutcome) {
        self.trust.add_run(self.now, worker, matches!(outcome, RunOutcome::Done(_)));
        let evidence = self.owner.evidence.entry(worker).or_default();
        evidence.learn(self.now, outcome);
        // Back off only if another worker succeeds. If all workers fail, the fault is in the tasks.
        if outcome == RunOutcome::Failed && evidence.is_failing() {
            let mut others = self.owner.evidence.iter().filter(|(other, _)| **other != worker);
            if others.any(|(_, other)| other.done() > 0 && !other.is_failing()) {
                self.owner.evidence.entry(worker).and_modify(|evidence| evidence.rest(self.now));
            }
        }
    }
}
