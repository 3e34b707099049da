//! Decides when the node's keys and member list are written to disk. See [`crate::disk`] for the driver, snapshots,
//! journals and batches.
//!
//! A local write is appended to the journal immediately if its caller waits for it. All other changes are appended
//! within a second. A new snapshot is taken when the journal has grown as large as the last snapshot, so the amortised
//! cost of a write does not grow with the number of keys.
//!
//! A caller that waits for its write gets a *ticket*, which is a sequence number. The result of an append applies to
//! all tickets that were issued before the append began.
//!
//! A *generation* is the number of one run of the member.

use std::time::Duration;

use gossip_core::internal::NodeJournalExt as _;
use gossip_core::{Instant, Node, Peer};

use super::journal::{Journal, MIN_JOURNAL_BYTES_FOR_STARTUP_SNAPSHOT};
use super::member_record::MemberRecord;
use super::{Batch, DiskStats, Pieces, Write, WriteFailure};
use crate::OpenError;

/// Interval between checks for unsaved changes. Changes that no caller waits for may stay unpersisted for this long.
const CHANGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time from a large batch until the next check for unsaved changes. The node is locked while it builds a batch, so
/// under heavy load several small batches are better than one large one.
const BUSY_CHANGE_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Length in bytes above which a batch counts as large.
const LARGE_BATCH_BYTES: usize = 256 << 10;
/// Minimum length of the journal in bytes before its growth triggers a snapshot.
const MIN_JOURNAL_BYTES_FOR_SNAPSHOT: u64 = 1 << 20;
/// The delay before a failed snapshot is retried, as a multiple of the time that the failed write took.
const SNAPSHOT_RETRY_DELAY_FACTOR: u32 = 20;

/// The identifiers that are saved with a snapshot. If one of them changes, a new snapshot is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SnapshotIds {
    generation: u64,
    cluster_id: Option<u64>,
    /// Whether the node has never had a full copy of the keys.
    is_joining: bool,
}

impl SnapshotIds {
    fn from_node<P: Peer>(node: &Node<P>, now: Instant) -> Self {
        let is_joining = !node.kv_completeness(now).has_copy();
        Self { generation: node.identity().generation, cluster_id: node.cluster_id(), is_joining }
    }

    /// Whether a snapshot with these identifiers must be replaced. A standalone member that starts to join needs no
    /// new one until it has a cluster id, because a restart without that id begins the join again.
    fn is_outdated_by(self, current: Self) -> bool {
        self != Self { is_joining: self.is_joining && current.is_joining, ..current }
    }
}

/// A snapshot that the driver is writing.
#[derive(Debug)]
struct SnapshotInFlight {
    ids: SnapshotIds,
    /// The number of the last journal batch that was on disk when the snapshot began.
    last_covered_batch: u64,
    /// Bytes of the journal that this snapshot makes obsolete.
    covered_journal_bytes: u64,
    started_at: Instant,
}

/// Schedules the writes to the node's journal and snapshot, and tracks their results.
#[derive(Debug, Default)]
pub(crate) struct KeyFiles {
    /// The last ticket that was given to a caller.
    last_issued_ticket: u64,
    /// The last ticket whose changes were handed to the driver in a batch.
    last_submitted_ticket: u64,
    /// The last ticket whose caller got an error because an append had timed out.
    last_timed_out_ticket: u64,

    journal: Journal,
    /// Whether a batch should be appended even if no caller waits for one.
    is_background_batch_due: bool,
    /// When to check the node for unsaved changes again.
    next_check_at: Option<Instant>,
    /// Bytes of the journal's batches that the snapshot on disk does not cover.
    journal_bytes: u64,
    /// Whether the journal was so long at startup that a snapshot should replace it.
    needs_startup_snapshot: bool,
    member_record: MemberRecord,

    /// The number of the last journal batch that the snapshot on disk covers.
    last_covered_batch: u64,
    /// Length in bytes of the snapshot on disk.
    snapshot_bytes: u64,
    /// The identifiers in the snapshot on disk. `None` forces a new snapshot.
    saved_ids: Option<SnapshotIds>,
    snapshot_in_flight: Option<SnapshotInFlight>,
    /// Whether [`Self::poll_snapshot`] should check if a new snapshot is needed. It waits while one is in flight.
    is_snapshot_check_due: bool,
    /// The earliest time at which a failed snapshot is retried.
    snapshot_retry_at: Instant,
    /// Why the last snapshot failed. `None` if it succeeded.
    snapshot_failure: Option<WriteFailure>,

    stats: DiskStats,
}

