//! The in-memory store of task records, with indexes for their timers and accounting of their memory.
//!
//! See [`crate::task`] for origins, owners and keepers.
//!
//! - A member's *generation* changes each time it restarts.
//! - A *log* is the table of task records from one generation of an origin. A few keepers store it.
//! - A *tombstone* records that a range of tasks has ended. It outlives their deleted records, so that a stale copy
//!   cannot start a task again.

pub(crate) mod archive;
mod bodies;
mod check;
pub(crate) mod counts;
mod due;
mod indexes;
pub(crate) mod memory;
pub(crate) mod receipts;
pub(crate) mod save;
pub(crate) mod tombstones;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use self::archive::Archive;
use self::bodies::Bodies;
use self::counts::BySkill;
use self::memory::RESULT_GRACE_PERIOD;
use self::receipts::Receipts;
use self::tombstones::{TOMBSTONE_RETENTION, Tombstone, Tombstones};
use crate::replica::synced::Synced;
use crate::task::{Moment, Outcome, Record, TaskId};

/// How long the record of a successful task is retained.
const DONE_RETENTION: Duration = Duration::from_secs(3600);
/// How long the record of a task with any other outcome is retained, so that it can be investigated.
const FAILED_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of former keepers that a log remembers.
const MAX_FORMER_KEEPERS: usize = 16;

impl Record {
    pub(crate) fn is_under_replicated(&self) -> bool {
        !self.missing_copies.is_empty() && !self.has_ended()
    }

    /// When the record of an ended task is deleted.
    fn deletion_time(&self, retention_divisor: u32) -> Instant {
        let retention = if self.outcome() == Some(Outcome::Done) { DONE_RETENTION } else { FAILED_RETENTION };
        self.since + (retention / retention_divisor).saturating_sub(self.ended_before)
    }
}

/// The role of this member for the tasks of one origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It is a replica: it stores copies, and another member is the owner.
    Replica,
    /// It is taking over, and becomes the owner at the time `at`. Until then workers report the tasks that they run.
    TakingOver {
        at: Instant,
        /// Whether the previous owner left gracefully. Tasks that are recorded as waiting then do not run anywhere.
        is_graceful: bool,
    },
    /// It assigns the tasks to workers.
    Owner,
}

/// The tasks from one generation of an origin.
#[derive(Debug)]
pub(crate) struct OriginLog {
    pub(crate) role: Role,
    /// The records, by the sequence number of their task.
    pub(crate) records: BTreeMap<u64, Record>,
    /// Number of records of tasks that have not ended.
    pub(crate) unfinished_count: usize,
    /// The waiting tasks with a delay, by its end. [`Store::prune_delays`] drops those that are over.
    pub(crate) delayed: BTreeSet<(Instant, u64)>,
    /// The unfinished tasks that have [missing copies](Record::missing_copies).
    pub(crate) under_replicated: BTreeSet<u64>,
    pub(crate) by_skill: BySkill,
    /// The keepers other than this member, in the order in which they would become the owner.
    pub(crate) other_keepers: Vec<Identity>,
    /// When the owner will have had time to send all records to the current keepers.
    pub(crate) replication_settles_at: Option<Instant>,
    /// When this member deletes the log. Set only while it is not one of the keepers.
    pub(crate) drop_at: Option<Instant>,
    /// The sequence numbers of the tasks that the application has fetched. Their records survive the next `drop_at`.
    pub(crate) fetched: BTreeSet<u64>,
    /// The members that were keepers of this log or have sent records of it, the most recent last. They may still show
    /// its results to users, so they are told when an outcome is replaced.
    pub(crate) former_keepers: Vec<NodeId>,
}

impl OriginLog {
    pub(crate) fn new(role: Role, other_keepers: Vec<Identity>, drop_at: Option<Instant>) -> Self {
        Self {
            role,
            records: BTreeMap::new(),
            unfinished_count: 0,
            delayed: BTreeSet::new(),
            under_replicated: BTreeSet::new(),
            by_skill: BySkill::default(),
            other_keepers,
            replication_settles_at: None,
            drop_at,
            fetched: BTreeSet::new(),
            former_keepers: Vec::new(),
        }
    }

