//! Buffers the records of a member's write-ahead log for consensus, and delays its output until they are on disk.
//!
//! A member must not send a vote that it could forget in a crash, so the *journal* has two queues: the *records* that
//! go to the log, and the *items* (messages and events) that depend on them. A record is either *required* or *lazy*.
//! An item is *held* until all required records that were appended before it are on disk. No item waits for a lazy
//! record.
//!
//! The journal does no I/O. The application takes each [`Write`], writes and syncs it to disk, and reports its number
//! back. A write is *due* when it is ready to be taken, and *in flight* from being taken until that report.

use std::collections::VecDeque;

use crate::log::record::Record;

/// Bytes for the log of a member. They must be on disk before the application calls [`crate::Committee::written`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The sequence number of the write. Writes must reach the disk in this order.
    pub number: u64,
    /// Whether the bytes replace the whole log, atomically. If not, they are appended to it.
    pub replace: bool,
    /// The encoded records.
    pub bytes: Vec<u8>,
}

/// The size of the log, including records that are not written yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogSize {
    /// Length of the record with which the log begins, usually a checkpoint of the whole state.
    pub(crate) first_record_bytes: usize,
    /// Length of all records after the first.
    pub(crate) appended_bytes: usize,
}

/// A message or event that is held back until the records before it are on disk.
#[derive(Debug)]
struct HeldItem<T> {
    /// The number of the write that must be on disk before the item is released.
    required_write: u64,
    item: T,
}

/// Records that wait to be written, and items of type `T` that wait for those records.
#[derive(Debug)]
pub(crate) struct Journal<T> {
    /// Encoded records for the next write.
    buffer: Vec<u8>,
    /// Whether `buffer` replaces the log. If not, it is appended.
    buffer_replaces_log: bool,
    /// Whether `buffer` is to be written even if no item waits for it.
    flush_requested: bool,
    /// The number that the next write gets.
    next_write_number: u64,
    /// The number of the last write that replaces the log.
    last_replacing_write: u64,
    /// The number of the last write that is on disk.
    last_synced_write: u64,
    /// The number of the last write with a required record. An item that is passed to [`Self::hold`] now waits for this
    /// write.
    last_required_write: u64,
    log_size: LogSize,
    /// Items that are not released yet, oldest first.
    held: VecDeque<HeldItem<T>>,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Self {
            buffer: Vec::new(),
            buffer_replaces_log: false,
            flush_requested: false,
            next_write_number: 1,
            last_replacing_write: 0,
            last_synced_write: 0,
            last_required_write: 0,
            log_size: LogSize::default(),
            held: VecDeque::new(),
        }
    }
}

impl<T> Journal<T> {
    /// Appends a required record. Each item that is later passed to [`Self::hold`] waits until the record is on disk.
    pub(crate) fn append(&mut self, record: &Record) {
        self.append_lazily(record);
        self.last_required_write = self.next_write_number;
    }

    /// Appends a lazy record, which a crash may lose. It goes to disk with the next write, which [`Self::flush`] can
    /// force.
    pub(crate) fn append_lazily(&mut self, record: &Record) {
        let len_before = self.buffer.len();
        record.write(&mut self.buffer);
        self.log_size.appended_bytes += self.buffer.len() - len_before;
    }

    /// Whether records are buffered although no write is due. They stay in memory until a write becomes due, so the
    /// caller should call [`Self::flush`] eventually.
    pub(crate) fn has_lazy_records(&self) -> bool {
        !self.buffer.is_empty() && !self.has_write()
    }

    /// Makes a write of the buffered records due, even if no item waits for them.
    pub(crate) fn flush(&mut self) {
        self.flush_requested = !self.buffer.is_empty();
    }

    pub(crate) fn log_size(&self) -> LogSize {
        self.log_size
    }

    /// Number of messages and events that are still held back.
    pub(crate) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// Replaces the whole log by one required record. Buffered records are dropped.
    pub(crate) fn replace(&mut self, record: &Record) {
        self.buffer.clear();
        self.buffer_replaces_log = true;
        self.last_replacing_write = self.next_write_number;
        self.last_required_write = self.next_write_number;

        record.write(&mut self.buffer);
        self.log_size = LogSize { first_record_bytes: self.buffer.len(), appended_bytes: 0 };
    }

    /// Holds an item until all required records so far are on disk. [`Self::pop_ready`] then returns it.
    pub(crate) fn hold(&mut self, item: T) {
        self.held.push_back(HeldItem { required_write: self.last_required_write, item });
    }

