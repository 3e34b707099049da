//! Group commit: batches that come while the disk is busy are appended together.

use std::time::Duration;

use gossip_core::Instant;

use super::{Batch, Refusal};

/// Length of a journal from which on a start replaces it. A quiet member would otherwise keep old values for weeks.
pub(super) const MIN_JOURNAL_AT_START: usize = 32 << 10;
/// Pause before a write that the disk refused is tried again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time after which a write that has not ended counts as refused.
pub(super) const HUNG: Duration = Duration::from_secs(10);

/// The batches of one journal that are not on disk yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pending: Vec<Batch>,
    /// When the write in flight began.
    writing_since: Option<Instant>,
    is_hung: bool,
    /// The end of the pause after a failure.
    pub(super) retry: Option<Instant>,
    /// The number of the last batch on disk. It is 0 until this generation has written one.
    pub(super) last: u64,
    pub(super) refusal: Option<Refusal>,
}

impl Journal {
    pub(super) fn is_writing(&self) -> bool {
        self.writing_since.is_some()
    }

    /// Whether the write in flight has taken so long that nobody waits for it any more.
    pub(super) fn is_hung(&self) -> bool {
        self.is_hung
    }

    /// Whether [`Self::take`] has batches to repeat.
    pub(super) fn is_due(&self) -> bool {
        !self.is_writing() && !self.pending.is_empty() && self.retry.is_none()
    }

    /// Begins a write of the pending batches and a new one. Somebody waits for a new batch, so it ends a pause.
    pub(super) fn take(&mut self, now: Instant, new: Option<Batch>) -> Option<Vec<Batch>> {
        debug_assert!(!self.is_writing());
        self.retry = self.retry.filter(|_| new.is_none());
        self.pending.extend(new);
        self.writing_since = self.is_due().then_some(now);
        self.writing_since.map(|_| self.pending.clone())
    }

    pub(super) fn handle_written(&mut self, now: Instant, result: &Result<u64, String>) {
        self.writing_since = None;
        self.is_hung = false;
        self.refusal = Refusal::after(self.refusal.take(), now, result);
        match result {
            Ok(last) => (self.last, self.pending) = (*last, Vec::new()),
            Err(_) => self.retry = Some(now + RETRY_PAUSE),
        }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.retry = self.retry.filter(|at| *at > now);
        if let Some(since) = self.writing_since.filter(|since| !self.is_hung && *since + HUNG <= now) {
            self.is_hung = true;
            self.refusal = Some(Refusal::hung(since));
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let hung_at = self.writing_since.filter(|_| !self.is_hung).map(|since| since + HUNG);
        self.retry.into_iter().chain(hung_at).min()
    }

    /// Empties the pending batches if they take more than `max` bytes, and returns whether it did. One empty batch stays,
    /// so that the disk is still tried.
    #[cfg(feature = "tasks")]
    pub(super) fn shed(&mut self, max: usize) -> bool {
        let is_full = self.pending.iter().map(|batch| size_of::<Batch>() + batch.bytes.len()).sum::<usize>() > max;
        if is_full {
            self.pending.truncate(1);
            self.pending[0].bytes = Vec::new();
        }
        is_full
    }
}
