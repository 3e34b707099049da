//! Task submission, from the call until the replicas have responded.
//!
//! The member where a task is submitted is its *origin*, and its first *owner*. It stores a record of the task, queues
//! the task for a worker, and sends a copy to each replica. The owner and the replicas are the task's *keepers*. The
//! submission is *pending* until each replica has stored or refused its copy. Then the application gets [`News::Kept`].
//!
//! A *log* is the table of the records from one generation of an origin.
//! A member's *generation* changes each time that it restarts.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::extras::{Extras, MAX_EXTRAS_LEN};
use crate::news::{News, SubmitError};
use crate::replica::copies::{CopyResponse, MissingReason};
use crate::store::{OriginLog, Role};
use crate::task::{Record, Task, TaskId};
use crate::tasks::Tasks;

impl Tasks {
    /// Submits a task. The event [`News::Kept`] follows once its replicas have responded, and [`News::Ended`] once it
    /// has ended.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, task: Task) -> Result<TaskId, SubmitError> {
        self.submit_with(node, now, task, Extras::default())
    }

    /// As [`Tasks::submit`], with further settings. If a task with the same idempotency key exists, this returns the id
    /// of that task, and repeats the `Kept` and `Ended` events that it has already had.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit_with<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        task: Task,
        extras: Extras,
    ) -> Result<TaskId, SubmitError> {
        if let Some(id) = self.duplicate_of(&extras) {
            self.repeat_events(id);
            return Ok(id);
        }

        if extras.as_bytes().len() > MAX_EXTRAS_LEN {
            return Err(SubmitError::TooLarge { max: MAX_EXTRAS_LEN });
        }
        if task.payload.len() > self.max_payload() {
            return Err(SubmitError::TooLarge { max: self.max_payload() });
        }
        if self.store.unfinished_count(self.me.id) >= self.config.max_tasks {
            return Err(SubmitError::TooMany { max: self.config.max_tasks });
        }

        self.run_command(node, now, |tasks| tasks.create_task(now, task, extras))
    }

    /// Emits the past `Kept` and `Ended` events of a task again, for a caller that has submitted a duplicate of it.
    fn repeat_events(&mut self, id: TaskId) {
        if !self.owner.is_pending(id) {
            self.news.push_back(News::Kept(id));
        }
        if self.store.get(id).is_some_and(Record::has_ended) {
            self.news.push_back(News::Ended(id));
        }
    }

    /// Stores a new task, queues it for a worker, and queues its copies for the replicas.
    fn create_task(&mut self, now: Instant, task: Task, extras: Extras) -> Result<TaskId, SubmitError> {
        let id = self.next_unused_id();
        if !self.make_room_for_input(task.payload.len()) {
            return Err(SubmitError::Full { max: self.config.max_bytes });
        }
        self.ensure_local_log();

        // The time until the task expires counts from the end of its start delay.
        let mut record = Record { extras, ..Record::new(task, now) };
        record.expiry = record.expiry.map(|expiry| expiry + record.extras.delay());

        let keepers = self.cluster.replica_set(self.me.id);
        for replica in keepers.iter().filter(|keeper| keeper.id != self.me.id) {
            record.mark_copy_missing(replica.id, now, MissingReason::InFlight);
        }

        if !self.store.insert(now, id, record) {
            return Err(SubmitError::Full { max: self.config.max_bytes });
        }
        self.owner.last_task_number += 1;
        self.counters.submitted += 1;
        self.owner.pending_submits.insert(id, BTreeSet::new());

        self.wait_for_worker(id);
        self.replicate(id);
        self.check_pending_submit(id);
        Ok(id)
    }

    /// Returns the id for the next task that is submitted here.
    fn next_unused_id(&mut self) -> TaskId {
        loop {
            let id = TaskId { origin: self.me, number: self.owner.last_task_number + 1 };
            if self.store.get(id).is_none() {
                return id;
            }
            // A faulty peer has sent a record with a number that this member has not assigned yet. Skip that number.
            self.owner.last_task_number += 1;
        }
    }

    /// Returns the time since a task was submitted. It includes the time for which the members that store it were shut
    /// down.
    pub fn age(&self, now: Instant, id: TaskId) -> Option<Duration> {
        self.store.get(id).map(|record| record.age(now))
    }

    /// Returns the lowest number among the unfinished tasks of `origin` that [need a permit](Task::needs_permit), or
    /// `u64::MAX` if there is none. Permits for lower numbers are no longer needed.
    ///
    /// A permit is the application's consent to one start of a task.
    ///
    /// Returns `None` unless this member owns the tasks of `origin`.
    pub fn permits_used_below(&mut self, origin: Identity) -> Option<u64> {
        let log = self.store.logs.get(&origin);
        let mut records = log.filter(|log| log.unfinished_count > 0).into_iter().flat_map(|log| &log.records);
        let lowest_unfinished = records
            .find(|(_, record)| record.task.needs_permit && !record.has_ended())
            .map_or(u64::MAX, |(number, _)| *number);

        let is_taking_over = log.is_some_and(|log| log.role != Role::Owner);
        if is_taking_over || !self.is_owner(TaskId { origin, number: 0 }) {
            return None;
        }
        Some(lowest_unfinished)
    }

    /// Returns the task that was submitted at this member with the idempotency key in `extras`, if there is one.
    pub fn duplicate_of(&self, extras: &Extras) -> Option<TaskId> {
        self.store.find_by_idempotency_key(self.me.id, extras.idempotency_key()?)
    }

    /// Creates the log for the tasks that are submitted here, unless it exists. This member owns them at once.
    fn ensure_local_log(&mut self) {
        let me = self.me;
        if !self.store.logs.contains_key(&me) {
            let replicas = self.cluster.replica_set(me.id).iter().copied().filter(|keeper| *keeper != me).collect();
            self.store.logs.insert(me, OriginLog::new(Role::Owner, replicas, None));
        }
    }

    /// Handles a peer's response to the copy of a task. Either response counts towards completing the submission.
    pub(crate) fn on_copy_response(&mut self, from: NodeId, id: TaskId, response: CopyResponse) {
        self.record_copy_response(from, id, response);
        if let Some(responders) = self.owner.pending_submits.get_mut(&id) {
            responders.insert(from);
            self.check_pending_submit(id);
        }
    }

    /// Completes each pending submission whose replicas have all responded.
    pub(crate) fn check_pending_submits(&mut self) {
        let pending_ids: Vec<TaskId> = self.owner.pending_submits.keys().copied().collect();
        for id in pending_ids {
            self.check_pending_submit(id);
        }
    }

    /// Completes a pending submission with [`News::Kept`], if each replica has stored or refused its copy.
    pub(crate) fn check_pending_submit(&mut self, id: TaskId) {
        let keepers = self.cluster.replica_set(id.origin.id);
        let Some(responders) = self.owner.pending_submits.get(&id) else { return };

        // A member that is still joining does not know its replicas yet.
        if self.joining.waits_until().is_some() {
            return;
        }

        // A peer without the task protocol also acknowledges packets. Its ack counts only once it has sent a message
        // of this protocol.
        let has_responded = |peer: NodeId| responders.contains(&peer) && self.greetings.has_heard(peer);
        let mut replicas = keepers.iter().filter(|keeper| keeper.id != self.me.id);
        if !replicas.all(|replica| has_responded(replica.id)) {
            return;
        }

        let copy_count = self.count_copies(id);
        self.owner.pending_submits.remove(&id);
        if let Some(record) = self.store.get_mut_unindexed(id) {
            record.copies = copy_count;
        }
        self.news.push_back(News::Kept(id));
    }
}