    /// Adds `member` as the most recent former keeper. The oldest one is dropped if the list is full.
    pub(crate) fn add_former_keeper(&mut self, member: NodeId) {
        self.former_keepers.retain(|other| *other != member);
        if self.former_keepers.len() == MAX_FORMER_KEEPERS {
            self.former_keepers.remove(0);
        }
        self.former_keepers.push(member);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let takeover_at = if let Role::TakingOver { at, .. } = self.role { Some(at) } else { None };
        takeover_at.into_iter().chain(self.drop_at).min()
    }
}

/// All task records of this member.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) logs: BTreeMap<Identity, OriginLog>,
    /// The memory of all records.
    bytes: usize,
    /// The part of `bytes` that belongs to ended tasks, which can be evicted.
    ended_bytes: usize,
    max_bytes: usize,
    /// The divisor for all retention times. It is 1 except in simulations.
    pub(crate) retention_divisor: u32,
    /// The running tasks, indexed by their worker.
    running: BTreeSet<(NodeId, TaskId)>,
    /// The waiting tasks that can expire, by their expiry time.
    expiries: BTreeSet<(Instant, TaskId)>,
    /// When the owner will queue each task that waits for its start delay or its retry backoff.
    postponed: BTreeMap<TaskId, Instant>,
    /// The ended tasks, by the time at which their records are deleted.
    deletion_times: BTreeSet<(Instant, TaskId)>,
    /// The ended tasks, by the time at which they ended.
    ended_at: BTreeSet<(Instant, TaskId)>,
    /// The ended tasks whose result or input can be evicted.
    bodies: Bodies,
    pub(crate) receipts: Receipts,
    pub(crate) archive: Archive,
    /// The tombstones of the ended tasks whose records are deleted.
    pub(crate) tombstones: Tombstones,
    /// The tombstones from peers that the application has not saved yet.
    pub(crate) unsaved_tombstones: Vec<Tombstone>,
    /// Tasks by their idempotency key and their origin.
    keys: BTreeMap<([u8; 16], NodeId), TaskId>,
    /// The tasks whose large input is already in the journal on disk, and need not be written again.
    pub(crate) saved_inputs: BTreeSet<TaskId>,
    /// The tasks that have changed since the last save. `None` if the application does not save tasks.
    pub(crate) unsaved_ids: Option<BTreeSet<TaskId>>,
}

