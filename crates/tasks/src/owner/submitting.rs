//! Submissions, from the call until the replicas have answered.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::extras::{Extras, MAX_EXTRAS};
use crate::news::{News, SubmitError};
use crate::store::{OriginLog, Role};
use crate::task::{Record, Task, TaskId};
use crate::tasks::Tasks;

impl Tasks {
    /// Submits a task. [`News::Kept`] follows once its keepers have answered, [`News::Ended`] once it is over.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, task: Task) -> Result<TaskId, SubmitError> {
        self.submit_with(node, now, task, Extras::default())
    }

    /// As [`Tasks::submit`], with further settings. If a task has the same idempotency key, this returns its id, and its news
    /// are repeated.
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
            self.news.extend((!self.owner.pending_submits.contains_key(&id)).then_some(News::Kept(id)));
            self.news.extend(self.store.get(id).is_some_and(Record::has_ended).then_some(News::Ended(id)));
            return Ok(id);
        }
        if extras.as_bytes().len() > MAX_EXTRAS {
            return Err(SubmitError::TooLarge { max: MAX_EXTRAS });
        }
        if task.payload.len() > self.max_payload() {
            return Err(SubmitError::TooLarge { max: self.max_payload() });
        }
        if self.store.open(self.me.id) >= self.config.max_tasks {
            return Err(SubmitError::TooMany { max: self.config.max_tasks });
        }
        self.act(node, now, |tasks| {
            // A faulty member may have sent a copy with a number that this one has not given yet.
            while tasks.store.get(TaskId { origin: tasks.me, number: tasks.owner.last + 1 }).is_some() {
                tasks.owner.last += 1;
            }
            let id = TaskId { origin: tasks.me, number: tasks.owner.last + 1 };
            if !tasks.make_room_for_input(task.payload.len()) {
                return Err(SubmitError::Full { max: tasks.config.max_bytes });
            }
            tasks.open_own_log();
            let mut record = Record { extras, ..Record::new(task, now) };
            record.expiry = record.expiry.map(|at| at + record.extras.delay());
            let replica_set = tasks.cluster.replica_set(tasks.me.id);
            replica_set
                .iter()
                .filter(|keeper| keeper.id != tasks.me.id)
                .for_each(|keeper| record.note_missing(keeper.id, now, false));
            if !tasks.store.insert(now, id, record) {
                return Err(SubmitError::Full { max: tasks.config.max_bytes });
            }
            tasks.owner.last += 1;
            tasks.counters.submitted += 1;
            tasks.owner.pending_submits.insert(id, BTreeSet::new());
            tasks.wait(id);
            tasks.share(id);
            tasks.check_pending_submit(id);
            Ok(id)
        })
    }

    /// The time since a task was submitted. It includes the time for which its members were off.
    pub fn age(&self, now: Instant, id: TaskId) -> Option<Duration> {
        self.store.get(id).map(|record| record.age(now))
    }

    /// The number below which all tasks of an origin have ended that [need a permit](Task::needs_permit). `None` unless
    /// this member is their owner.
    pub fn permits_used_below(&mut self, origin: Identity) -> Option<u64> {
        let log = self.store.logs.get(&origin);
        let open = log.filter(|log| log.open > 0).into_iter().flat_map(|log| &log.records);
        let first = open
            .filter(|(_, record)| record.task.needs_permit && !record.has_ended())
            .map(|(number, _)| *number)
            .next();
        let is_taking_over = log.is_some_and(|log| log.role != Role::Owner);
        (!is_taking_over && self.is_owner(TaskId { origin, number: 0 })).then_some(first.unwrap_or(u64::MAX))
    }

    /// The task that was submitted at this member with the same idempotency key.
    pub fn duplicate_of(&self, extras: &Extras) -> Option<TaskId> {
        self.store.by_key(self.me.id, extras.idempotency_key()?)
    }

    /// Creates the log for tasks from this generation, which this member owns from the start.
    pub(crate) fn open_own_log(&mut self) {
        let me = self.me;
        if !self.store.logs.contains_key(&me) {
            let told = self.cluster.replica_set(me.id).iter().copied().filter(|keeper| *keeper != me).collect();
            self.store.logs.insert(me, OriginLog::new(Role::Owner, told, None));
        }
    }

    /// A member has a copy of a new task, or refuses it.
    pub(crate) fn acknowledge(&mut self, from: NodeId, id: TaskId, is_kept: bool) {
        self.note_copy(from, id, is_kept);
        if let Some(answered) = self.owner.pending_submits.get_mut(&id) {
            answered.insert(from);
            self.check_pending_submit(id);
        }
    }

    pub(crate) fn check_pending_submits(&mut self) {
        let promised: Vec<TaskId> = self.owner.pending_submits.keys().copied().collect();
        promised.into_iter().for_each(|id| self.check_pending_submit(id));
    }

    /// Tells the application once a new task has all its copies.
    pub(crate) fn check_pending_submit(&mut self, id: TaskId) {
        let replica_set = self.cluster.replica_set(id.origin.id);
        let Some(answered) = self.owner.pending_submits.get(&id) else { return };
        let mut others = replica_set.iter().filter(|keeper| keeper.id != self.me.id);
        let keeps = |id: NodeId| answered.contains(&id) && self.greetings.has_heard(id);
        if self.joining.waits_until().is_none() && others.all(|keeper| keeps(keeper.id)) {
            let copies = self.held(id);
            self.owner.pending_submits.remove(&id);
            self.store.local_mut(id).into_iter().for_each(|record| record.copies = copies);
            self.news.push_back(News::Kept(id));
        }
    }
}
