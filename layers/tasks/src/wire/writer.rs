//! Encodes the fields of task messages and of records saved on disk.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::varint;
use gossip_core::{Identity, Instant};

use super::{
    BEGIN, Begin, CHOOSE_BEST, CLAIMS, CLAIMS_WITH_HOLDERS, Claimed, FINAL, HAS_EXTRAS, NEEDS_PERMIT, Offer, Report,
    ReportKind, SAVED_WITHOUT_INPUT,
};
use crate::extras::Extras;
use crate::size::LARGE;
use crate::store::tombstones::Tombstone;
use crate::task::{Outcome, Record, State, Task, TaskId};

/// Writes the parts of a message.
pub(crate) struct Writer {
    pub(crate) bytes: Vec<u8>,
    now: Instant,
    /// The origin of the last task id that was written. The next id leaves its origin out if it is the same.
    origin: Option<Identity>,
    /// The completed buffers that precede `bytes`. If this is `Some`, large inputs and results are shared instead of
    /// copied.
    pub(crate) pieces: Option<Vec<Arc<[u8]>>>,
}

impl Writer {
    pub(crate) fn new(now: Instant) -> Self {
        Self { bytes: Vec::new(), now, origin: None, pieces: None }
    }

    pub(super) fn varint(&mut self, value: u64) {
        self.bytes.extend(varint::encode(value));
    }

    pub(super) fn blob(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.bytes.extend(bytes);
    }

    /// Writes a task's input or result, with its length.
    fn body(&mut self, body: &Arc<[u8]>) {
        self.varint(body.len() as u64);
        match &mut self.pieces {
            Some(pieces) if body.len() > LARGE => {
                pieces.extend([core::mem::take(&mut self.bytes).into(), Arc::clone(body)]);
            }
            _ => {
                // Also reserve space for the fields that follow, which would otherwise double the size of the large
                // buffer.
                self.bytes.reserve(body.len() + 128);
                self.bytes.extend_from_slice(body);
            }
        }
    }

    fn identity(&mut self, member: Identity) {
        self.bytes.extend(member.id.as_bytes());
        self.varint(member.generation);
    }

    pub(super) fn id(&mut self, id: TaskId) {
        let is_same = self.origin == Some(id.origin);
        self.bytes.push(u8::from(is_same));
        if !is_same {
            self.identity(id.origin);
            self.origin = Some(id.origin);
        }
        self.varint(id.number);
    }

    pub(super) fn begin(&mut self, begin: &Begin) {
        self.bytes.push(BEGIN);
        [begin.transfer, begin.head as u64, begin.body as u64].into_iter().for_each(|number| self.varint(number));
        self.bytes.push(begin.subject.map_or(0, |(_, digest)| 1 + u8::from(digest.is_some())));
        if let Some((id, digest)) = begin.subject {
            self.id(id);
            digest.into_iter().for_each(|digest| self.varint(digest));
        }
    }

    pub(super) fn claims(&mut self, is_response: bool, tasks: &[Claimed]) {
        let has_holders = tasks.iter().any(|task| !task.holders.is_empty());
        self.bytes.extend([if has_holders { CLAIMS_WITH_HOLDERS } else { CLAIMS }, u8::from(is_response)]);
        for task in tasks {
            self.id(task.id);
            self.blob(&task.claims.encode());
            if has_holders {
                self.blob(&task.holders.encode());
            }
        }
    }

    pub(super) fn offer(&mut self, kind: u8, offer: Offer) {
        match offer {
            Offer::Withdrawn => self.bytes.extend([kind, 0]),
            Offer::Available(0) => self.bytes.extend([kind, 1]),
            Offer::Available(priority) => self.bytes.extend([kind, 2, priority]),
        }
    }

    /// Writes a message that has only a task id.
    pub(super) fn about(&mut self, kind: u8, id: TaskId) {
        self.bytes.push(kind);
        self.id(id);
    }

