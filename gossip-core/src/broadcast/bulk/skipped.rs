//! Lazy downloading of large payloads that were published before this node started.
//!
//! These payloads are fetched only if the application requests them, or if a member that may hold them departs. In the
//! second case, this node replaces the departed member's copy, because an offline member may still need the payload.
//! Any departure triggers the download, since a newly joined node cannot tell whether any members are offline.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::broadcast::moment::Moment;
use crate::membership::Table;
use crate::peer::Peer;
use crate::time::Instant;

/// Safety margin for `Skipped::before`, because message ages are approximate.
const AGE_TOLERANCE: Duration = Duration::from_secs(1);
/// A node skips older payloads only if at least this many other members are live, so that a copy remains when one of
/// them departs.
const MIN_HOLDERS: usize = 2;

#[derive(Debug, Default)]
pub(in crate::broadcast) struct Skipped {
    /// The payloads of messages published before this time are skipped. `None` once this node has started to download
    /// the skipped payloads.
    pub(super) before: Option<Instant>,
    /// History indices of the skipped messages. The size of the history bounds this queue.
    pub(super) indices: VecDeque<u64>,
}

impl Skipped {
    pub(in crate::broadcast) fn sent_before(time: Instant) -> Self {
        Self { before: Some(time), ..Self::default() }
    }

    pub(super) fn covers<P: Peer>(&self, table: &Table<P>, published_at: Moment) -> bool {
        self.before.is_some_and(|before| published_at + AGE_TOLERANCE < before.into())
            && table.live().len() > MIN_HOLDERS
    }

    /// Whether the skipped payloads must now be downloaded, to replace the copies held by a member that has departed.
    #[inline]
    pub(super) fn is_due<P: Peer>(&self, table: &Table<P>) -> bool {
        self.before.is_some() && table.has_seen_departure
    }

    /// Records a skipped message, and removes those that have left the history.
    pub(super) fn insert(&mut self, index: u64, first_kept: u64) {
        while self.indices.front().is_some_and(|oldest| *oldest < first_kept) {
            self.indices.pop_front();
        }
        self.indices.push_back(index);
    }
}