impl KeyFiles {
    /// Restores the stored snapshot and journal into a node that has just been created. `pieces` yields the contents of
    /// both files, piece by piece.
    pub(crate) fn open<P: Peer>(
        node: &mut Node<P>,
        now: Instant,
        cluster_id: Option<u64>,
        is_joining: bool,
        pieces: Pieces<'_>,
    ) -> Result<Self, OpenError> {
        let ids = SnapshotIds { generation: node.identity().generation, cluster_id, is_joining };
        if let Some(cluster_id) = cluster_id {
            node.resume_cluster(cluster_id);
        }
        let mut recovery = node.recover(now);

        let mut snapshot_bytes = 0;
        if let Some(snapshot) = pieces.snapshot {
            let mut counted_pieces = snapshot.inspect(|piece| snapshot_bytes += piece.len() as u64);
            recovery.snapshot(&mut counted_pieces).map_err(OpenError::Snapshot)?;
        }

        let mut journal_bytes = 0;
        for batch in pieces.batches {
            let is_newer_than_snapshot = recovery.record(&batch).map_err(OpenError::Journal)?;
            if is_newer_than_snapshot {
                journal_bytes += batch.len() as u64;
            }
        }

        let needs_new_snapshot = recovery.finish();
        Ok(Self {
            next_check_at: Some(now + CHANGE_CHECK_INTERVAL),
            journal_bytes,
            snapshot_bytes,
            saved_ids: if needs_new_snapshot { None } else { Some(ids) },
            needs_startup_snapshot: journal_bytes >= snapshot_bytes.max(MIN_JOURNAL_BYTES_FOR_STARTUP_SNAPSHOT as u64),
            is_snapshot_check_due: true,
            member_record: MemberRecord::new(node, now),
            ..Self::default()
        })
    }

    /// Requests that all changes so far be appended to the journal. Returns the ticket that the caller can wait for.
    pub(crate) fn save(&mut self) -> u64 {
        self.last_issued_ticket += 1;
        self.last_issued_ticket
    }

    /// Saves the first full copy of the keys without waiting for the periodic check.
    pub(crate) fn handle_first_copy(&mut self) {
        self.is_snapshot_check_due = true;
    }

    /// Whether [`Self::poll_write`] may have a write for the driver.
    pub(crate) fn has_write(&self) -> bool {
        let may_start_snapshot = self.is_snapshot_check_due && self.snapshot_in_flight.is_none();
        self.is_new_batch_due() || self.journal.is_retry_due() || may_start_snapshot
    }

    /// Returns the number of tickets whose changes have not been handed to the driver yet.
    fn unsubmitted_ticket_count(&self) -> u64 {
        self.last_issued_ticket - self.last_submitted_ticket
    }

    /// Whether a caller or the periodic check has requested a batch, and no append is in flight.
    fn is_new_batch_due(&self) -> bool {
        (self.is_background_batch_due || self.unsubmitted_ticket_count() > 0) && !self.journal.is_writing()
    }

    fn needs_snapshot<P: Peer>(&self, node: &Node<P>, now: Instant) -> bool {
        let is_snapshot_outdated =
            self.saved_ids.is_none_or(|ids| ids.is_outdated_by(SnapshotIds::from_node(node, now)));
        let is_journal_long = self.journal_bytes >= self.snapshot_bytes.max(MIN_JOURNAL_BYTES_FOR_SNAPSHOT);
        // A snapshot must record the number of the last batch that it covers. After a start that number is unknown, and
        // reads as 0, until the driver reports the result of the first append.
        let is_startup_snapshot_due = self.needs_startup_snapshot && self.journal.last_batch_number > 0;
        is_snapshot_outdated || is_journal_long || is_startup_snapshot_due
    }

    /// Returns the next write for the driver. Appends come before snapshots, because callers may wait for them.
    pub(crate) fn poll_write<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Option<Write> {
        self.poll_append(node, now).or_else(|| self.poll_snapshot(node, now))
    }

    /// Starts an append if a new batch is due, or if batches of a failed append must be retried.
    fn poll_append<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Option<Write> {
        if self.journal.is_writing() {
            return None;
        }
        let mut new_batches = Vec::new();
        if self.is_new_batch_due() {
            if self.is_background_batch_due {
                self.member_record.refresh(node, now);
            }
            new_batches.push(self.build_batch(node, now));
            if let Some(bytes) = self.member_record.take(self.last_covered_batch) {
                self.journal_bytes += bytes.len() as u64;
                new_batches.push(Batch { stamp: node.identity().generation, bytes });
            }
        }
        let batches = self.journal.start_append(now, new_batches)?;
        Some(Write::Keys { batches, covered: self.last_covered_batch })
    }

    /// Moves all unsaved changes of the node into a batch. The batch holds the changes of all tickets issued so far.
    fn build_batch<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Batch {
        let batch = Batch { stamp: node.identity().generation, bytes: node.take_changes(now) };
        self.last_submitted_ticket = self.last_issued_ticket;
        self.is_background_batch_due = false;
        self.journal_bytes += batch.bytes.len() as u64;

        if batch.bytes.len() > LARGE_BATCH_BYTES {
            self.next_check_at = self.next_check_at.min(Some(now + BUSY_CHANGE_CHECK_INTERVAL));
        }
        batch
    }

