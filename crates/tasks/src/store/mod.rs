//! The records that a member keeps, in one log for each generation of an origin.

mod check;
pub(crate) mod ends;
pub(crate) mod memory;
pub(crate) mod save;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use self::ends::{Ends, KEEP_ENDS, Mark};
use crate::replica::holders::Holders;
use crate::task::{Moment, Outcome, Record, State, TaskId};

/// Time for which a finished task is remembered.
const KEEP_DONE: Duration = Duration::from_secs(3600);
/// The same for a task that was not done, so that somebody can look into it.
const KEEP_FAILED: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of former keepers that a log remembers.
const MAX_FORMER: usize = 16;

/// The part that a member plays for the tasks of one origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It keeps copies.
    Keeper,
    /// It will be the owner at this time. Until then workers report the tasks that they have.
    Heir {
        at: Instant,
        /// Whether the owner before it left in good order, so that tasks that wait never started.
        is_orderly: bool,
    },
    /// It decides who runs the tasks.
    Owner,
}

/// The tasks from one generation of an origin.
#[derive(Debug)]
pub(crate) struct OriginLog {
    pub(crate) role: Role,
    pub(crate) records: BTreeMap<u64, Record>,
    /// Number of records of tasks that have not ended.
    pub(crate) open: usize,
    /// The other keepers, in their order.
    pub(crate) told: Vec<Identity>,
    /// When the owner will have had time to send them all records.
    pub(crate) steady_at: Option<Instant>,
    /// When this member drops the log, because others keep it now.
    pub(crate) drop_at: Option<Instant>,
    /// Numbers of the tasks that the application has fetched. They outlast the next drop.
    pub(crate) fetched: BTreeSet<u64>,
    /// Members that have kept this log or sent records of it, the latest last. They show their results until they drop
    /// the log, so they are told when one is replaced.
    pub(crate) former: Vec<NodeId>,
}

impl OriginLog {
    pub(crate) fn new(role: Role, told: Vec<Identity>, drop_at: Option<Instant>) -> Self {
        Self {
            role,
            records: BTreeMap::new(),
            open: 0,
            told,
            steady_at: None,
            drop_at,
            fetched: BTreeSet::new(),
            former: Vec::new(),
        }
    }

    pub(crate) fn note_former(&mut self, member: NodeId) {
        self.former.retain(|other| *other != member);
        if self.former.len() == MAX_FORMER {
            self.former.remove(0);
        }
        self.former.push(member);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let heir = if let Role::Heir { at, .. } = self.role { Some(at) } else { None };
        heir.into_iter().chain(self.drop_at).min()
    }
}

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) logs: BTreeMap<Identity, OriginLog>,
    bytes: usize,
    /// The share of ended tasks.
    ended_bytes: usize,
    max_bytes: usize,
    /// The factor by which a simulation has shortened the times for which anything is remembered.
    pub(crate) haste: u32,
    /// Tasks at their workers.
    running: BTreeSet<(NodeId, TaskId)>,
    /// Deadlines of waiting tasks.
    expiries: BTreeSet<(Instant, TaskId)>,
    /// When each ended task is forgotten.
    endings: BTreeSet<(Instant, TaskId)>,
    /// When each of them ended. The oldest make room first.
    ended_at: BTreeSet<(Instant, TaskId)>,
    pub(crate) ends: Ends,
    /// Marks from other members that the application has not saved yet.
    pub(crate) unsaved_marks: Vec<Mark>,
    /// Tasks by their origin and their idempotency key.
    keys: BTreeMap<(NodeId, [u8; 16]), TaskId>,
    /// Tasks whose large input is in the changes that were saved.
    pub(crate) saved_inputs: BTreeSet<TaskId>,
    /// Tasks that changed since the application last saved them, if it does.
    pub(crate) unsaved: Option<BTreeSet<TaskId>>,
}

