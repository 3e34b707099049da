//! The node on disk. Changes go to a journal: local writes at once, and all others within a second. A snapshot follows
//! when the journal is as long as the last one, so the cost of a write does not grow with the number of keys.

use std::time::Duration;

use gossip_core::{Instant, Node, Peer};

use super::journal::{Journal, MIN_JOURNAL_AT_START};
use super::{Batch, DiskStats, Pieces, Refusal, Write};
use crate::OpenError;

/// Time between two checks for changes. Those of other members, and of the member list, may be missing on disk that long.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause after a batch of more than `LARGE_BATCH` bytes. The node is locked while it builds a batch.
const SHORT_PAUSE: Duration = Duration::from_millis(100);
const LARGE_BATCH: usize = 256 << 10;
/// Length of the journal in bytes below which no snapshot replaces it.
const MIN_JOURNAL: u64 = 1 << 20;
/// The pause after a snapshot that failed, as a multiple of its duration.
const REST_FACTOR: u32 = 20;

/// The node's generation and the cluster's identity. They go to the disk with a snapshot.
type Identities = (u64, Option<u64>);

fn identities<P: Peer>(node: &Node<P>) -> Identities {
    (node.identity().generation, node.cluster_id())
}

/// A snapshot in flight.
#[derive(Debug)]
struct Saving {
    identities: Identities,
    /// The number of the last batch before it, and the bytes of the journal that it replaces.
    covered: u64,
    appended: u64,
    began: Instant,
}

/// The journal of changes, and the node's snapshot.
#[derive(Debug, Default)]
pub(crate) struct KeyFiles {
    /// The last ticket that was given out, and the last one whose write was handed to the disk.
    tickets: (u64, u64),
    /// The last ticket that was refused, because a write hangs.
    refused: u64,
    journal: Journal,
    /// Whether a batch is due that no writer waits for.
    is_batch_due: bool,
    next_check: Option<Instant>,
    /// Bytes in the journal that the snapshot does not hold.
    appended: u64,
    /// Whether the journal was long enough at the start to be replaced.
    is_journal_old: bool,
    /// The number of the last batch in the snapshot on disk.
    covered: u64,
    snapshot_len: u64,
    /// `None` if a snapshot is needed in any case.
    saved: Option<Identities>,
    saving: Option<Saving>,
    /// Whether to look if a snapshot is needed, as soon as none is in flight.
    may_save: bool,
    /// The end of the pause after a snapshot that failed.
    rest: Instant,
    snapshot_refusal: Option<Refusal>,
    stats: DiskStats,
}

impl KeyFiles {
    /// Restores a new node.
    pub(crate) fn open<P: Peer>(
        node: &mut Node<P>,
        now: Instant,
        cluster: Option<u64>,
        pieces: Pieces<'_>,
    ) -> Result<Self, OpenError> {
        let stored = (node.identity().generation, cluster);
        if let Some(cluster) = cluster {
            node.resume_cluster(cluster);
        }
        let (mut recovery, mut snapshot_len, mut appended) = (node.recover(now), 0, 0);
        if let Some(snapshot) = pieces.snapshot {
            let counted = &mut snapshot.inspect(|piece| snapshot_len += piece.len() as u64);
            recovery.snapshot(counted).map_err(OpenError::Snapshot)?;
        }
        for batch in pieces.batches {
            if recovery.record(&batch).map_err(OpenError::Journal)? {
                appended += batch.len() as u64;
            }
        }
        Ok(Self {
            next_check: Some(now + PAUSE),
            appended,
            snapshot_len,
            saved: (!recovery.finish()).then_some(stored),
            is_journal_old: appended >= snapshot_len.max(MIN_JOURNAL_AT_START as u64),
            may_save: true,
            ..Self::default()
        })
    }

    /// Asks for an append of all changes so far, and returns its ticket.
    pub(crate) fn save(&mut self) -> u64 {
        self.tickets.0 += 1;
        self.tickets.0
    }

    pub(crate) fn has_write(&self) -> bool {
        self.has_batch() || self.journal.is_due() || self.may_save && self.saving.is_none()
    }

    fn has_batch(&self) -> bool {
        (self.is_batch_due || self.tickets.0 > self.tickets.1) && !self.journal.is_writing()
    }

