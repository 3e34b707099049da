//! Decides when tasks are written to disk, as a *journal* of changes and an occasional *snapshot* of all tasks.
//!
//! The application is notified of a change only after the append that persists it has finished or timed out. Until
//! then, the task events ([`News`]) are held here.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Age, Damaged, News, Tasks};

use super::journal::{Journal, MIN_JOURNAL_BYTES_FOR_STARTUP_SNAPSHOT, WRITE_RETRY_DELAY};
use super::{Batch, Stored, Write, WriteFailure};

/// Minimum size of the journal in bytes before its growth triggers a snapshot. It must also be as large as the last
/// snapshot. The same value limits the memory held by batches whose append failed.
const MIN_JOURNAL_BYTES_FOR_SNAPSHOT: usize = 1 << 20;

/// Schedules the writes to the tasks' journal and snapshot. The snapshot begins with the Unix time in milliseconds at
/// which it was taken, in 8 bytes.
#[derive(Debug, Default)]
pub(crate) struct TaskFiles {
    journal: Journal,
    /// The task events that the application gets when the append in flight has finished.
    held_events: Vec<News>,
    /// Bytes that were appended since the last snapshot.
    journal_bytes: usize,
    snapshot_bytes: usize,
    /// The disk failure that caused unsaved changes to be discarded. It is cleared once a snapshot has saved them.
    unsaved_changes_cause: Option<WriteFailure>,
    /// Whether a snapshot is needed whatever the length of the journal.
    needs_snapshot: bool,
    is_snapshot_in_flight: bool,
    snapshot_retry_at: Option<Instant>,
    snapshot_failure: Option<WriteFailure>,
}

impl TaskFiles {
    /// Restores the stored tasks.
    pub(crate) fn open<P: Peer>(
        tasks: &mut Tasks,
        node: &mut Node<P>,
        now: Instant,
        stored: &Stored,
        archive_quota: u64,
    ) -> Result<Self, Damaged> {
        if stored.task_archive.is_some() {
            tasks.enable_archive(archive_quota);
        }
        let snapshot = match &stored.task_snapshot {
            Some(file) => {
                let (unix_ms, bytes) = file.split_first_chunk().ok_or(Damaged)?;
                Some((u64::from_be_bytes(*unix_ms), bytes))
            }
            None => None,
        };
        let batches = stored.tasks.iter().map(|batch| (batch.stamp, batch.bytes.as_slice()));
        let records = snapshot.into_iter().chain(batches);

        // The time of the last record is the best estimate of when the member stopped.
        let now_ms = node.wall_clock(now);
        let last_record_ms = records.clone().map(|(written_ms, _)| written_ms).max();
        let stopped_ms = last_record_ms.map_or(now_ms, |written_ms| written_ms.min(now_ms));
        for (written_ms, bytes) in records {
            let age = Age {
                served: Duration::from_millis(stopped_ms.saturating_sub(written_ms)),
                absent: Duration::from_millis(now_ms - stopped_ms),
            };
            tasks.restore_aged(node, now, age, bytes)?;
        }
        if let Some(files) = &stored.task_archive {
            tasks.restore_archive(node, now, stopped_ms, files);
        }
        tasks.track_changes();

        let journal_bytes = stored.tasks.iter().map(|batch| batch.bytes.len()).sum();
        let snapshot_bytes = snapshot.map_or(0, |(_, bytes)| bytes.len());
        let needs_snapshot = journal_bytes >= snapshot_bytes.max(MIN_JOURNAL_BYTES_FOR_STARTUP_SNAPSHOT);
        Ok(Self { journal_bytes, snapshot_bytes, needs_snapshot, ..Self::default() })
    }

    /// Whether an append is in flight and has not timed out. New task events and changes wait until it has finished.
    pub(crate) fn is_writing(&self) -> bool {
        self.journal.is_writing() && !self.journal.is_hung()
    }

    pub(crate) fn has_write(&self) -> bool {
        self.journal.is_retry_due() || self.is_snapshot_due()
    }

