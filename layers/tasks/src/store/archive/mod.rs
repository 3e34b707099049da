//! The *archive*: ended tasks that were evicted from memory, and stay in files until their retention ends.
//!
//! Only an index stays in memory. Records that are evicted while a file is being written share the next file, and a
//! file is deleted as a whole: when the retention of its last record ends, or earlier if the quota requires it.
//!
//! Until its file is durable, a record stays in the task journal, so a crash cannot lose it.

mod handoff;
mod jobs;
mod listing;
mod reading;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use gossip_core::{Identity, Instant, NodeId};

pub use self::jobs::ArchiveJob;
use self::jobs::InFlight;
use self::listing::Listed;
use self::reading::Requests;
use super::Store;
use crate::task::{Moment, Record, TaskId};

/// The least that a record counts towards the quota, which therefore also limits the size of the index.
const MIN_CHARGE: u64 = 4096;
/// Records of this total size may always wait for the disk, however low the memory limit is.
const MIN_BACKLOG_BYTES: usize = 32 << 20;

/// The position of a record in the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArchiveLocation {
    /// The number of the file.
    pub file: u64,
    /// The index of the item in that file.
    pub item: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Archive {
    /// The limit for all files together. It is 0 unless the application stores them.
    quota: u64,
    /// The part of the quota that the files use.
    charged: u64,
    /// The files by their number, so the oldest is the first.
    files: BTreeMap<u64, File>,
    last_file_number: u64,
    /// The files by the time at which they are deleted.
    deletion_times: BTreeSet<(Instant, u64)>,
    /// The files that the application has yet to delete.
    obsolete_files: Vec<u64>,
    entries: BTreeMap<TaskId, Entry>,
    /// The evicted records whose file is not durable yet.
    unwritten: BTreeMap<TaskId, Unwritten>,
    unwritten_bytes: usize,
    /// The other members that are known to have a record.
    holders: BTreeMap<TaskId, Vec<Identity>>,
    /// The copies that members have rejected during the drain.
    refusals: BTreeSet<(TaskId, NodeId)>,
    /// The records that are queued for each peer.
    requests: BTreeMap<NodeId, Requests>,
    in_flight: Option<InFlight>,
    /// Reads and writes take turns, so that neither starves.
    is_turn_of_reads: bool,
}

#[derive(Debug)]
struct File {
    /// The tasks in the file. Some may have returned to memory since.
    ids: Vec<TaskId>,
    charge: u64,
    /// The times in its records are relative to this one.
    written_at: Moment,
    delete_at: Instant,
}

#[derive(Debug)]
struct Entry {
    location: ArchiveLocation,
    expires_at: Instant,
}

#[derive(Debug)]
struct Unwritten {
    record: Record,
    is_in_flight: bool,
}

fn charge(body_len: usize) -> u64 {
    MIN_CHARGE.max(body_len as u64)
}

impl Archive {
    /// Returns a record that is waiting for its file.
    pub(crate) fn unwritten(&self, id: TaskId) -> Option<&Record> {
        self.unwritten.get(&id).map(|unwritten| &unwritten.record)
    }

    pub(super) fn all_unwritten(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.unwritten.iter().map(|(id, unwritten)| (*id, &unwritten.record))
    }

    /// Forgets a task that has returned to memory, where its outcome may change.
    pub(super) fn remove(&mut self, id: TaskId) {
        self.entries.remove(&id);
        self.holders.remove(&id);
        self.remove_unwritten(id);
    }

    fn fits_quota(&self, record: &Record) -> bool {
        charge(record.body_len()) <= self.quota
    }

    /// Returns the first origin of an archived task that is not less than `lowest`.
    pub(crate) fn origin_from(&self, lowest: NodeId) -> Option<NodeId> {
        let first = TaskId { origin: Identity::new(lowest, 0), number: 0 };
        self.entries.range(first..).next().map(|(id, _)| id.origin.id)
    }

