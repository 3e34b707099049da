//! Eviction under memory pressure. The store first drops the *bodies* of ended tasks: their results, or the inputs of
//! failed ones. If the application stores an [archive](super::archive), evicted tasks move there.
//!
//! A *receipt* is a record without its body. It preserves the state and the idempotency key for the usual retention
//! time. Receipts are stored separately from the records, so that no reader can mistake one for a task with an empty
//! result.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;

use gossip_core::{Identity, Instant};

use super::counts::{BySkill, Position};
use super::{DONE_RETENTION, Store};
use crate::extras::RECEIPT;
use crate::task::{Record, Skill, State, TaskId};
use crate::tasks::Tasks;
use crate::trouble::Trouble;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    pub(super) records: BTreeMap<TaskId, Record>,
    pub(super) deletion_times: BTreeSet<(Instant, TaskId)>,
    pub(super) by_origin: BTreeMap<Identity, BySkill>,
    pub(crate) bytes: usize,
    /// The latest series of evictions without a gap of [`DONE_RETENTION`].
    shortage: Option<Shortage>,
}

#[derive(Debug, Default)]
struct Shortage {
    since: Instant,
    shown_until: Instant,
    results: usize,
    tasks: usize,
}

impl Receipts {
    pub(crate) fn of(&self, origin: Identity) -> impl Iterator<Item = TaskId> {
        self.records.range(TaskId { origin, number: 0 }..=TaskId { origin, number: u64::MAX }).map(|(id, _)| *id)
    }

    fn update_index(&mut self, id: TaskId, skill: &Skill, old: Option<Position>, new: Option<Position>) {
        let by_skill = self.by_origin.entry(id.origin).or_default();
        by_skill.update(skill, id.number, old, new);
        if by_skill.is_empty() {
            self.by_origin.remove(&id.origin);
        }
    }
}

impl Record {
    pub(crate) fn is_receipt(&self) -> bool {
        self.extras.get(RECEIPT).is_some()
    }

    /// Returns whether a repeated submission starts a new task once the result has been evicted.
    pub(crate) fn may_rerun(&self) -> bool {
        self.extras.has_generated_key() && self.task.is_repeatable()
    }

    /// Returns whether a caller-supplied idempotency key is all that keeps a client from rerunning the task to recover
    /// an evicted result.
    pub fn is_bound_by_key(&self) -> bool {
        self.extras.idempotency_key().is_some() && self.task.is_repeatable() && !self.may_rerun()
    }
}

impl Store {
    /// Evicts one body, or else the oldest ended task. Returns whether it evicted anything.
    ///
    /// Whole tasks are only evicted if they use half of the memory without their bodies, or if `is_urgent` is set and
    /// no body is left.
    pub(super) fn evict(
        &mut self,
        now: Instant,
        is_urgent: bool,
        is_awaited: impl Fn(TaskId, Instant) -> bool,
    ) -> bool {
        let body_bytes = self.bodies.bytes();
        if self.ended_bytes - body_bytes + self.receipts.bytes <= self.max_bytes / 2 {
            if let Some(id) = self.bodies.next_to_evict(now, is_urgent, &is_awaited) {
                self.drop_body(now, id);
                return true;
            }
            if !is_urgent || body_bytes > 0 {
                return false;
            }
        }

        let record = self.ended_at.iter().copied().find(|(ended_at, id)| !is_awaited(*id, *ended_at));
        let receipt =
            self.receipts.deletion_times.first().and_then(|(_, id)| Some((self.receipts.records.get(id)?.since, *id)));
        let Some((ended_at, oldest)) = record.into_iter().chain(receipt).min() else { return false };
        self.ended_at.remove(&(ended_at, oldest));
        self.move_to_archive(now, oldest);
        self.remove_receipt(oldest);
        self.record_shortage(now).tasks += 1;
        true
    }

