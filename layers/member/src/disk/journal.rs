//! Tracks the appends to one on-disk [journal](super) of changes. The keys and the tasks each have one.
//!
//! At most one append is in flight, and changes made in the meantime share the next one (group commit). The batches of
//! a failed append stay in memory and are retried.

use std::time::Duration;

use gossip_core::Instant;

use super::{Batch, WriteFailure};

/// Minimum length of a journal in bytes for a snapshot to replace it at startup. Without such a snapshot, a member with
/// few writes would keep overwritten values on disk for weeks.
pub(super) const MIN_JOURNAL_BYTES_FOR_STARTUP_SNAPSHOT: usize = 32 << 10;
/// Delay before a failed write to the disk is retried.
pub(super) const WRITE_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time after which a write to the disk that has not finished is reported as failed. It stays in flight.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The batches of one journal that are not on disk yet, and the state of the append that writes them.
#[derive(Debug, Default)]
pub(super) struct Journal {
    /// The batches that are in flight, or wait for a retry.
    unsaved_batches: Vec<Batch>,
    /// When the append in flight began. `None` if there is none.
    writing_since: Option<Instant>,
    /// Whether the append in flight has exceeded [`WRITE_TIMEOUT`].
    is_hung: bool,
    /// When a failed append may be retried. `None` if nothing delays the next append.
    pub(super) retry_at: Option<Instant>,
    /// The number of the last batch on disk. It is 0 until the first append after the member's start has succeeded.
    pub(super) last_batch_number: u64,
    /// Why the last append failed or timed out. `None` if it succeeded.
    pub(super) failure: Option<WriteFailure>,
}

impl Journal {
    pub(super) fn is_writing(&self) -> bool {
        self.writing_since.is_some()
    }

    /// Whether the append in flight has exceeded [`WRITE_TIMEOUT`], so that callers no longer wait for it.
    pub(super) fn is_hung(&self) -> bool {
        self.is_hung
    }

    /// Whether the batches of a failed append should be appended again now.
    pub(super) fn is_retry_due(&self) -> bool {
        !self.is_writing() && !self.unsaved_batches.is_empty() && self.retry_at.is_none()
    }

    /// Starts an append of all unsaved batches, followed by `new_batches`. Returns them, or `None` if no append is due.
    pub(super) fn start_append(
        &mut self,
        now: Instant,
        new_batches: impl IntoIterator<Item = Batch>,
    ) -> Option<Vec<Batch>> {
        debug_assert!(!self.is_writing());
        for batch in new_batches {
            self.unsaved_batches.push(batch);
            // A caller may be waiting for the new batch, so it does not wait for the retry delay.
            self.retry_at = None;
        }
        if self.unsaved_batches.is_empty() || self.retry_at.is_some() {
            return None;
        }

        self.writing_since = Some(now);
        Some(self.unsaved_batches.clone())
    }

    /// Handles the result of the append in flight: the number of its last batch, or why it failed.
    pub(super) fn handle_written(&mut self, now: Instant, result: &Result<u64, String>) {
        self.writing_since = None;
        self.is_hung = false;
        self.failure = WriteFailure::after_write(self.failure.take(), now, result.as_ref());
        match result {
            Ok(last_batch_number) => {
                self.last_batch_number = *last_batch_number;
                self.unsaved_batches = Vec::new();
            }
            Err(_) => self.retry_at = Some(now + WRITE_RETRY_DELAY),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.retry_at = self.retry_at.filter(|at| *at > now);

        let Some(started_at) = self.writing_since else { return };
        if !self.is_hung && started_at + WRITE_TIMEOUT <= now {
            self.is_hung = true;
            self.failure = Some(WriteFailure::timed_out(started_at));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let write_deadline = self.writing_since.filter(|_| !self.is_hung).map(|since| since + WRITE_TIMEOUT);
        self.retry_at.into_iter().chain(write_deadline).min()
    }

    /// Discards the unsaved batches if they use more than `max_bytes` of memory, and returns whether it did. One empty
    /// batch is kept, so that retries continue and detect when the disk recovers.
    #[cfg(feature = "tasks")]
    pub(super) fn discard_if_larger_than(&mut self, max_bytes: usize) -> bool {
        let bytes: usize = self.unsaved_batches.iter().map(|batch| size_of::<Batch>() + batch.bytes.len()).sum();
        if bytes <= max_bytes {
            return false;
        }
        self.unsaved_batches.truncate(1);
        self.unsaved_batches[0].bytes = Vec::new();
        true
    }
}
