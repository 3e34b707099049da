//! Task submission, from the call until the replicas have responded.
//!
//! The submitting member (the *origin*) is the first owner. It stores a record of the task, queues the task for a
//! worker, and sends copies of the record to a few replicas. See [`crate::task`] for these roles, and [`crate::store`]
//! for logs and generations.
//!
//! A submission is *pending* until every replica has stored or rejected its copy. The application then receives
//! [`News::Kept`].
//!
//! [`Extras`] are a task's optional settings, such as a start delay or an idempotency key.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};
use siphasher::sip128::SipHasher24;

use crate::config::TasksConfig;
use crate::extras::{Extras, MAX_EXTRAS_LEN};
use crate::links::outbox::Sent;
use crate::news::{News, SubmitError};
use crate::replica::copies::{CopyResponse, MissingReason};
use crate::store::{OriginLog, Role};
use crate::task::{Record, Task, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// The default of [`Tasks::set_max_delayed`].
const MAX_DELAYED: usize = 100_000;

impl Tasks {
    /// Submits a task. The event [`News::Kept`] follows once its replicas have responded, and [`News::Ended`] once it
    /// has ended.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, task: Task) -> Result<TaskId, SubmitError> {
        self.submit_with(node, now, task, Extras::default())
    }

    /// Like [`Tasks::submit`], with optional settings in `extras`.
    ///
    /// If this member has an [earlier task](Tasks::earlier_task) with the same idempotency key, no task is created. The
    /// call returns the id of the earlier task, and emits that task's past `Kept` and `Ended` events again.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit_with<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        task: Task,
        mut extras: Extras,
    ) -> Result<TaskId, SubmitError> {
        if let Some(id) = self.earlier_task(&task, &extras) {
            let is_same = |earlier: &Record| {
                earlier.task.skill == task.skill
                    && earlier.extras.is_key_bound_to(&task.payload)
                    && canonical_needs(&earlier.extras) == canonical_needs(&extras)
            };
            if !self.get_or_receipt(id).is_none_or(is_same) {
                return Err(SubmitError::KeyInUse { by: id });
            }
            self.repeat_past_events(id);
            return Ok(id);
        }

        extras.bind_key_to(&task.payload);
        if extras.as_bytes().len() > MAX_EXTRAS_LEN {
            return Err(SubmitError::TooLarge { max: MAX_EXTRAS_LEN });
        }
        if task.payload.len() > self.max_payload() {
            return Err(SubmitError::TooLarge { max: self.max_payload() });
        }
        self.check_budgets(now, &extras)?;

        self.run_command(node, now, |tasks| tasks.create_task(now, task, extras))
    }

    /// Sets the maximum number of this member's tasks that wait for their delay. They do not count towards
    /// [`max_tasks`](crate::TasksConfig::max_tasks). The default is 100 000, or `max_tasks` if that is higher.
    pub fn set_max_delayed(&mut self, max: usize) {
        self.owner.max_delayed = Some(max);
    }

    pub(crate) fn max_delayed(&self) -> usize {
        self.owner.max_delayed.unwrap_or(MAX_DELAYED.max(self.config.max_tasks))
    }

    fn check_budgets(&mut self, now: Instant, extras: &Extras) -> Result<(), SubmitError> {
        let TasksConfig { max_tasks, max_bytes, .. } = self.config;
        self.store.prune_delays(self.me.id, now);
        let delayed = self.store.delayed_count(self.me.id, now);
        let unfinished = self.store.unfinished_count(self.me.id);
        let too_many = SubmitError::TooMany { max: max_tasks };
        if extras.delay().is_zero() {
            return if unfinished - delayed < max_tasks { Ok(()) } else { Err(too_many) };
        }

        let max = self.max_delayed();
        if delayed >= max {
            return Err(SubmitError::TooManyDelayed { max });
        }
        if unfinished >= max_tasks.saturating_add(max) {
            return Err(too_many);
        }
        // The higher limit for delayed tasks must not crowd out tasks that can start now.
        if delayed >= max_tasks && self.store.bytes() - self.store.ended_bytes() > max_bytes / 2 {
            return Err(SubmitError::Full { max: max_bytes / 2 });
        }
        Ok(())
    }

    /// Emits the past `Kept` and `Ended` events of a task again, for a caller that has submitted a duplicate of it.
    fn repeat_past_events(&mut self, id: TaskId) {
        if !self.owner.is_pending(id) {
            self.news.push_back(News::Kept(id));
        }
        if self.get_or_receipt(id).is_some_and(Record::has_ended) {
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

        // A task expires if it waits too long for a worker. That wait counts from the end of its start delay.
        let mut record = Record { extras, ..Record::new(task, now) };
        record.expiry = record.expiry.map(|expiry| expiry + record.extras.delay());

        let keepers = self.cluster.replica_set(self.me.id);
        record.holders.add(keepers.iter().copied());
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

    /// Returns the time since a task was submitted, or `None` if this member has no record of it. The time includes any
    /// downtime between saving the record to disk and restoring it.
    pub fn age(&self, now: Instant, id: TaskId) -> Option<Duration> {
        self.store.get(id).map(|record| record.age(now))
    }

    /// Returns the lowest task number of `origin` that may still [need a permit](Task::needs_permit). A permit is the
    /// application's consent to one start of a task. The application may discard the permits for lower numbers.
    ///
    /// The number is `u64::MAX` if no unfinished task of `origin` needs a permit.
    ///
    /// Returns `None` unless this member owns the tasks of `origin`.
    pub fn permits_used_below(&mut self, origin: Identity) -> Option<u64> {
        let log = self.store.logs.get(&origin);
        let mut records = log.filter(|log| log.unfinished_count > 0).into_iter().flat_map(|log| &log.records);
        let lowest_needing_permit = records
            .find(|(_, record)| record.task.needs_permit && !record.has_ended())
            .map_or(u64::MAX, |(number, _)| *number);

        let has_non_owner_role = log.is_some_and(|log| log.role != Role::Owner);
        if has_non_owner_role || !self.is_owner(TaskId { origin, number: 0 }) {
            return None;
        }
        Some(lowest_needing_permit)
    }

    /// Returns the task that was submitted at this member with the idempotency key in `extras`, if there is one.
    pub fn duplicate_of(&self, extras: &Extras) -> Option<TaskId> {
        let id = self.store.find_by_idempotency_key(self.me.id, extras.idempotency_key()?)?;
        let is_gone = !self.is_archived(id);
        let wants_new_run = is_gone && !extras.has_generated_key() && self.receipt(id).is_some_and(Record::may_rerun);
        (!wants_new_run).then_some(id)
    }

    /// Returns the task that a submission would duplicate, which is normally [`Tasks::duplicate_of`]. For a task that
    /// must start at most once in the cluster, it may also be a replica of a task from another origin with the same
    /// skill and needs.
    pub fn earlier_task(&self, task: &Task, extras: &Extras) -> Option<TaskId> {
        let in_cluster = || {
            let key = cluster_key_with_needs(task, extras)?;
            let with_key = self.store.all_with_idempotency_key(extras.idempotency_key()?);
            // Prefer a task that was not itself rejected as a duplicate.
            let same = with_key.filter(|id| self.cluster_key_with_needs(*id) == Some(key));
            same.min_by_key(|id| self.store.get(*id).is_some_and(|record| record.has_ended() && record.starts == 0))
        };
        let Some(local) = self.duplicate_of(extras) else { return in_cluster() };

        // A local task with other needs is only a conflict if the cluster has no task with these needs.
        let has_same_scope = self.cluster_key_with_needs(local) == cluster_key_with_needs(task, extras);
        if has_same_scope { Some(local) } else { in_cluster().or(Some(local)) }
    }

    /// Returns the hash of a task's skill and idempotency key, if that key applies cluster-wide.
    pub fn cluster_key(&self, id: TaskId) -> Option<u128> {
        self.store.get(id).and_then(|record| cluster_key(&record.task, &record.extras))
    }

    /// Like [`Tasks::cluster_key`], but also hashes the task's needs. The two differ even if there are no needs.
    pub fn cluster_key_with_needs(&self, id: TaskId) -> Option<u128> {
        self.get_or_receipt(id).and_then(|record| cluster_key_with_needs(&record.task, &record.extras))
    }

    /// Whether a task has [needs](crate::Needs).
    pub fn has_needs(&self, id: TaskId) -> bool {
        self.store.get(id).is_some_and(|record| record.extras.needs().is_some())
    }

    /// Creates the log for the tasks that are submitted here, unless it exists. This member is their owner.
    fn ensure_local_log(&mut self) {
        let me = self.me;
        if !self.store.logs.contains_key(&me) {
            let replicas = self.cluster.replica_set(me.id).iter().copied().filter(|keeper| *keeper != me).collect();
            self.store.logs.insert(me, OriginLog::new(Role::Owner, replicas, None));
        }
    }

    /// Handles a peer's response to the copy of a task's record: the peer has stored the copy, or has refused it. In
    /// both cases a pending submission no longer waits for that peer.
    pub(crate) fn on_copy_response(&mut self, from: NodeId, id: TaskId, response: CopyResponse) {
        // An ack from a peer that is low on memory does not prove that it stored the copy, except for a large copy,
        // whose memory is reserved in advance.
        let is_unproven =
            |record: &Record| !record.is_large() && record.missing_copies.iter().any(|it| it.keeper == from);
        let may_be_refused = response == CopyResponse::Stored
            && self.handshakes.is_low_on_memory(from)
            && self.store.get(id).is_some_and(is_unproven);
        if may_be_refused && id.origin == self.me && !self.cluster.is_draining {
            self.queue_message(from, &Message::Want(id), Sent::FireAndForget);
        } else {
            self.record_copy_response(from, id, response);
            self.stop_awaiting_copy(from, id);
        }
    }

    /// Stops a pending submission from waiting for this peer.
    pub(crate) fn stop_awaiting_copy(&mut self, from: NodeId, id: TaskId) {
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

        // While this member is joining the cluster, it does not know its replicas yet.
        if self.joining.waits_until().is_some() {
            return;
        }

        // The transport's ack of a copy counts as a response. But a peer that does not run the task protocol sends such
        // acks too, so a response counts only once the peer has also sent a message of the task protocol.
        let has_responded = |peer: NodeId| responders.contains(&peer) && self.handshakes.has_heard(peer);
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

fn cluster_key(task: &Task, extras: &Extras) -> Option<u128> {
    let key = extras.idempotency_key().filter(|_| task.needs_permit && task.retries == 0)?;
    Some(SipHasher24::new_with_key(&key).hash(task.skill.as_bytes()).as_u128())
}

fn cluster_key_with_needs(task: &Task, extras: &Extras) -> Option<u128> {
    let key = cluster_key(task, extras)?.to_le_bytes();
    Some(SipHasher24::new_with_key(&key).hash(canonical_needs(extras).as_bytes()).as_u128())
}

/// Returns only the needs, in an encoding that does not depend on the order of the additional skills.
fn canonical_needs(extras: &Extras) -> Extras {
    let mut needs = extras.needs().unwrap_or_default();
    needs.skills.sort();
    needs.skills.dedup();

    let mut canonical = Extras::default();
    // Needs from a faulty peer may exceed a limit, in which case they are ignored.
    _ = canonical.set_needs(&needs);
    canonical
}
