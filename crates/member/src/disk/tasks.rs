//! Tasks on disk. Each change is there before the application is told about it.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Age, Damaged, News, Tasks};

use super::journal::{Journal, MIN_JOURNAL_AT_START, RETRY_PAUSE};
use super::{Batch, Refusal, Stored, Write};

/// A new snapshot follows after this number of bytes in the journal, or after as many as the last snapshot had.
const SNAPSHOT_BYTES: usize = 1 << 20;

/// The journal and the snapshot of the tasks. The snapshot begins with its Unix time in milliseconds, in 8 bytes.
#[derive(Debug, Default)]
pub(crate) struct TaskFiles {
    journal: Journal,
    /// News that wait for the append in flight.
    held: Vec<News>,
    /// Bytes that were appended since the last snapshot.
    appended: usize,
    snapshot_len: usize,
    /// The refusal during which changes were dropped from the journal, until a snapshot has them.
    lacks_changes: Option<Refusal>,
    needs_snapshot: bool,
    is_saving: bool,
    snapshot_retry: Option<Instant>,
    snapshot_refusal: Option<Refusal>,
}

impl TaskFiles {
    /// Restores the stored tasks.
    pub(crate) fn open<P: Peer>(
        tasks: &mut Tasks,
        node: &mut Node<P>,
        now: Instant,
        stored: &Stored,
    ) -> Result<Self, Damaged> {
        let snapshot = stored.task_snapshot.as_ref().map(|bytes| bytes.split_first_chunk().ok_or(Damaged));
        let snapshot = snapshot.transpose()?.map(|(stamp, bytes)| (u64::from_be_bytes(*stamp), bytes));
        let batches = stored.tasks.iter().map(|batch| (batch.stamp, batch.bytes.as_slice()));
        let writes = snapshot.into_iter().chain(batches);
        let today = node.wall_clock(now);
        let last = writes.clone().map(|(stamp, _)| stamp).max().map_or(today, |last| last.min(today));
        for (stamp, bytes) in writes {
            let served = Duration::from_millis(last.saturating_sub(stamp));
            tasks.restore_aged(node, now, Age { served, absent: Duration::from_millis(today - last) }, bytes)?;
        }
        tasks.track_changes();
        let appended = stored.tasks.iter().map(|batch| batch.bytes.len()).sum();
        let snapshot_len = snapshot.map_or(0, |(_, bytes)| bytes.len());
        let needs_snapshot = appended >= snapshot_len.max(MIN_JOURNAL_AT_START);
        Ok(Self { appended, snapshot_len, needs_snapshot, ..Self::default() })
    }

    /// Whether an append is in flight that is worth waiting for. News and changes stay with the tasks meanwhile.
    pub(crate) fn is_writing(&self) -> bool {
        self.journal.is_writing() && !self.journal.is_hung()
    }

    pub(crate) fn has_write(&self) -> bool {
        self.journal.is_due() || self.is_snapshot_due()
    }

    /// A snapshot needs the number of the journal's last batch, which only a good append tells.
    fn is_snapshot_due(&self) -> bool {
        let is_wanted = self.needs_snapshot || self.appended >= self.snapshot_len.max(SNAPSHOT_BYTES);
        let is_numbered = self.journal.last > 0 && self.journal.refusal.is_none() && !self.journal.is_writing();
        is_wanted && is_numbered && !self.is_saving && self.snapshot_retry.is_none()
    }

    /// Returns the next write. An append takes all news of the tasks with it.
    pub(crate) fn poll_write(&mut self, tasks: &mut Tasks, now: Instant, unix_ms: u64) -> Option<Write> {
        if self.is_snapshot_due() {
            let pieces = [vec![unix_ms.to_be_bytes().into()], tasks.save_in_pieces(now)].concat();
            let len = pieces.iter().map(|piece| piece.len()).sum();
            (self.is_saving, self.needs_snapshot, self.appended, self.snapshot_len) = (true, false, 0, len);
            return Some(Write::TaskSnapshot { pieces, covered: self.journal.last });
        }
        if self.journal.is_hung() && tasks.save_changes(now).is_some() {
            // Memory must not grow behind the write. The snapshot after it has all changes.
            self.needs_snapshot = true;
            self.lacks_changes.clone_from(&self.journal.refusal);
        }
        if self.journal.is_writing() {
            return None;
        }
        let new = tasks.save_changes(now).map(|bytes| Batch { stamp: unix_ms, bytes });
        self.appended += new.as_ref().map_or(0, |batch| batch.bytes.len());
        let batches = self.journal.take(now, new)?;
        self.held.extend(std::iter::from_fn(|| tasks.poll_news()));
        Some(Write::Tasks { batches })
    }

    /// Handles the outcome of an append, and returns the news that waited for it.
    pub(crate) fn handle_appended(&mut self, now: Instant, result: &Result<u64, String>) -> Vec<News> {
        self.journal.handle_written(now, result);
        // Memory must not grow while the disk refuses. The snapshot after the next good append has all changes.
        if self.journal.shed(SNAPSHOT_BYTES) {
            (self.needs_snapshot, self.lacks_changes) = (true, self.journal.refusal.clone());
        }
        std::mem::take(&mut self.held)
    }

    /// Returns the news that wait for an append that hangs.
    pub(crate) fn release_if_hung(&mut self) -> Vec<News> {
        if self.journal.is_hung() { std::mem::take(&mut self.held) } else { Vec::new() }
    }

    /// Ends all pauses.
    pub(crate) fn close(&mut self) {
        self.journal.retry = None;
        self.snapshot_retry = None;
    }

    pub(crate) fn handle_snapshot(&mut self, now: Instant, result: &Result<u64, String>) {
        self.is_saving = false;
        self.snapshot_refusal = Refusal::after(self.snapshot_refusal.take(), now, result);
        if result.is_err() {
            (self.needs_snapshot, self.snapshot_retry) = (true, Some(now + RETRY_PAUSE));
        } else if !self.needs_snapshot {
            self.lacks_changes = None;
        }
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.journal.handle_timeout(now);
        self.snapshot_retry = self.snapshot_retry.filter(|at| *at > now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.journal.poll_timeout().into_iter().chain(self.snapshot_retry).min()
    }

    /// The reason why some changes are not on disk.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.journal.refusal.as_ref().or(self.lacks_changes.as_ref())
    }

    pub(crate) fn snapshot_refusal(&self) -> Option<&Refusal> {
        self.snapshot_refusal.as_ref()
    }
}