    fn remove_unwritten(&mut self, id: TaskId) {
        if let Some(unwritten) = self.unwritten.remove(&id) {
            self.unwritten_bytes -= unwritten.record.size();
        }
    }

    /// Indexes a durable file. `records` has the tasks that it still provides, each with its item.
    fn add_file(&mut self, number: u64, charge: u64, written_at: Moment, records: &[(usize, Listed)]) {
        self.last_file_number = self.last_file_number.max(number);
        let Some(delete_at) = records.iter().map(|(_, listed)| listed.expires_at).max() else {
            return self.obsolete_files.push(number);
        };

        for (item, listed) in records {
            let location = ArchiveLocation { file: number, item: *item };
            self.entries.insert(listed.id, Entry { location, expires_at: listed.expires_at });
            self.remove_unwritten(listed.id);
        }
        let ids = records.iter().map(|(_, listed)| listed.id).collect();
        self.files.insert(number, File { ids, charge, written_at, delete_at });
        self.deletion_times.insert((delete_at, number));
        self.charged = self.charged.saturating_add(charge);
    }

    /// Returns how many results are deleted before the end of their retention.
    fn delete_file(&mut self, now: Instant, number: u64) -> usize {
        let Some(file) = self.files.remove(&number) else { return 0 };
        self.deletion_times.remove(&(file.delete_at, number));
        self.charged = self.charged.saturating_sub(file.charge);
        self.obsolete_files.push(number);

        let mut dropped = 0;
        for id in file.ids {
            if let Some(entry) = self.entries.get(&id).filter(|entry| entry.location.file == number) {
                dropped += usize::from(entry.expires_at > now);
                self.remove(id);
            }
        }
        dropped
    }

    /// Deletes the files whose retention has ended.
    pub(super) fn forget(&mut self, now: Instant) {
        while let Some((_, number)) = self.deletion_times.first().copied().filter(|(at, _)| *at <= now) {
            self.deletion_times.pop_first();
            self.delete_file(now, number);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.deletion_times.first().map(|(at, _)| *at)
    }
}

impl Store {
    /// Deletes the record of an ended task from memory, and queues it for a file. Returns false if its body is lost.
    pub(super) fn move_to_archive(&mut self, now: Instant, id: TaskId) -> bool {
        let has_capacity = self.archive.unwritten_bytes < MIN_BACKLOG_BYTES.max(self.max_bytes / 2);
        let is_archivable = |record: &&Record| {
            // Restored records exceed the backlog's limit if the memory limit was lowered.
            (has_capacity || record.is_from_disk) && self.archive.fits_quota(record)
        };
        let record = self.get(id).filter(is_archivable).cloned();
        let was_unsaved = self.unsaved_ids.as_ref().is_some_and(|unsaved| unsaved.contains(&id));
        self.delete_ended(now, id);

        let Some(record) = record else { return false };
        let keepers = self.logs.get(&id.origin).into_iter().flat_map(|log| &log.other_keepers);
        let holders = keepers.enumerate().filter(|(index, _)| record.synced.contains(*index));
        self.archive.holders.insert(id, holders.map(|(_, keeper)| *keeper).collect());
        self.archive.unwritten_bytes += record.size();
        self.archive.unwritten.insert(id, Unwritten { record, is_in_flight: false });
        if let Some(unsaved) = self.unsaved_ids.as_mut().filter(|_| !was_unsaved) {
            unsaved.remove(&id);
        }
        true
    }

    /// Returns whether new large data should wait until the evicted records are on disk.
    pub(super) fn is_archive_behind(&self) -> bool {
        self.archive.unwritten_bytes > self.max_bytes / 16
    }

    /// Deletes the oldest files until the rest fit in the quota.
    fn enforce_quota(&mut self, now: Instant) {
        while self.archive.charged > self.archive.quota {
            let Some(oldest) = self.archive.files.keys().next().copied() else { return };
            let dropped = self.archive.delete_file(now, oldest);
            self.record_dropped_results(now, dropped);
        }
    }
}
