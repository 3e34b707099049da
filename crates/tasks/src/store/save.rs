//! Saves and restores task records, so that tasks survive a restart of all members that store them.
//!
//! This module does no I/O. The application writes the encoded bytes to disk: a snapshot of all tasks, followed by a
//! journal of changes. Both are sequences of entries. An entry is a record, the removal of a record, or a *mark*. A
//! mark is a tombstone for a range of tasks that have ended and whose records are deleted.
//!
//! An input or result is *large* if it is longer than [`LARGE`]. The journal has each large input only once.
//! A task's *replicas* are the other members that store a copy of its record.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::ends::Mark;
use crate::store::memory::LARGE;
use crate::task::{Moment, Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Reader, SavedEntry, Writer};

/// How long versions up to 0.1.2 remember that a task is done. They would run it again if they got an older, unfinished
/// record of it.
const LEGACY_RESULT_RETENTION: Duration = Duration::from_secs(3600);

/// The error for saved tasks that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged;

impl fmt::Display for Damaged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the saved tasks are damaged")
    }
}

impl core::error::Error for Damaged {}

/// The age of saved tasks, for [`Tasks::restore_aged`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Age {
    /// The member's uptime from saving these bytes to its last write before it stopped. It is deducted from the
    /// retention time of results.
    pub served: Duration,
    /// The downtime since the member's last write. It brings waiting tasks closer to their expiry, but is not deducted
    /// from the retention time of results.
    pub absent: Duration,
}

impl Tasks {
    /// Tracks from now on which tasks change, for [`Tasks::save_changes`]. [`Layer::has_news`] is true while there are
    /// unsaved changes.
    ///
    /// [`Layer::has_news`]: gossip_core::Layer::has_news
    pub fn track_changes(&mut self) {
        self.store.unsaved_ids.get_or_insert_with(BTreeSet::new);
    }

    /// Encodes the tasks that have changed since the last call. `None` if there are none.
    pub fn save_changes(&mut self, now: Instant) -> Option<Vec<u8>> {
        let changed_ids = core::mem::take(self.store.unsaved_ids.as_mut()?);
        let mut writer = Writer::new(now);
        for id in changed_ids {
            self.write_change(&mut writer, now, id);
        }
        for mark in self.store.unsaved_marks.drain(..) {
            writer.saved_mark(&mark);
        }
        if writer.bytes.is_empty() { None } else { Some(writer.bytes) }
    }

    /// Encodes the journal entry for one changed task: its record, its tombstone or its removal.
    fn write_change(&mut self, writer: &mut Writer, now: Instant, id: TaskId) {
        let has_large_input = self.store.get(id).is_some_and(|record| record.task.payload.len() > LARGE);
        let is_input_saved = has_large_input && !self.store.saved_inputs.insert(id);
        match self.store.get(id) {
            Some(record) if is_input_saved => writer.saved_without_input(id, record),
            Some(record) => writer.saved(id, Some(record)),
            None => match self.store.tombstones.get(now, id) {
                Some(mark) => writer.saved_mark(&mark),
                None => writer.saved(id, None),
            },
        }
    }

    /// Encodes a snapshot of all tasks.
    pub fn save(&self, now: Instant) -> Vec<u8> {
        self.save_in_pieces(now).concat()
    }

    /// Encodes a snapshot of all tasks as buffers that the caller concatenates. Large inputs and results are shared
    /// with the records instead of being copied.
    pub fn save_in_pieces(&self, now: Instant) -> Vec<Arc<[u8]>> {
        let mut writer = Writer::new(now);
        writer.pieces = Some(Vec::new());

        // Tombstones come first. Older versions read them as removals, which must not delete a restored record.
        let tombstones = &self.store.tombstones;
        for mark in tombstones.origins().flat_map(|origin| tombstones.marks(now, origin)) {
            writer.saved_mark(&mark);
        }
        for (id, record) in self.store.iter() {
            writer.saved(id, Some(record));
        }

        writer.pieces.into_iter().flatten().chain([writer.bytes.into()]).collect()
    }

    /// Returns the memory of the records whose large input or result the next [`Tasks::save_changes`] will copy.
    pub(crate) fn unsaved_large_bytes(&self) -> usize {
        let mut total_bytes = 0;
        for id in self.store.unsaved_ids.iter().flatten() {
            let Some(record) = self.store.get(*id).filter(|record| record.is_large()) else { continue };
            let is_input_saved = !record.task.payload.is_empty() && self.store.saved_inputs.contains(id);
            if !is_input_saved {
                total_bytes += record.size();
            }
        }
        total_bytes
    }