    /// Whether a write is due: the buffered records replace the log, a flush was requested, or an item waits for them.
    pub(crate) fn has_write(&self) -> bool {
        let does_item_wait_for_buffer =
            self.held.back().is_some_and(|held| held.required_write == self.next_write_number);
        !self.buffer.is_empty() && (self.buffer_replaces_log || self.flush_requested || does_item_wait_for_buffer)
    }

    /// Takes all buffered records as one write, if a write is due.
    pub(crate) fn take_write(&mut self) -> Option<Write> {
        if !self.has_write() {
            return None;
        }

        let write = Write {
            number: self.next_write_number,
            replace: std::mem::take(&mut self.buffer_replaces_log),
            bytes: std::mem::take(&mut self.buffer),
        };
        self.next_write_number += 1;
        self.flush_requested = false;
        Some(write)
    }

    /// Handles the report that all writes up to `number` are on disk. A write that [`Self::take_write`] has not
    /// returned yet is not marked as on disk, even if `number` includes it.
    pub(crate) fn on_written(&mut self, number: u64) {
        let last_taken_write = self.next_write_number - 1;
        self.last_synced_write = self.last_synced_write.max(number.min(last_taken_write));
    }

    /// Whether a held item waits for a write that is not on disk yet.
    pub(crate) fn is_waiting_for_sync(&self) -> bool {
        self.held.back().is_some_and(|held| held.required_write > self.last_synced_write)
    }

    /// Whether a write is due or in flight.
    pub(crate) fn is_writing(&self) -> bool {
        self.has_write() || self.last_synced_write + 1 < self.next_write_number
    }

    /// Drops the held items for which `keep` returns false.
    pub(crate) fn retain_held(&mut self, keep: impl Fn(&T) -> bool) {
        self.held.retain(|held| keep(&held.item));
    }

    /// Releases the chosen items ahead of their records, oldest first.
    pub(crate) fn take_held(&mut self, mut is_chosen: impl FnMut(&T) -> bool) -> Vec<T> {
        let (chosen, rest): (VecDeque<_>, _) = self.held.drain(..).partition(|held| is_chosen(&held.item));
        self.held = rest;
        chosen.into_iter().map(|held| held.item).collect()
    }

    /// Whether no message or event is held back any more.
    pub(crate) fn holds_nothing(&self) -> bool {
        self.held.is_empty()
    }

    /// Whether the record from the last [`Self::replace`] is on disk.
    pub(crate) fn is_first_record_synced(&self) -> bool {
        self.last_synced_write >= self.last_replacing_write
    }

    /// Releases the oldest held item, if the records that it waits for are on disk.
    pub(crate) fn pop_ready(&mut self) -> Option<T> {
        if self.held.front()?.required_write > self.last_synced_write {
            return None;
        }
        self.held.pop_front().map(|held| held.item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::context::Value;
    use crate::wire::decision::Decision;

    fn decision_record(value: &[u8]) -> Record {
        let round = arc_malachitebft_core_types::Round::ZERO;
        Record::Decided(Decision { value: Value::new(value), round, votes: Vec::new() })
    }

    #[test]
    fn items_leave_in_order_once_what_they_depend_on_is_on_disk() {
        let mut journal = Journal::default();
        journal.hold('a');
        assert_eq!((journal.pop_ready(), journal.take_write()), (Some('a'), None));
        journal.append(&decision_record(b"x"));
        assert!(!journal.has_write(), "nothing waits for it");
        journal.hold('b');
        let first = journal.take_write().unwrap();
        journal.hold('c');
        journal.append(&decision_record(b"y"));
        journal.hold('d');
        assert_eq!(journal.pop_ready(), None);
        journal.on_written(first.number);
        assert_eq!([journal.pop_ready(), journal.pop_ready(), journal.pop_ready()], [Some('b'), Some('c'), None]);
        let second = journal.take_write().unwrap();
        journal.on_written(second.number);
        assert_eq!(journal.pop_ready(), Some('d'));
        assert_eq!(Record::read_all(&[first.bytes, second.bytes].concat(), 0).unwrap().len(), 2);
    }

    #[test]
    fn a_new_log_holds_nothing_of_the_old_one() {
        let mut journal = Journal::<()>::default();
        journal.append(&decision_record(b"x"));
        journal.replace(&Record::Checkpoint { born: 7, state: Vec::new() });
        let write = journal.take_write().unwrap();
        assert!(write.replace);
        assert!(matches!(&Record::read_all(&write.bytes, 0).unwrap()[..], [Record::Checkpoint { born: 7, .. }]));
    }
}