    fn drop_body(&mut self, now: Instant, id: TaskId) {
        let Some(mut record) = self.get(id).cloned() else { return };
        let is_archived = self.move_to_archive(now, id);
        record.task.payload = Arc::default();
        if let State::Ended { result, .. } = &mut record.state {
            *result = Arc::default();
        }
        record.extras.set(RECEIPT, &[]);
        self.add_receipt(id, record);
        self.record_dropped_results(now, usize::from(!is_archived));
    }

    pub(super) fn record_dropped_results(&mut self, now: Instant, count: usize) {
        if count > 0 {
            self.record_shortage(now).results += count;
        }
    }

    fn record_shortage(&mut self, now: Instant) -> &mut Shortage {
        self.receipts.shortage.take_if(|last| last.shown_until <= now);
        let shortage = self.receipts.shortage.get_or_insert(Shortage { since: now, ..Shortage::default() });
        shortage.shown_until = now + DONE_RETENTION / self.retention_divisor;
        shortage
    }

    /// Stores a receipt from a peer or from disk, unless this member already knows the task or has no memory for it.
    pub(crate) fn keep_receipt(&mut self, id: TaskId, receipt: Record) {
        let is_known = self.get(id).is_some() || self.receipts.records.contains_key(&id);
        if !is_known && receipt.has_ended() && self.receipts.bytes + receipt.size() <= self.max_bytes / 2 {
            self.add_receipt(id, receipt);
        }
    }

    pub(super) fn add_receipt(&mut self, id: TaskId, receipt: Record) {
        if let Some(key) = receipt.extras.idempotency_key() {
            self.keys.entry((key, id.origin.id)).or_insert(id);
        }
        self.receipts.bytes += receipt.size();
        self.receipts.deletion_times.insert((receipt.deletion_time(self.retention_divisor), id));
        self.receipts.update_index(id, &receipt.task.skill, None, Some(Position::of(&receipt)));
        self.receipts.records.insert(id, receipt);
        // The journal keeps the whole record until the archive has written it.
        if self.archive.unwritten(id).is_none() {
            self.mark_unsaved(id);
        }
    }

    /// Updates a receipt, if there is one.
    pub(crate) fn change_receipt(&mut self, id: TaskId, update: impl FnOnce(&mut Record)) {
        let Some(mut receipt) = self.receipts.records.get(&id).cloned() else { return };
        self.remove_receipt(id);
        update(&mut receipt);
        self.add_receipt(id, receipt);
    }

    pub(super) fn remove_receipt(&mut self, id: TaskId) {
        let Some(receipt) = self.receipts.records.remove(&id) else { return };
        self.receipts.bytes -= receipt.size();
        self.receipts.deletion_times.remove(&(receipt.deletion_time(self.retention_divisor), id));
        self.receipts.update_index(id, &receipt.task.skill, Some(Position::of(&receipt)), None);
        self.remove_key(id, &receipt);
    }
}

impl Tasks {
    /// Returns the record of an ended task whose result and input were evicted for lack of memory. Both are empty in
    /// this record. They may still be [archived](Tasks::is_archived).
    pub fn receipt(&self, id: TaskId) -> Option<&Record> {
        self.store.receipts.records.get(&id)
    }

    /// Returns all [receipts](Tasks::receipt).
    pub fn receipts(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.store.receipts.records.iter().map(|(id, receipt)| (*id, receipt))
    }

    pub(crate) fn get_or_receipt(&self, id: TaskId) -> Option<&Record> {
        self.store.get(id).or_else(|| self.receipt(id))
    }

    /// Returns [`Trouble::Dropped`] if anything was dropped in the last hour. [`Tasks::troubles`] does not include it.
    pub fn dropped_results(&self, now: Instant) -> Option<Trouble> {
        let shortage = self.store.receipts.shortage.as_ref().filter(|shortage| now < shortage.shown_until)?;
        Some(Trouble::Dropped { results: shortage.results, tasks: shortage.tasks, since: shortage.since })
    }
}
