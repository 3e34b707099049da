//! Saves and restores task records, so that tasks survive a restart of all members that store them.
//!
//! This module does no I/O. The application writes the encoded bytes to disk: a snapshot of all tasks, followed by a
//! journal of changes. Both are sequences of entries. An entry is a record, the removal of a record, or a
//! [tombstone](Tombstone).
//!
//! The journal contains each large input only once. See [`crate::task`] for large inputs and replicas.
//!
//! The *retention time* is how long a member stores the result or the tombstone of a task that has ended.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::tombstones::Tombstone;
use crate::size::LARGE;
use crate::task::{Moment, Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Reader, SavedEntry, Writer};

/// The error for saved tasks that are corrupt.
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
    /// How long the member kept running after it saved these bytes, measured up to its last write to disk. This time is
    /// deducted from the time for which results are retained.
    pub served: Duration,
    /// How long the member was down, measured from its last write to disk. This time brings waiting tasks closer to
    /// their expiry. It is not deducted from the time for which results are retained.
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
        if !changed_ids.is_empty() {
            self.owner.starts.saves.begin();
        }
        let mut writer = Writer::new(now);
        for id in changed_ids {
            self.encode_change(&mut writer, now, id);
        }
        for tombstone in self.store.unsaved_tombstones.drain(..) {
            writer.saved_tombstone(&tombstone);
        }
        if writer.bytes.is_empty() { None } else { Some(writer.bytes) }
    }

    /// Encodes the journal entry for one changed task: its record, its tombstone or its removal.
    fn encode_change(&mut self, writer: &mut Writer, now: Instant, id: TaskId) {
        if let Some(record) = self.store.archive.unwritten(id) {
            return writer.saved(id, Some(record));
        }
        if let Some(receipt) = self.receipt(id) {
            writer.saved_receipt(id, receipt);
        }
        let has_large_input = self.store.get(id).is_some_and(|record| record.task.payload.len() > LARGE);
        let is_input_saved = has_large_input && !self.store.saved_inputs.insert(id);
        match self.store.get(id) {
            Some(record) if is_input_saved => writer.saved_without_input(id, record),
            Some(record) => writer.saved(id, Some(record)),
            None => match self.store.tombstones.get(now, id) {
                Some(tombstone) => writer.saved_tombstone(&tombstone),
                None => writer.saved(id, None),
            },
        }
    }

    /// Encodes a snapshot of all tasks.
    pub fn save(&self, now: Instant) -> Vec<u8> {
        self.save_in_pieces(now).concat()
    }

    /// Encodes a snapshot of all tasks as buffers that the caller concatenates. Large inputs and results are not
    /// copied: their buffers are shared with the records.
    pub fn save_in_pieces(&self, now: Instant) -> Vec<Arc<[u8]>> {
        let mut writer = Writer::new(now);
        writer.pieces = Some(Vec::new());

        // Tombstones come first, because they are encoded as removals, which must not apply to the records that follow.
        let tombstones = &self.store.tombstones;
        for tombstone in tombstones.origins().flat_map(|origin| tombstones.for_origin(now, origin)) {
            writer.saved_tombstone(&tombstone);
        }
        for (id, receipt) in self.receipts() {
            writer.saved_receipt(id, receipt);
        }
        for (id, record) in self.store.iter().chain(self.store.archive.all_unwritten()) {
            writer.saved(id, Some(record));
        }

        writer.pieces.into_iter().flatten().chain([writer.bytes.into()]).collect()
    }

    /// Returns the total size of the records whose large input or result the next [`Tasks::save_changes`] will copy.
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

    /// Restores tasks from bytes that were saved `age` ago. Call it for the snapshot first, and then for each batch of
    /// changes in the order of saving. Newer state that this member has received from peers is not overwritten.
    ///
    /// An unfinished task waits five seconds, or two after the first response from a replica that stayed up. It also
    /// waits until each of its replicas has responded, or has been unresponsive for a minute.
    ///
    /// # Errors
    /// Fails if the bytes are corrupt. Tasks before the corruption are restored.
    pub fn restore<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        age: Duration,
        bytes: &[u8],
    ) -> Result<(), Damaged> {
        self.restore_aged(node, now, Age { served: Duration::ZERO, absent: age }, bytes)
    }

    /// Like [`Tasks::restore`], but `age` has two parts: how long the member kept running after it saved these bytes,
    /// and how long it was down afterwards.
    ///
    /// # Errors
    /// Fails if the bytes are corrupt. Tasks before the corruption are restored.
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
            SavedEntry::Removal(header) if Tombstone::is_header(header) => {
                let first = reader.saved().ok_or(Damaged)?.id();
                let last = reader.saved().ok_or(Damaged)?.id();
                let tombstone = Tombstone::from_ids(&[header, first, last]).ok_or(Damaged)?;
                self.restore_tombstone(&Tombstone {
                    retention_left: tombstone.retention_left.saturating_sub(age.served),
                    ..tombstone
                });
            }
            SavedEntry::Removal(id) => self.remove_if_from_disk(id),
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

    /// Removes a task's record if it was restored from an earlier entry, and has not been updated since.
    fn remove_if_from_disk(&mut self, id: TaskId) {
        if self.store.get(id).is_some_and(|record| record.is_from_disk) {
            self.dequeue(id);
            self.store.remove(id);
            self.owner.recovery().end(id);
        }
    }

    /// Adds a saved tombstone to the store.
    fn restore_tombstone(&mut self, tombstone: &Tombstone) {
        // This member saves a tombstone for a single task when it deletes that task's record, so the record is deleted
        // again now. A tombstone for several tasks came from a peer. It deleted no record then, and deletes none now.
        if tombstone.numbers.start() == tombstone.numbers.end() {
            self.remove_if_from_disk(TaskId { origin: tombstone.origin, number: *tombstone.numbers.start() });
        }
        self.store.tombstones.add(self.now, tombstone);
    }

    /// Stores a saved record, replacing any that was restored from an earlier entry.
    ///
    /// Its submission and expiry times move back by the whole `age`. Its end time moves back only by `age.served`, so
    /// that a result does not age while the member is down.
    fn restore_saved_record(&mut self, id: TaskId, mut record: Record, age: Age) {
        self.remove_if_from_disk(id);

        let time_since_save = age.served.saturating_add(age.absent);
        record.expiry = record.expiry.map(|expiry| self.now + expiry.since(self.now).saturating_sub(time_since_save));
        let submitted_at = Moment { at: record.submitted, before_zero: record.submitted_before };
        record.set_submitted(submitted_at.earlier(time_since_save));
        if record.has_ended() {
            record.set_state_changed_at(record.state_changed_at().earlier(age.served));
        }
        if record.is_receipt() {
            return self.store.keep_receipt(id, record);
        }

        record.is_unconfirmed = !record.has_ended();
        // Unless starts wait for the disk, the saved record may be missing a claim.
        record.claims.take_if(|_| !self.owner.starts.has_driver_support);
        self.restore_record(id, record);
    }
}