    /// Whether a snapshot should start now. It must name the journal's last batch, whose number is known only after a
    /// successful append.
    fn is_snapshot_due(&self) -> bool {
        let is_wanted =
            self.needs_snapshot || self.journal_bytes >= self.snapshot_bytes.max(MIN_JOURNAL_BYTES_FOR_SNAPSHOT);
        let is_last_batch_known =
            self.journal.last_batch_number > 0 && self.journal.failure.is_none() && !self.journal.is_writing();
        is_wanted && is_last_batch_known && !self.is_snapshot_in_flight && self.snapshot_retry_at.is_none()
    }

    /// Returns the next write for the driver. An append holds back all pending task events until it has finished.
    pub(crate) fn poll_write(&mut self, tasks: &mut Tasks, now: Instant, unix_ms: u64) -> Option<Write> {
        if self.is_snapshot_due() {
            let pieces = [vec![unix_ms.to_be_bytes().into()], tasks.save_in_pieces(now)].concat();
            self.is_snapshot_in_flight = true;
            self.needs_snapshot = false;
            self.journal_bytes = 0;
            self.snapshot_bytes = pieces.iter().map(|piece| piece.len()).sum();
            return Some(Write::TaskSnapshot { pieces, covered: self.journal.last_batch_number });
        }

        if self.journal.is_hung() && tasks.save_changes(now).is_some() {
            // Discard the changes, so that they do not pile up behind a hung append. The next snapshot saves them.
            self.needs_snapshot = true;
            self.unsaved_changes_cause.clone_from(&self.journal.failure);
        }
        if self.journal.is_writing() {
            return None;
        }

        let new_batch = tasks.save_changes(now).map(|bytes| Batch { stamp: unix_ms, bytes });
        self.journal_bytes += new_batch.as_ref().map_or(0, |batch| batch.bytes.len());
        let batches = self.journal.start_append(now, new_batch)?;
        self.held_events.extend(std::iter::from_fn(|| tasks.poll_news()));
        Some(Write::Tasks { batches })
    }

    /// Handles the result of an append, and returns the task events that waited for it.
    pub(crate) fn handle_appended(&mut self, now: Instant, result: &Result<u64, String>) -> Vec<News> {
        self.journal.handle_written(now, result);
        // Batches must not pile up while appends fail. A snapshot saves the discarded changes once an append succeeds.
        if self.journal.discard_if_larger_than(MIN_JOURNAL_BYTES_FOR_SNAPSHOT) {
            self.needs_snapshot = true;
            self.unsaved_changes_cause.clone_from(&self.journal.failure);
        }
        std::mem::take(&mut self.held_events)
    }

    /// Returns the held task events if the append that they wait for has timed out.
    pub(crate) fn release_if_hung(&mut self) -> Vec<News> {
        if self.journal.is_hung() { std::mem::take(&mut self.held_events) } else { Vec::new() }
    }

    /// Cancels the retry delays, because the member is stopping.
    pub(crate) fn close(&mut self) {
        self.journal.retry_at = None;
        self.snapshot_retry_at = None;
    }

    pub(crate) fn handle_snapshot(&mut self, now: Instant, result: &Result<u64, String>) {
        self.is_snapshot_in_flight = false;
        self.snapshot_failure = WriteFailure::after_write(self.snapshot_failure.take(), now, result.as_ref());
        if result.is_err() {
            self.needs_snapshot = true;
            self.snapshot_retry_at = Some(now + WRITE_RETRY_DELAY);
        } else if !self.needs_snapshot {
            self.unsaved_changes_cause = None;
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.journal.handle_timeout(now);
        self.snapshot_retry_at = self.snapshot_retry_at.filter(|at| *at > now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.journal.poll_timeout().into_iter().chain(self.snapshot_retry_at).min()
    }

    /// Returns the disk failure that keeps task changes from being saved, if any.
    pub(crate) fn failure(&self) -> Option<&WriteFailure> {
        self.journal.failure.as_ref().or(self.unsaved_changes_cause.as_ref())
    }

    pub(crate) fn snapshot_failure(&self) -> Option<&WriteFailure> {
        self.snapshot_failure.as_ref()
    }
}
