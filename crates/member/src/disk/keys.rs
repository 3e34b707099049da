//! The node on disk: local writes at once in a journal, everything else in snapshots soon after it changed.

use std::time::Duration;

use gossip_core::kv::{Version, Writes};
use gossip_core::{Instant, Node, Peer};

use super::journal::Journal;
use super::{Batch, DiskStats, Refusal, Write};

/// Minimum pause between snapshots. Changes by others, and of the member list, may be missing on disk for that time.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a slow snapshot, as a multiple of the snapshot's duration.
const REST_FACTOR: u32 = 20;

/// Revisions of the members and of the keys, generation and cluster identity. While they are equal, nothing has changed.
type Revision = (u64, u64, u64, Option<u64>);

fn revision<P: Peer>(node: &Node<P>) -> Revision {
    (node.members().revision(), node.kv().revision(), node.identity().generation, node.cluster_id())
}

/// The journal of local writes, and the node's snapshot.
#[derive(Debug, Default)]
pub(crate) struct KeyFiles {
    writes: Writes,
    generation: u64,
    /// The last ticket that was given out, and the last one whose write was handed to the disk.
    tickets: (u64, u64),
    journal: Journal,
    /// The number of the last batch in the snapshot on disk.
    covered: u64,
    saved: Option<Revision>,
    /// The snapshot in flight: its revision, the last batch in it, and its start.
    saving: Option<(Revision, u64, Instant)>,
    /// The end of the pause between snapshots.
    rest: Option<Instant>,
    is_closing: bool,
    snapshot_refusal: Option<Refusal>,
    stats: DiskStats,
}

impl KeyFiles {
    /// Queues a local write, and returns its ticket.
    pub(crate) fn save<P: Peer>(&mut self, node: &Node<P>, version: Version) -> u64 {
        let found = self.writes.push(node.kv(), version);
        debug_assert!(found, "it was written a moment ago");
        self.generation = self.generation.max(version.generation());
        self.tickets.0 += 1;
        self.tickets.0
    }

    pub(crate) fn has_write(&self) -> bool {
        let has_batch = !self.writes.is_empty() && !self.journal.is_writing();
        has_batch || self.journal.is_due() || self.is_snapshot_due()
    }

    fn is_snapshot_due(&self) -> bool {
        self.saving.is_none() && self.rest.is_none()
    }

    pub(crate) fn poll_write<P: Peer>(&mut self, node: &Node<P>, now: Instant) -> Option<Write> {
        self.poll_append().or_else(|| self.poll_snapshot(node, now))
    }

    fn poll_append(&mut self) -> Option<Write> {
        if self.journal.is_writing() {
            return None;
        }
        let new = (!self.writes.is_empty()).then(|| Batch { stamp: self.generation, bytes: self.writes.take() });
        self.tickets.1 = self.tickets.0;
        Some(Write::Keys { batches: self.journal.take(new)?, covered: self.covered })
    }

    fn poll_snapshot<P: Peer>(&mut self, node: &Node<P>, now: Instant) -> Option<Write> {
        if !self.is_snapshot_due() {
            return None;
        }
        let revision @ (.., generation, cluster) = revision(node);
        self.is_closing = false;
        if self.saved == Some(revision) {
            self.rest = Some(now + SNAPSHOT_PAUSE);
            return None;
        }
        // All writes in the journal were made before this snapshot, so the snapshot holds them.
        self.saving = Some((revision, self.journal.last, now));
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

    pub(crate) fn handle_snapshot(&mut self, now: Instant, result: &Result<u64, String>) {
        let Some((revision, covered, began)) = self.saving.take() else { return };
        self.snapshot_refusal = Refusal::after(self.snapshot_refusal.take(), now, result);
        self.rest = (!self.is_closing).then(|| now + SNAPSHOT_PAUSE.max(now.since(began).saturating_mul(REST_FACTOR)));
        if result.is_ok() {
            (self.saved, self.covered) = (Some(revision), covered);
            self.stats.snapshots += 1;
        }
    }

    /// Ends all pauses, so that the journal and the snapshot are written once more.
    pub(crate) fn close(&mut self) {
        (self.is_closing, self.rest, self.journal.retry) = (true, None, None);
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        self.journal.handle_timeout(now);
        if self.rest.is_some_and(|at| at <= now) {
            self.rest = (self.saved == Some(revision(node))).then(|| now + SNAPSHOT_PAUSE);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.journal.retry.into_iter().chain(self.rest).min()
    }

    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.journal.refusal.as_ref()
    }

    pub(crate) fn snapshot_refusal(&self) -> Option<&Refusal> {
        self.snapshot_refusal.as_ref()
    }

    pub(crate) fn stats(&self) -> DiskStats {
        DiskStats { waiting: self.writes.len(), ..self.stats.clone() }
    }
}