impl Store {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            logs: BTreeMap::new(),
            bytes: 0,
            ended_bytes: 0,
            saved_inputs: BTreeSet::new(),
            max_bytes,
            retention_divisor: 1,
            running: BTreeSet::new(),
            expiries: BTreeSet::new(),
            postponed: BTreeMap::new(),
            deletion_times: BTreeSet::new(),
            ended_at: BTreeSet::new(),
            bodies: Bodies::default(),
            receipts: Receipts::default(),
            archive: Archive::default(),
            tombstones: Tombstones::default(),
            unsaved_tombstones: Vec::new(),
            keys: BTreeMap::new(),
            unsaved_ids: None,
        }
    }

    pub(crate) fn get(&self, id: TaskId) -> Option<&Record> {
        self.logs.get(&id.origin)?.records.get(&id.number)
    }

    /// Returns the task that was submitted at `origin` with this idempotency key.
    pub(crate) fn find_by_idempotency_key(&self, origin: NodeId, key: [u8; 16]) -> Option<TaskId> {
        self.keys.get(&(key, origin)).copied()
    }

    /// Returns the tasks of all origins that have this idempotency key.
    pub(crate) fn all_with_idempotency_key(&self, key: [u8; 16]) -> impl Iterator<Item = TaskId> {
        let origins = (key, NodeId::from_bytes([0; 16]))..=(key, NodeId::from_bytes([u8::MAX; 16]));
        self.keys.range(origins).map(|(_, id)| *id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.logs.iter().flat_map(|(origin, log)| {
            log.records.iter().map(|(number, record)| (TaskId { origin: *origin, number: *number }, record))
        })
    }

    /// Whether this member is the owner of the tasks from `origin`, and has completed any takeover.
    pub(crate) fn owns(&self, origin: Identity) -> bool {
        self.logs.get(&origin).is_some_and(|log| log.role == Role::Owner)
    }

    /// Returns the logs of all generations of an origin.
    pub(crate) fn logs_of(&self, origin: NodeId) -> impl Iterator<Item = (&Identity, &OriginLog)> {
        self.logs.range(Identity::new(origin, 0)..=Identity::new(origin, u64::MAX))
    }

    fn logs_of_mut(&mut self, origin: NodeId) -> impl Iterator<Item = &mut OriginLog> {
        self.logs.range_mut(Identity::new(origin, 0)..=Identity::new(origin, u64::MAX)).map(|(_, log)| log)
    }

    /// Number of unfinished tasks from all generations of an origin.
    pub(crate) fn unfinished_count(&self, origin: NodeId) -> usize {
        self.logs_of(origin).map(|(_, log)| log.unfinished_count).sum()
    }

    /// Number of those that still wait for their delay.
    pub(crate) fn delayed_count(&self, origin: NodeId, now: Instant) -> usize {
        self.logs_of(origin).map(|(_, log)| log.delayed.len() - log.delayed.range(..=(now, u64::MAX)).count()).sum()
    }

    /// Drops the delays that are over, so that [`Self::delayed_count`] need not walk through them.
    pub(crate) fn prune_delays(&mut self, origin: NodeId, now: Instant) {
        for log in self.logs_of_mut(origin) {
            while log.delayed.first().is_some_and(|(due, _)| *due <= now) {
                log.delayed.pop_first();
            }
        }
    }

    /// Adds a record to an existing log, and evicts ended tasks if memory is short. Returns false if the
    /// record still does not fit.
    pub(crate) fn insert(&mut self, now: Instant, id: TaskId, record: Record) -> bool {
        let size = record.size();
        while self.bytes + self.receipts.bytes + size > self.max_bytes {
            if self.evict(now, true, |_, ended_at| ended_at + RESULT_GRACE_PERIOD > now)
                || self.evict(now, true, |_, _| false)
            {
                continue;
            }
            // An unfinished task from disk was accepted earlier, so it stays even if the limit is lower now.
            if record.is_from_disk && !record.has_ended() {
                break;
            }
            return false;
        }
        self.remove_receipt(id);
        self.archive.remove(id);
        self.add_to_indexes(id, &record);
        let Some(log) = self.logs.get_mut(&id.origin) else { return false };
        self.keys.extend(record.extras.idempotency_key().map(|key| ((key, id.origin.id), id)));
        log.records.insert(id.number, record);
        true
    }

    pub(crate) fn remove(&mut self, id: TaskId) -> Option<Record> {
        self.saved_inputs.remove(&id);
        let record = self.logs.get_mut(&id.origin)?.records.remove(&id.number)?;
        self.remove_from_indexes(id, &record);
        self.remove_key(id, &record);
        Some(record)
    }

    fn remove_key(&mut self, id: TaskId, record: &Record) {
        if let Some(key) =
            record.extras.idempotency_key().filter(|key| self.find_by_idempotency_key(id.origin.id, *key) == Some(id))
        {
            self.keys.remove(&(key, id.origin.id));
        }
    }

    /// Deletes the record of an ended task, and leaves a tombstone.
    pub(crate) fn delete_ended(&mut self, now: Instant, id: TaskId) {
        if self.remove(id).is_some() {
            let retention_left = TOMBSTONE_RETENTION / self.retention_divisor;
            self.tombstones.add(now, &Tombstone { origin: id.origin, numbers: id.number..=id.number, retention_left });
        }
    }

    /// Moves the expiry of all tasks earlier by `time`, for which the clock was paused while the machine was suspended.
    pub(crate) fn advance_expiries(&mut self, time: Duration) {
        let expiring: Vec<TaskId> =
            self.iter().filter(|(_, record)| record.expiry.is_some()).map(|(id, _)| id).collect();
        for id in expiring {
            self.change_indexed(id, |record| record.expiry = record.expiry.map(|at| Moment::new(at).earlier(time).at));
        }
    }

    /// Updates a record and its index entries, and marks it as unsaved. No other keeper is known to have the new state.
    pub(crate) fn change<R>(&mut self, id: TaskId, update: impl FnOnce(&mut Record) -> R) -> Option<R> {
        self.change_indexed(id, |record| {
            record.is_from_disk = false;
            record.synced = Synced::NONE;
            update(record)
        })
    }

    /// Sets [`Record::disputed_among`], and marks the record as unsaved. Its copies stay current.
    pub(crate) fn set_disputed_among(&mut self, id: TaskId, size: u16) {
        let Some(record) = self.get_mut_unindexed(id) else { return };
        record.disputed_among = size;
        self.mark_unsaved(id);
    }

    pub(crate) fn mark_unsaved(&mut self, id: TaskId) {
        if let Some(unsaved) = &mut self.unsaved_ids {
            unsaved.insert(id);
        }
    }

    /// Returns a record for changing fields that no index depends on. The change does not cause a save.
    pub(crate) fn get_mut_unindexed(&mut self, id: TaskId) -> Option<&mut Record> {
        self.logs.get_mut(&id.origin)?.records.get_mut(&id.number)
    }

    /// Changes what is known about a record's copies, and updates the index of under-replicated tasks. `update` also
    /// gets the other keepers. The change does not cause a save.
    pub(crate) fn change_copies<R>(
        &mut self,
        id: TaskId,
        update: impl FnOnce(&mut Record, &[Identity]) -> R,
    ) -> Option<R> {
        let log = self.logs.get_mut(&id.origin)?;
        let record = log.records.get_mut(&id.number)?;
        let entry = |record: &Record| record.is_under_replicated().then_some(id.number);
        let old = entry(record);
        let result = update(record, &log.other_keepers);
        indexes::replace_entry(&mut log.under_replicated, old, entry(record));
        Some(result)
    }

    /// Deletes a log. Records that the application has fetched since the last call stay until `next_drop_at`.
    pub(crate) fn drop_log(&mut self, origin: Identity, next_drop_at: Instant) {
        let Some(log) = self.logs.get_mut(&origin) else { return };
        let fetched = core::mem::take(&mut log.fetched);
        let numbers: Vec<u64> = log.records.keys().copied().filter(|number| !fetched.contains(number)).collect();
        let is_emptied = numbers.len() == log.records.len();
        log.drop_at = Some(next_drop_at);
        for number in numbers {
            self.remove(TaskId { origin, number });
        }
        if is_emptied {
            self.logs.remove(&origin);
        }
    }

    /// Deletes the logs of former generations that have neither records nor tombstones.
    pub(crate) fn drop_empty_logs(&mut self, is_live: impl Fn(Identity) -> bool) {
        self.logs.retain(|origin, log| !log.records.is_empty() || is_live(*origin) || self.tombstones.has(*origin));
    }

    /// Returns the tasks that run at `worker`, according to the local records.
    pub(crate) fn running_at(&self, worker: NodeId) -> impl Iterator<Item = TaskId> + '_ {
        let first = TaskId { origin: Identity::new(NodeId::from_bytes([0; 16]), 0), number: 0 };
        self.running.range((worker, first)..).take_while(move |(at, _)| *at == worker).map(|(_, id)| *id)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = TaskId> + '_ {
        self.running.iter().map(|(_, id)| *id)
    }

    /// Removes one waiting task whose expiry time has passed from the expiry index, and returns it.
    pub(crate) fn take_expired(&mut self, now: Instant) -> Option<TaskId> {
        self.expiries.first().filter(|(at, _)| *at <= now)?;
        self.expiries.pop_first().map(|(_, id)| id)
    }

    /// Deletes the records and tombstones whose retention time has passed.
    pub(crate) fn forget(&mut self, now: Instant) {
        while let Some((_, id)) = self.deletion_times.first().copied().filter(|(at, _)| *at <= now) {
            self.deletion_times.pop_first();
            self.delete_ended(now, id);
        }
        while let Some((_, id)) = self.receipts.deletion_times.first().copied().filter(|(at, _)| *at <= now) {
            self.receipts.deletion_times.pop_first();
            self.remove_receipt(id);
        }
        self.tombstones.forget(now);
        self.archive.forget(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let first = [self.expiries.first(), self.deletion_times.first(), self.receipts.deletion_times.first()];
        let others = [self.tombstones.poll_timeout(), self.archive.poll_timeout()];
        first.into_iter().flatten().map(|(at, _)| *at).chain(others.into_iter().flatten()).min()
    }

    pub(crate) fn ended_bytes(&self) -> usize {
        self.ended_bytes
    }

    /// Memory that all records take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::{State, Task};

    fn store(max_bytes: usize) -> (Store, impl Fn(u64) -> TaskId) {
        let origin = Identity::new(NodeId::from_name("a"), 1);
        let mut store = Store::new(max_bytes);
        store.logs.insert(origin, OriginLog::new(Role::Owner, Vec::new(), None));
        (store, move |number| TaskId { origin, number })
    }

    fn record(len: usize) -> Record {
        Record::new(Task::new("ocr".parse().unwrap(), &alloc::vec![0; len]), Instant::ZERO)
    }

    fn end(record: &mut Record) {
        record.state = State::Ended { outcome: Outcome::Done, by: NodeId::from_name("b"), result: [][..].into() };
    }

    #[test]
    fn old_results_make_room_for_new_tasks_but_open_tasks_stay() {
        let (mut store, id) = store(2900);
        assert!(store.insert(Instant::ZERO, id(1), record(600)) && store.insert(Instant::ZERO, id(2), record(600)));
        assert!(!store.insert(Instant::ZERO, id(3), record(600)), "two open tasks fill the store");
        store.change(id(1), end);
        assert!(store.insert(Instant::ZERO, id(3), record(600)));
        assert_eq!((store.get(id(1)), store.get(id(2)).is_some()), (None, true));
    }

    #[test]
    fn an_old_failure_makes_room_before_a_new_result() {
        let (mut store, id) = store(2900);
        assert!(store.insert(Instant::ZERO, id(1), record(600)) && store.insert(Instant::ZERO, id(2), record(600)));
        store.change(id(1), |record| {
            record.state = State::Ended { outcome: Outcome::Failed, by: NodeId::from_name("b"), result: [][..].into() };
        });
        store.change(id(2), |record| record.since = Instant::ZERO + Duration::from_secs(1));
        store.change(id(2), end);
        assert!(store.insert(Instant::ZERO, id(3), record(600)));
        assert_eq!((store.get(id(1)), store.get(id(2)).is_some()), (None, true));
        assert!(store.tombstones.get(Instant::ZERO, id(1)).is_some());
    }

    #[test]
    fn the_indexes_follow_each_change() {
        let (mut store, id) = store(10_000);
        let worker = Identity::new(NodeId::from_name("w"), 1);
        assert!(store.insert(Instant::ZERO, id(1), record(0)));
        store.change(id(1), |record| record.state = State::Running(worker));
        assert!(store.running_at(worker.id).eq([id(1)]));
        store.change(id(1), end);
        assert!(store.running_at(worker.id).next().is_none());
        assert_eq!(store.poll_timeout(), Some(Instant::ZERO + DONE_RETENTION));
        store.forget(Instant::ZERO + DONE_RETENTION);
        assert_eq!((store.get(id(1)), store.bytes()), (None, 0));
    }
}