    fn optional_duration(&mut self, time: Option<Duration>) {
        self.varint(time.map_or(0, |time| u64::try_from(time.as_millis() + 1).unwrap_or(u64::MAX)));
    }

    pub(super) fn task(&mut self, task: &Task, extras: &[u8]) {
        self.blob(task.skill.as_bytes());
        let flags = if task.choose_best { CHOOSE_BEST } else { 0 } | if task.needs_permit { NEEDS_PERMIT } else { 0 };
        self.bytes.extend([task.priority, task.retries, flags | if extras.is_empty() { 0 } else { HAS_EXTRAS }]);
        self.optional_duration(task.expires);
        self.optional_duration(task.timeout);
        self.body(&task.payload);
        if !extras.is_empty() {
            self.blob(extras);
        }
    }

    pub(crate) fn record(&mut self, id: TaskId, record: &Record) {
        self.record_with(id, record, &record.extras_with_extended_fields());
    }

    fn record_with(&mut self, id: TaskId, record: &Record, extras: &Extras) {
        self.id(id);
        self.varint(record.starts.into());
        self.optional_duration(Some(self.now.since(record.submitted).saturating_add(record.submitted_before)));
        self.optional_duration(Some(
            self.now.since(record.since).saturating_add(record.state_changed_at().before_zero),
        ));
        // The receiver has a different clock, so send the remaining time.
        let expires = record.expiry.map(|at| at.since(self.now));
        self.task(&Task { expires, ..record.task.clone() }, extras.as_bytes());
        match &record.state {
            State::Waiting => self.bytes.push(0),
            State::Running(worker) => {
                self.bytes.push(1);
                self.identity(*worker);
            }
            State::Ended { outcome, by, result } => {
                let outcome = match outcome {
                    Outcome::Done => 2,
                    Outcome::Failed => 3,
                    Outcome::Lost => 4,
                    Outcome::Cancelled => 5,
                    Outcome::Expired => 6,
                };
                self.bytes.push(outcome | if record.is_decided_by_origin { FINAL } else { 0 });
                self.bytes.extend(by.as_bytes());
                self.body(result);
            }
        }
    }

    /// Writes an entry for the disk: a task's record, or its removal if `record` is `None`.
    pub(crate) fn saved(&mut self, id: TaskId, record: Option<&Record>) {
        self.bytes.push(u8::from(record.is_some()));
        match record {
            Some(record) => self.record_with(id, record, &record.extras_for_disk()),
            None => self.id(id),
        }
    }

    /// Writes a receipt followed by its removal. The stored format requires the pair.
    pub(crate) fn saved_receipt(&mut self, id: TaskId, receipt: &Record) {
        self.saved(id, Some(receipt));
        self.saved(id, None);
    }

    pub(crate) fn saved_tombstone(&mut self, tombstone: &Tombstone) {
        tombstone.to_ids().into_iter().for_each(|id| self.saved(id, None));
    }

    /// Writes an entry for the disk with a record but not its input, which an earlier entry has.
    pub(crate) fn saved_without_input(&mut self, id: TaskId, record: &Record) {
        self.bytes.push(SAVED_WITHOUT_INPUT);
        let task = Task { payload: Arc::default(), ..record.task.clone() };
        self.record_with(id, &Record { task, ..record.clone() }, &record.extras_for_disk());
    }

    pub(crate) fn report(&mut self, report: &Report) {
        self.id(report.id);
        self.varint(report.start.into());
        self.identity(report.worker);
        self.bytes.push(report.hops);
        let (kind, text): (u8, &[u8]) = match &report.kind {
            ReportKind::Running(progress) => (0, progress.as_bytes()),
            ReportKind::Done(result) => (1, result),
            ReportKind::Failed(result) => (2, result),
            ReportKind::Gone => (3, &[]),
            ReportKind::Declined => (4, &[]),
            ReportKind::Cancel => (5, &[]),
        };
        self.bytes.push(kind);
        self.blob(text);
    }
}
