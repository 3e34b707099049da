//! Holds everything back that depends on the log until the application has synced it.

use std::collections::VecDeque;

use crate::log::record::Record;

/// Bytes for the log of a member. They must be on disk before the application calls [`crate::Committee::written`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Its number. Writes are made in this order.
    pub number: u64,
    /// Whether the bytes replace the log, atomically. If not, they are added at its end.
    pub replace: bool,
    /// The bytes.
    pub bytes: Vec<u8>,
}

#[derive(Debug)]
pub(crate) struct Journal<T> {
    bytes: Vec<u8>,
    replace: bool,
    /// The number of the write that `bytes` will be.
    next: u64,
    /// The number of the last write that replaces the log.
    replaced: u64,
    /// The number of the last write that is on disk.
    synced: u64,
    /// The number of the last write with a record that later items depend on.
    needed: u64,
    /// Whether `bytes` are due although nothing waits for them.
    is_due: bool,
    /// Length of the log's first record, and of the rest.
    lengths: (usize, usize),
    /// Messages that leave once the write with this number is on disk.
    waiting: VecDeque<(u64, T)>,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Self {
            bytes: Vec::new(),
            replace: false,
            next: 1,
            replaced: 0,
            synced: 0,
            needed: 0,
            is_due: false,
            lengths: (0, 0),
            waiting: VecDeque::new(),
        }
    }
}

impl<T> Journal<T> {
    /// Adds a record that all later items wait for.
    pub(crate) fn append(&mut self, record: &Record) {
        self.append_lazily(record);
        self.needed = self.next;
    }

    /// Adds a record that a crash may lose. It is written with the next one that is needed, or by [`Self::flush`].
    pub(crate) fn append_lazily(&mut self, record: &Record) {
        let before = self.bytes.len();
        record.write(&mut self.bytes);
        self.lengths.1 += self.bytes.len() - before;
    }

    /// Whether records wait that nothing has asked for.
    pub(crate) fn is_lazy(&self) -> bool {
        !self.bytes.is_empty() && !self.has_write()
    }

    pub(crate) fn flush(&mut self) {
        self.is_due = !self.bytes.is_empty();
    }

    /// Length of the log's first record, and of the rest.
    pub(crate) fn lengths(&self) -> (usize, usize) {
        self.lengths
    }

    /// Number of items that wait.
    pub(crate) fn held(&self) -> usize {
        self.waiting.len()
    }

    /// Replaces the whole log by one record.
    pub(crate) fn replace(&mut self, record: &Record) {
        self.bytes.clear();
        self.replace = true;
        (self.replaced, self.needed) = (self.next, self.next);
        record.write(&mut self.bytes);
        self.lengths = (self.bytes.len(), 0);
    }

    /// Adds something that must not leave before the needed records so far are on disk.
    pub(crate) fn hold(&mut self, item: T) {
        self.waiting.push_back((self.needed, item));
    }

    /// Whether there is a write to take: something waits for it, or it shortens the log.
    pub(crate) fn has_write(&self) -> bool {
        let is_awaited = self.waiting.back().is_some_and(|(needs, _)| *needs == self.next);
        !self.bytes.is_empty() && (self.replace || self.is_due || is_awaited)
    }

    pub(crate) fn take_write(&mut self) -> Option<Write> {
        if !self.has_write() {
            return None;
        }
        let write = Write {
            number: self.next,
            replace: std::mem::take(&mut self.replace),
            bytes: std::mem::take(&mut self.bytes),
        };
        self.next += 1;
        self.is_due = false;
        Some(write)
    }

    /// Notes that all writes up to this number are on disk.
    pub(crate) fn written(&mut self, number: u64) {
        self.synced = self.synced.max(number.min(self.next - 1));
    }

    /// Whether something waits for a write.
    pub(crate) fn is_syncing(&self) -> bool {
        self.waiting.back().is_some_and(|(needs, _)| *needs > self.synced)
    }

    /// Whether a write is due or in flight.
    pub(crate) fn is_writing(&self) -> bool {
        self.has_write() || self.synced + 1 < self.next
    }

    /// Drops the waiting items that `keeps` does not accept.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&T) -> bool) {
        self.waiting.retain(|(_, item)| keeps(item));
    }

    /// Whether nothing waits for the log.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether the record with which the log begins is on disk.
    pub(crate) fn is_stored(&self) -> bool {
        self.synced >= self.replaced
    }

    /// Takes the next item that may leave.
    pub(crate) fn release(&mut self) -> Option<T> {
        let (needs, _) = self.waiting.front()?;
        if *needs > self.synced { None } else { self.waiting.pop_front().map(|(_, item)| item) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::context::Value;
    use crate::wire::decision::Decision;

    fn decided(value: &[u8]) -> Record {
        let round = arc_malachitebft_core_types::Round::ZERO;
        Record::Decided(Decision { value: Value::new(value), round, votes: Vec::new() })
    }

    #[test]
    fn items_leave_in_order_once_what_they_depend_on_is_on_disk() {
        let mut journal = Journal::default();
        journal.hold('a');
        assert_eq!((journal.release(), journal.take_write()), (Some('a'), None));
        journal.append(&decided(b"x"));
        assert!(!journal.has_write(), "nothing waits for it");
        journal.hold('b');
        let first = journal.take_write().unwrap();
        journal.hold('c');
        journal.append(&decided(b"y"));
        journal.hold('d');
        assert_eq!(journal.release(), None);
        journal.written(first.number);
        assert_eq!([journal.release(), journal.release(), journal.release()], [Some('b'), Some('c'), None]);
        let second = journal.take_write().unwrap();
        journal.written(second.number);
        assert_eq!(journal.release(), Some('d'));
        assert_eq!(Record::read_all(&[first.bytes, second.bytes].concat(), 0).unwrap().len(), 2);
    }

    #[test]
    fn a_new_log_holds_nothing_of_the_old_one() {
        let mut journal = Journal::<()>::default();
        journal.append(&decided(b"x"));
        journal.replace(&Record::Checkpoint { born: 7, state: Vec::new() });
        let write = journal.take_write().unwrap();
        assert!(write.replace);
        assert!(matches!(&Record::read_all(&write.bytes, 0).unwrap()[..], [Record::Checkpoint { born: 7, .. }]));
    }
}