    /// Restores tasks from bytes that were saved `age` ago. Restore the writes in the order in which they were made.
    /// Newer state that this member has received from peers meanwhile is not overwritten.
    ///
    /// An unfinished task starts five seconds later at the earliest. It also waits until its replicas have sent their
    /// records of it, or have been silent for a minute.
    ///
    /// # Errors
    /// If the bytes are damaged. Tasks before the damage are restored.
    pub fn restore<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        age: Duration,
        bytes: &[u8],
    ) -> Result<(), Damaged> {
        self.restore_aged(node, now, Age { served: Duration::ZERO, absent: age }, bytes)
    }

    /// As [`Tasks::restore`], for one of several writes. `age` gives the member's uptime after that write and its
    /// downtime separately.
    ///
    /// # Errors
    /// If the bytes are damaged. Tasks before the damage are restored.
    pub fn restore_aged<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        age: Age,
        bytes: &[u8],
    ) -> Result<(), Damaged> {
        self.run_command(node, now, |tasks| {
            let mut reader = Reader::new(now, bytes);
            while !reader.is_empty() {
                tasks.restore_entry(&mut reader, age)?;
            }
            Ok(())
        })
    }

    /// Decodes the next saved entry, and applies it to the store.
    fn restore_entry(&mut self, reader: &mut Reader<'_>, age: Age) -> Result<(), Damaged> {
        match reader.saved().ok_or(Damaged)? {
            // A tombstone is encoded as three removals: a header, and the first and the last id of its range.
            SavedEntry::Removal(header) if Mark::is_header(header) => {
                let first = reader.saved().ok_or(Damaged)?.id();
                let last = reader.saved().ok_or(Damaged)?.id();
                let mark = Mark::from_ids(&[header, first, last]).ok_or(Damaged)?;
                self.restore_mark(&Mark { retention_left: mark.retention_left.saturating_sub(age.served), ..mark });
            }
            SavedEntry::Removal(id) => self.drop_restored(id),
            SavedEntry::Record(id, record) => self.restore_saved_record(id, record, age),
            SavedEntry::RecordWithoutInput(id, mut record) => {
                // An earlier entry has the input. If that entry is missing or did not fit in memory, skip this one.
                if let Some(earlier) = self.store.get(id).filter(|earlier| !earlier.task.payload.is_empty()) {
                    record.task.payload = Arc::clone(&earlier.task.payload);
                    self.restore_saved_record(id, record, age);
                }
            }
        }
        Ok(())
    }

    /// Removes a task's record if it came from an earlier saved entry and has not been updated since.
    fn drop_restored(&mut self, id: TaskId) {
        if self.store.get(id).is_some_and(|known| known.is_from_disk) {
            self.store.remove(id);
            self.owner.recovery().end(id);
        }
    }

    /// Adds a saved tombstone to the store.
    fn restore_mark(&mut self, mark: &Mark) {
        // A tombstone for a single task means that this member deleted the record. One for a range came from a peer,
        // and did not delete the local results.
        if mark.numbers.start() == mark.numbers.end() {
            self.drop_restored(TaskId { origin: mark.origin, number: *mark.numbers.start() });
        }
        self.store.tombstones.add(self.now, mark);
    }

    /// Ages the timestamps of a saved record, and stores it in place of any record from an earlier entry.
    fn restore_saved_record(&mut self, id: TaskId, mut record: Record, age: Age) {
        self.drop_restored(id);

        let since_write = age.served.saturating_add(age.absent);
        record.expiry = record.expiry.map(|expiry| self.now + expiry.since(self.now).saturating_sub(since_write));
        let submitted_at = Moment { at: record.submitted, before_zero: record.submitted_before };
        record.set_submitted(submitted_at.earlier(since_write));
        if record.has_ended() {
            record.set_state_changed_at(record.state_changed_at().earlier(age.served));
        }

        let is_unfinished_copy = id.origin.id != self.me.id && !record.has_ended();
        record.is_hidden_from_legacy_peers =
            is_unfinished_copy && age.absent >= LEGACY_RESULT_RETENTION / self.store.retention_divisor;
        self.restore_record(id, record);
    }
}