impl Store {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self {
            logs: BTreeMap::new(),
            bytes: 0,
            ended_bytes: 0,
            saved_inputs: BTreeSet::new(),
            max_bytes,
            haste: 1,
            running: BTreeSet::new(),
            expiries: BTreeSet::new(),
            endings: BTreeSet::new(),
            ended_at: BTreeSet::new(),
            ends: Ends::default(),
            unsaved_marks: Vec::new(),
            keys: BTreeMap::new(),
            unsaved: None,
        }
    }

    pub(crate) fn get(&self, id: TaskId) -> Option<&Record> {
        self.logs.get(&id.origin)?.records.get(&id.number)
    }

    /// The task that was submitted at this member with an idempotency key.
    pub(crate) fn by_key(&self, origin: NodeId, key: [u8; 16]) -> Option<TaskId> {
        self.keys.get(&(origin, key)).copied()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.logs.iter().flat_map(|(origin, log)| {
            log.records.iter().map(|(number, record)| (TaskId { origin: *origin, number: *number }, record))
        })
    }

    /// Whether this member decides about the task.
    pub(crate) fn owns(&self, origin: Identity) -> bool {
        self.logs.get(&origin).is_some_and(|log| log.role == Role::Owner)
    }

    /// Number of unfinished tasks from all generations of an origin.
    pub(crate) fn open(&self, origin: NodeId) -> usize {
        let lives = Identity::new(origin, 0)..=Identity::new(origin, u64::MAX);
        self.logs.range(lives).map(|(_, log)| log.open).sum()
    }

    /// Adds a record to an existing log. Returns false if there is no room for it, even without old results.
    pub(crate) fn insert(&mut self, now: Instant, id: TaskId, record: Record) -> bool {
        let size = record.size();
        while self.bytes + size > self.max_bytes {
            match self.ended_at.pop_first() {
                Some((_, oldest)) => self.forget_result(now, oldest),
                // A limit that was lowered must not cost a task that was acknowledged.
                None if record.is_from_disk && !record.has_ended() => break,
                None => return false,
            }
        }
        let Some(log) = self.logs.get_mut(&id.origin) else { return false };
        self.keys.extend(record.extras.idempotency_key().map(|key| ((id.origin.id, key), id)));
        log.records.insert(id.number, record);
        self.index(id, true);
        true
    }

    pub(crate) fn remove(&mut self, id: TaskId) -> Option<Record> {
        self.index(id, false);
        self.saved_inputs.remove(&id);
        let record = self.logs.get_mut(&id.origin)?.records.remove(&id.number)?;
        if let Some(key) = record.extras.idempotency_key().filter(|key| self.by_key(id.origin.id, *key) == Some(id)) {
            self.keys.remove(&(id.origin.id, key));
        }
        Some(record)
    }

    /// Removes a task that has ended, and keeps only its number.
    pub(crate) fn forget_result(&mut self, now: Instant, id: TaskId) {
        if self.remove(id).is_some() {
            let left = KEEP_ENDS / self.haste;
            self.ends.add(now, &Mark { origin: id.origin, numbers: id.number..=id.number, left });
        }
    }

    /// Brings the expiry of all tasks closer, because the clock has stood still for this time.
    pub(crate) fn hasten_expiries(&mut self, time: Duration) {
        let expiring: Vec<TaskId> =
            self.iter().filter(|(_, record)| record.expiry.is_some()).map(|(id, _)| id).collect();
        for id in expiring {
            self.index(id, false);
            if let Some(record) = self.local_mut(id) {
                record.expiry = record.expiry.map(|at| Moment::new(at).earlier(time).at);
            }
            self.index(id, true);
        }
    }

    /// Changes a record. All changes go through here, because the indexes depend on its state.
    pub(crate) fn change<R>(&mut self, id: TaskId, f: impl FnOnce(&mut Record) -> R) -> Option<R> {
        self.index(id, false);
        let record = self.local_mut(id)?;
        record.is_from_disk = false;
        record.holders = Holders::NONE;
        let result = f(record);
        record.is_unstarted &= record.state == State::Waiting;
        self.index(id, true);
        Some(result)
    }

    /// A record, to change fields that are neither saved nor indexed.
    pub(crate) fn local_mut(&mut self, id: TaskId) -> Option<&mut Record> {
        self.logs.get_mut(&id.origin)?.records.get_mut(&id.number)
    }

    /// Notes whether a member has a record, if that member is one of its keepers.
    pub(crate) fn note_holder(&mut self, id: TaskId, member: NodeId, holds: bool) {
        let Some(log) = self.logs.get_mut(&id.origin) else { return };
        let place = log.told.iter().position(|keeper| keeper.id == member);
        if let Some((record, place)) = log.records.get_mut(&id.number).zip(place) {
            record.holders.set(place, holds);
        }
    }

    /// Adds a record to the indexes, or removes it.
    fn index(&mut self, id: TaskId, is_new: bool) {
        let Some(log) = self.logs.get_mut(&id.origin) else { return };
        let Some(record) = log.records.get(&id.number) else { return };
        let (size, is_open) = (record.size(), usize::from(!record.has_ended()));
        log.open = if is_new { log.open + is_open } else { log.open - is_open };
        let (index, at) = match &record.state {
            State::Waiting => (&mut self.expiries, record.expiry),
            State::Running(worker) => {
                let place = (worker.id, id);
                _ = if is_new { self.running.insert(place) } else { self.running.remove(&place) };
                (&mut self.expiries, None)
            }
            State::Ended { outcome, .. } => {
                self.ended_bytes = if is_new { self.ended_bytes + size } else { self.ended_bytes - size };
                let keep = if *outcome == Outcome::Done { KEEP_DONE } else { KEEP_FAILED };
                let place = (record.since, id);
                _ = if is_new { self.ended_at.insert(place) } else { self.ended_at.remove(&place) };
                (&mut self.endings, Some(record.since + (keep / self.haste).saturating_sub(record.ended_before)))
            }
        };
        if let Some(at) = at {
            _ = if is_new { index.insert((at, id)) } else { index.remove(&(at, id)) };
        }
        self.bytes = if is_new { self.bytes + size } else { self.bytes - size };
        self.unsaved.iter_mut().for_each(|unsaved| _ = unsaved.insert(id));
    }

    /// Removes a log. Tasks that were fetched since the last drop stay until `next`.
    pub(crate) fn drop_log(&mut self, origin: Identity, next: Instant) {
        let Some(log) = self.logs.get_mut(&origin) else { return };
        let fetched = core::mem::take(&mut log.fetched);
        let numbers: Vec<u64> = log.records.keys().copied().filter(|number| !fetched.contains(number)).collect();
        let is_emptied = numbers.len() == log.records.len();
        log.drop_at = Some(next);
        numbers.into_iter().for_each(|number| _ = self.remove(TaskId { origin, number }));
        if is_emptied {
            self.logs.remove(&origin);
        }
    }

    /// The tasks that a member runs, as far as is known here.
    pub(crate) fn running_at(&self, worker: NodeId) -> impl Iterator<Item = TaskId> + '_ {
        let first = TaskId { origin: Identity::new(NodeId::from_bytes([0; 16]), 0), number: 0 };
        self.running.range((worker, first)..).take_while(move |(at, _)| *at == worker).map(|(_, id)| *id)
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = TaskId> + '_ {
        self.running.iter().map(|(_, id)| *id)
    }

    /// A waiting task that has expired.
    pub(crate) fn take_expired(&mut self, now: Instant) -> Option<TaskId> {
        self.expiries.first().filter(|(at, _)| *at <= now)?;
        self.expiries.pop_first().map(|(_, id)| id)
    }

    /// Forgets tasks that ended long ago.
    pub(crate) fn forget(&mut self, now: Instant) {
        while let Some((_, id)) = self.endings.first().copied().filter(|(at, _)| *at <= now) {
            self.endings.pop_first();
            self.forget_result(now, id);
        }
        self.ends.forget(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let first = [self.expiries.first(), self.endings.first()];
        first.into_iter().flatten().map(|(at, _)| *at).chain(self.ends.poll_timeout()).min()
    }

    /// The ended tasks, the oldest first.
    pub(crate) fn ended(&self) -> impl Iterator<Item = TaskId> + '_ {
        // A loop that forgets these ends, even if the index should name a record that is gone.
        self.ended_at.iter().map(|(_, id)| *id).filter(|id| self.get(*id).is_some())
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
    use crate::task::Task;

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
        assert!(store.ends.get(Instant::ZERO, id(1)).is_some());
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
        assert_eq!(store.poll_timeout(), Some(Instant::ZERO + KEEP_DONE));
        store.forget(Instant::ZERO + KEEP_DONE);
        assert_eq!((store.get(id(1)), store.bytes()), (None, 0));
    }
}