    fn needs_snapshot<P: Peer>(&self, node: &Node<P>) -> bool {
        // A snapshot can only replace batches whose numbers are known, and the first append tells them.
        let replaces_old = self.is_journal_old && self.journal.last > 0;
        self.saved != Some(identities(node)) || self.appended >= self.snapshot_len.max(MIN_JOURNAL) || replaces_old
    }

    pub(crate) fn poll_write<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Option<Write> {
        self.poll_append(node, now).or_else(|| self.poll_snapshot(node, now))
    }

    fn poll_append<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Option<Write> {
        if self.journal.is_writing() {
            return None;
        }
        let new = self.has_batch().then(|| Batch { stamp: node.identity().generation, bytes: node.take_changes(now) });
        if let Some(Batch { bytes, .. }) = &new {
            (self.tickets.1, self.is_batch_due) = (self.tickets.0, false);
            self.appended += bytes.len() as u64;
            if bytes.len() > LARGE_BATCH {
                self.next_check = self.next_check.min(Some(now + SHORT_PAUSE));
            }
        }
        Some(Write::Keys { batches: self.journal.take(now, new)?, covered: self.covered })
    }

    fn poll_snapshot<P: Peer>(&mut self, node: &Node<P>, now: Instant) -> Option<Write> {
        if self.saving.is_some() || !std::mem::take(&mut self.may_save) || !self.needs_snapshot(node) {
            return None;
        }
        let identities @ (generation, cluster) = identities(node);
        self.is_journal_old &= self.journal.last == 0;
        // All batches in the journal were taken before this snapshot, so the snapshot holds them.
        self.saving = Some(Saving { identities, covered: self.journal.last, appended: self.appended, began: now });
        Some(Write::Node { generation, cluster })
    }

    /// Handles the outcome of an append, and returns the last ticket that it applies to.
    pub(crate) fn handle_appended(&mut self, now: Instant, result: &Result<u64, String>) -> u64 {
        self.journal.handle_written(now, result);
        match result {
            Ok(_) => self.stats.commits += 1,
            Err(reason) => self.stats.last_error = Some(reason.clone()),
        }
        self.tickets.1
    }

    /// Returns the last ticket and the reason, if tickets wait behind a write that hangs.
    pub(crate) fn refuse_waiting(&mut self) -> Option<(u64, String)> {
        let refusal =
            self.journal.refusal.as_ref().filter(|_| self.journal.is_hung() && self.tickets.0 > self.refused)?;
        self.refused = self.tickets.0;
        Some((self.refused, refusal.reason.clone()))
    }

    pub(crate) fn handle_snapshot(&mut self, now: Instant, result: &Result<u64, String>) {
        let Some(Saving { identities, covered, appended, began }) = self.saving.take() else { return };
        self.snapshot_refusal = Refusal::after(self.snapshot_refusal.take(), now, result);
        let Ok(len) = result else {
            self.rest = now + now.since(began).saturating_mul(REST_FACTOR);
            return;
        };
        // The next append shortens the journal.
        self.is_batch_due |= appended >= MIN_JOURNAL;
        (self.saved, self.covered, self.snapshot_len) = (Some(identities), covered, *len);
        self.appended -= appended;
        self.stats.snapshots += 1;
    }

    /// Ends all pauses, so that the last changes are written.
    pub(crate) fn close(&mut self) {
        (self.is_batch_due, self.may_save, self.journal.retry) = (true, true, None);
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.journal.handle_timeout(now);
        if self.next_check.is_some_and(|at| at > now) {
            return;
        }
        self.next_check = Some(now + PAUSE);
        if self.journal.refusal.is_none() {
            self.is_batch_due |= node.has_changes();
        } else if self.tickets.0 == self.tickets.1 && self.saving.is_none() && node.shed_changes() {
            self.saved = None;
        }
        self.may_save |= self.saving.is_none() && self.rest <= now && self.needs_snapshot(node);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.journal.poll_timeout().into_iter().chain(self.next_check).min()
    }

    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.journal.refusal.as_ref()
    }

    pub(crate) fn snapshot_refusal(&self) -> Option<&Refusal> {
        self.snapshot_refusal.as_ref()
    }

    pub(crate) fn stats(&self) -> DiskStats {
        DiskStats { waiting: (self.tickets.0 - self.tickets.1) as usize, ..self.stats.clone() }
    }
}
