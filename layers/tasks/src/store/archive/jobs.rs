//! The disk operations that the archive requests from the application, and its recovery after a restart.

use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use gossip_core::{Instant, Node, NodeId, Peer};

use super::listing::{self, Listed};
use super::{ArchiveLocation, charge};
use crate::task::{Moment, TaskId};
use crate::tasks::Tasks;
use crate::wire::Writer;

/// A file takes no more records once it has this fraction of the quota, because the quota deletes whole files.
const MAX_FILE_DIVISOR: u64 = 16;

/// A disk operation, from [`Tasks::poll_archive_job`]. Perform it, and then call [`Tasks::handle_archive_job`].
// Exhaustive: an application that enables the archive must perform every job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveJob {
    /// Create a file atomically and durably.
    Write {
        /// The number of the file.
        file: u64,
        /// Its items, each as chunks to concatenate. [`Tasks::restore_archive`] needs the first item.
        items: Vec<Vec<Arc<[u8]>>>,
        /// The approximate size of all files, including this one.
        total_bytes: u64,
    },
    /// Delete the files with these numbers.
    Delete(Vec<u64>),
    /// Read one item.
    Read(ArchiveLocation),
}

#[derive(Debug)]
pub(super) enum InFlight {
    Write { file: u64, started_at: Instant, records: Vec<Listed> },
    Delete,
    Read { peer: NodeId, id: TaskId },
}

impl Tasks {
    /// Moves evicted results to files from now on, which may use `quota` bytes together. Call it before
    /// [`Tasks::restore`].
    pub fn enable_archive(&mut self, quota: u64) {
        self.store.archive.quota = quota;
    }

    /// Indexes the files of earlier runs, each given by its number and its first item, in ascending order. Call it
    /// after [`Tasks::restore`]. `stopped_ms` is the Unix time at which the member stopped, because results do not
    /// age while it is down.
    pub fn restore_archive<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        stopped_ms: u64,
        files: &[(u64, Vec<u8>)],
    ) {
        self.run_command(node, now, |tasks| {
            for (number, first_item) in files {
                tasks.restore_archive_file(*number, stopped_ms, first_item);
            }
            tasks.store.enforce_quota(now);
        });
    }

    fn restore_archive_file(&mut self, number: u64, stopped_ms: u64, first_item: &[u8]) {
        let (age, mut records) = listing::decode(self.now, stopped_ms, first_item).unwrap_or_default();
        let charge = records.iter().map(|listed| listed.charge).fold(0, u64::saturating_add);
        for listed in &mut records {
            // The file's age may include the downtime between earlier runs, so a receipt is more accurate.
            if let Some(receipt) = self.receipt(listed.id) {
                listed.expires_at = receipt.deletion_time(self.store.retention_divisor);
            }
        }

        let is_needed = |listed: &Listed| listed.expires_at > self.now && self.store.get(listed.id).is_none();
        let needed: Vec<_> = (1..).zip(records).filter(|(_, listed)| is_needed(listed)).collect();
        self.store.archive.add_file(number, charge, Moment::new(self.now).earlier(age), &needed);
    }

    /// Returns whether [`Tasks::poll_archive_job`] may return a job.
    pub fn has_archive_job(&self) -> bool {
        let archive = &self.store.archive;
        archive.in_flight.is_none()
            && (!archive.obsolete_files.is_empty() || !archive.unwritten.is_empty() || self.next_requester().is_some())
    }

    /// Returns the archive's next disk operation. At most one is in flight.
    pub fn poll_archive_job(&mut self, now: Instant, unix_ms: u64) -> Option<ArchiveJob> {
        let archive = &mut self.store.archive;
        if archive.in_flight.is_some() {
            return None;
        }
        if !archive.obsolete_files.is_empty() {
            archive.in_flight = Some(InFlight::Delete);
            return Some(ArchiveJob::Delete(core::mem::take(&mut archive.obsolete_files)));
        }

        let read = if archive.is_turn_of_reads || archive.unwritten.is_empty() { self.start_read(now) } else { None };
        self.store.archive.is_turn_of_reads = read.is_none();
        read.or_else(|| self.start_write(now, unix_ms))
    }

    fn start_write(&mut self, now: Instant, unix_ms: u64) -> Option<ArchiveJob> {
        let archive = &mut self.store.archive;
        let mut records = Vec::new();
        let mut items = Vec::new();
        let mut file_charge = 0;
        for (id, unwritten) in &mut archive.unwritten {
            let charge = charge(unwritten.record.body_len());
            if !records.is_empty() && file_charge + charge > archive.quota / MAX_FILE_DIVISOR {
                break;
            }
            file_charge += charge;
            unwritten.is_in_flight = true;
            let expires_at = unwritten.record.deletion_time(self.store.retention_divisor);
            records.push(Listed { id: *id, expires_at, charge });

            let mut writer = Writer::new(now);
            writer.pieces = Some(Vec::new());
            writer.saved(*id, Some(&unwritten.record));
            items.push(writer.pieces.into_iter().flatten().chain([writer.bytes.into()]).collect());
        }
        if records.is_empty() {
            return None;
        }

        items.insert(0, vec![listing::encode(now, unix_ms, &records).into()]);
        archive.last_file_number = archive.last_file_number.saturating_add(1);
        let file = archive.last_file_number;
        archive.in_flight = Some(InFlight::Write { file, started_at: now, records });
        Some(ArchiveJob::Write { file, items, total_bytes: archive.charged.saturating_add(file_charge) })
    }

    /// Handles the end of an [`ArchiveJob`]. `output` is `None` if it has failed. Otherwise it holds the item that was
    /// read, or no bytes.
    pub fn handle_archive_job<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, output: Option<&[u8]>) {
        self.run_command(node, now, |tasks| match tasks.store.archive.in_flight.take() {
            Some(InFlight::Write { file, started_at, records }) => {
                tasks.finish_write(file, started_at, records, output.is_some());
            }
            Some(InFlight::Read { peer, id }) => {
                let record = output.and_then(|item| tasks.decode_archived(id, item));
                tasks.send_archived(peer, id, record);
            }
            Some(InFlight::Delete) | None => (),
        });
    }

    fn finish_write(&mut self, file: u64, started_at: Instant, records: Vec<Listed>, is_durable: bool) {
        let charge = records.iter().map(|listed| listed.charge).sum();
        // A task may have returned to memory meanwhile, and may even have been evicted again with another outcome.
        let is_current = |id| self.store.archive.unwritten.get(&id).is_some_and(|unwritten| unwritten.is_in_flight);
        let current: Vec<_> = (1..).zip(records).filter(|(_, listed)| is_current(listed.id)).collect();
        for (_, listed) in &current {
            self.store.archive.remove_unwritten(listed.id);
            self.store.mark_unsaved(listed.id);
        }

        if is_durable {
            self.store.archive.add_file(file, charge, Moment::new(started_at), &current);
            self.store.enforce_quota(self.now);
            current.iter().for_each(|(_, listed)| self.hand_off_archived(listed.id));
        } else {
            current.iter().for_each(|(_, listed)| self.store.archive.remove(listed.id));
            self.store.record_dropped_results(self.now, current.len());
        }
    }
}
