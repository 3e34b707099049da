//! Keeps the store's indexes and totals in step with its records.
//!
//! A record changes several times on its way through the queue, but each change affects only a few indexes. The store
//! therefore compares a record's [`IndexKeys`] before and after a change, and updates only the entries that differ.

use alloc::collections::BTreeSet;

use gossip_core::{Instant, NodeId};

use super::Store;
use super::bodies::Body;
use super::counts::Position;
use super::due::DueTime;
use crate::task::{Record, Skill, State, TaskId};

/// The properties of a record that the indexes and totals depend on. The default describes a missing record.
#[derive(Clone, Copy, Default)]
struct IndexKeys {
    size: usize,
    position: Option<Position>,
    is_under_replicated: bool,
    /// For a waiting task: when its start delay ends.
    delayed_until: Option<Instant>,
    due_time: Option<DueTime>,
    /// For a waiting task: when it expires.
    expiry: Option<Instant>,
    worker: Option<NodeId>,
    end: Option<End>,
}

#[derive(Clone, Copy, PartialEq)]
struct End {
    body: Body,
    deletion_time: Instant,
}

impl IndexKeys {
    fn of(record: &Record, postponed_until: Option<Instant>, retention_divisor: u32) -> Self {
        let size = record.size();
        let mut keys = Self {
            size,
            position: Some(Position::of(record)),
            due_time: DueTime::of(record, postponed_until),
            is_under_replicated: record.is_under_replicated(),
            ..Self::default()
        };
        match &record.state {
            State::Waiting => {
                let delay = record.delay_left(record.submitted);
                keys.delayed_until = (!delay.is_zero()).then_some(record.submitted + delay);
                keys.expiry = record.expiry;
            }
            State::Running(worker) => keys.worker = Some(worker.id),
            State::Ended { .. } => {
                let body = Body { len: record.body_len(), record_size: size, ended_at: record.since };
                keys.end = Some(End { body, deletion_time: record.deletion_time(retention_divisor) });
            }
        }
        keys
    }

    fn is_unfinished(&self) -> bool {
        self.position.is_some() && self.end.is_none()
    }

    fn ended_bytes(&self) -> usize {
        self.end.map_or(0, |_| self.size)
    }
}

/// Replaces an entry of an index. `None` stands for no entry.
pub(super) fn replace_entry<T: Ord>(index: &mut BTreeSet<T>, old: Option<T>, new: Option<T>) {
    if old == new {
        return;
    }
    if let Some(old) = old {
        index.remove(&old);
    }
    if let Some(new) = new {
        index.insert(new);
    }
}

impl Store {
    /// Adds a record to the indexes and totals.
    pub(super) fn add_to_indexes(&mut self, id: TaskId, record: &Record) {
        let keys = IndexKeys::of(record, self.postponed_until(id), self.retention_divisor);
        self.update_indexes(id, &record.task.skill, &IndexKeys::default(), &keys);
    }

    /// Removes a record from the indexes and totals.
    pub(super) fn remove_from_indexes(&mut self, id: TaskId, record: &Record) {
        let keys = IndexKeys::of(record, self.postponed_until(id), self.retention_divisor);
        self.update_indexes(id, &record.task.skill, &keys, &IndexKeys::default());
    }

    /// Updates a record and its index entries, and marks it as unsaved. `update` must not change the task's skill.
    pub(super) fn change_indexed<R>(&mut self, id: TaskId, update: impl FnOnce(&mut Record) -> R) -> Option<R> {
        let divisor = self.retention_divisor;
        let postponed_until = self.postponed_until(id);
        let record = self.get_mut_unindexed(id)?;
        let old = IndexKeys::of(record, postponed_until, divisor);
        let result = update(record);
        let new = IndexKeys::of(record, postponed_until, divisor);
        let skill = record.task.skill.clone();
        self.update_indexes(id, &skill, &old, &new);
        Some(result)
    }

    /// Moves a record's entries from the `old` keys to the `new` ones. Also marks it as unsaved.
    fn update_indexes(&mut self, id: TaskId, skill: &Skill, old: &IndexKeys, new: &IndexKeys) {
        let Some(log) = self.logs.get_mut(&id.origin) else { return };
        let number = id.number;

        self.bytes = self.bytes - old.size + new.size;
        self.ended_bytes = self.ended_bytes - old.ended_bytes() + new.ended_bytes();
        log.unfinished_count =
            log.unfinished_count - usize::from(old.is_unfinished()) + usize::from(new.is_unfinished());
        log.by_skill.update(skill, number, old.position, new.position);
        log.by_skill.update_due_time(skill, old.due_time, new.due_time);
        let delayed = |keys: &IndexKeys| keys.delayed_until.map(|at| (at, number));
        replace_entry(&mut log.delayed, delayed(old), delayed(new));
        let under_replicated = |keys: &IndexKeys| keys.is_under_replicated.then_some(number);
        replace_entry(&mut log.under_replicated, under_replicated(old), under_replicated(new));
        replace_entry(&mut self.running, old.worker.map(|it| (it, id)), new.worker.map(|it| (it, id)));

        // `take_expired` may have removed the entry, so it is inserted even if the expiry is unchanged.
        replace_entry(&mut self.expiries, old.expiry.map(|at| (at, id)), None);
        replace_entry(&mut self.expiries, None, new.expiry.map(|at| (at, id)));

        if old.end != new.end {
            if let Some(End { body, deletion_time }) = old.end {
                self.ended_at.remove(&(body.ended_at, id));
                self.deletion_times.remove(&(deletion_time, id));
                self.bodies.remove(id, body);
            }
            if let Some(End { body, deletion_time }) = new.end {
                self.ended_at.insert((body.ended_at, id));
                self.deletion_times.insert((deletion_time, id));
                self.bodies.insert(id, body);
            }
        }
        self.mark_unsaved(id);
    }
}