    /// Starts a snapshot if one is needed and none is in flight.
    fn poll_snapshot<P: Peer>(&mut self, node: &Node<P>, now: Instant) -> Option<Write> {
        if self.snapshot_in_flight.is_some() || !self.is_snapshot_check_due {
            return None;
        }
        self.is_snapshot_check_due = false;
        if !self.needs_snapshot(node, now) {
            return None;
        }

        // This snapshot replaces the journal that was found at startup, provided that the number of the journal's last
        // batch is known.
        if self.journal.last_batch_number > 0 {
            self.needs_startup_snapshot = false;
        }

        // All batches in the journal were built before this snapshot, so the snapshot holds their changes.
        let ids = SnapshotIds::from_node(node, now);
        self.snapshot_in_flight = Some(SnapshotInFlight {
            ids,
            last_covered_batch: self.journal.last_batch_number,
            covered_journal_bytes: self.journal_bytes,
            started_at: now,
        });
        Some(Write::Node { generation: ids.generation, cluster: ids.cluster_id, is_joining: ids.is_joining })
    }

    /// Handles the result of an append: the number of its last batch, or why it failed. Returns the last ticket that
    /// the result applies to.
    pub(crate) fn handle_appended(&mut self, now: Instant, result: &Result<u64, String>) -> u64 {
        self.journal.handle_written(now, result);
        match result {
            Ok(_) => self.stats.commits += 1,
            Err(reason) => self.stats.last_error = Some(reason.clone()),
        }
        self.last_submitted_ticket
    }

    /// If the append in flight has timed out, returns the last issued ticket and the error with which to fail all
    /// tickets up to it. Returns `None` if they have already been failed.
    pub(crate) fn fail_timed_out_tickets(&mut self) -> Option<(u64, String)> {
        if !self.journal.is_hung() || self.last_issued_ticket <= self.last_timed_out_ticket {
            return None;
        }
        let failure = self.journal.failure.as_ref()?;
        self.last_timed_out_ticket = self.last_issued_ticket;
        Some((self.last_timed_out_ticket, failure.reason.clone()))
    }

    /// Handles the result of writing a snapshot: its length in bytes, or why it failed.
    pub(crate) fn handle_snapshot(&mut self, now: Instant, result: &Result<u64, String>) {
        let Some(snapshot) = self.snapshot_in_flight.take() else { return };
        self.snapshot_failure = WriteFailure::after_write(self.snapshot_failure.take(), now, result.as_ref());
        let Ok(snapshot_bytes) = result else {
            self.saved_ids = None;
            self.snapshot_retry_at = now + now.since(snapshot.started_at).saturating_mul(SNAPSHOT_RETRY_DELAY_FACTOR);
            return;
        };

        // The driver drops covered batches from the journal only during an append. Request an append if the covered
        // batches take much space.
        if snapshot.covered_journal_bytes >= MIN_JOURNAL_BYTES_FOR_SNAPSHOT {
            self.is_background_batch_due = true;
        }

        self.saved_ids = Some(snapshot.ids);
        self.last_covered_batch = snapshot.last_covered_batch;
        self.snapshot_bytes = *snapshot_bytes;
        self.journal_bytes -= snapshot.covered_journal_bytes;
        self.stats.snapshots += 1;
    }

    /// Prepares for shutdown: requests a final append and snapshot check, and cancels any retry delay.
    pub(crate) fn close(&mut self) {
        self.is_background_batch_due = true;
        self.is_snapshot_check_due = true;
        self.journal.retry_at = None;
    }

    /// Runs the journal's timers, and the periodic check whether a batch or a snapshot is needed.
    pub(crate) fn handle_timeout<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.journal.handle_timeout(now);
        if self.next_check_at.is_some_and(|at| at > now) {
            return;
        }
        self.next_check_at = Some(now + CHANGE_CHECK_INTERVAL);

        if self.journal.failure.is_none() {
            self.is_background_batch_due |= node.has_changes();
            self.is_background_batch_due |= self.member_record.refresh(node, now);
        } else if self.unsubmitted_ticket_count() == 0 && self.snapshot_in_flight.is_none() {
            // While appends fail, the node's list of unsaved changes must not grow without limit, so the node discards
            // the list once it is too long. After that, only a new snapshot can save those changes.
            let has_discarded_changes = node.shed_changes();
            if has_discarded_changes {
                self.saved_ids = None;
            }
        }

        if self.snapshot_in_flight.is_none() && self.snapshot_retry_at <= now && self.needs_snapshot(node, now) {
            self.is_snapshot_check_due = true;
        }
    }

    /// Returns when to call [`Self::handle_timeout`] next.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.journal.poll_timeout().into_iter().chain(self.next_check_at).min()
    }

    /// Returns why the last append to the journal failed or timed out. `None` if it succeeded.
    pub(crate) fn failure(&self) -> Option<&WriteFailure> {
        self.journal.failure.as_ref()
    }

    /// Returns why the last snapshot failed. `None` if it succeeded.
    pub(crate) fn snapshot_failure(&self) -> Option<&WriteFailure> {
        self.snapshot_failure.as_ref()
    }

    pub(crate) fn stats(&self) -> DiskStats {
        DiskStats { waiting: self.unsubmitted_ticket_count() as usize, ..self.stats.clone() }
    }
}
