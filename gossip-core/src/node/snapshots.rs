//! Saves and restores a node's whole state.

use super::Node;
#[cfg(feature = "kv")]
use crate::kv;
use crate::peer::Peer;
use crate::protocol::Protocol as _;
use crate::snapshot::{Content, Snapshot, SnapshotError};
use crate::time::Instant;

/// # Snapshots
impl<P: Peer> Node<P> {
    /// Returns a snapshot of the state to persist across restarts. Load it with [`Node::restore`].
    pub fn snapshot(&self) -> Snapshot<'_, P> {
        Snapshot {
            table: &self.shared.table,
            membership: &self.membership,
            #[cfg(feature = "kv")]
            kv: (&self.kv, self.shared.now),
            #[cfg(feature = "kv")]
            date: self.date().filter(|_| self.kv.store.has_expiring()),
        }
    }

    /// Restores a snapshot taken by an earlier run of this node, or by another node.
    ///
    /// The key-value store is restored as it was. The members may no longer be alive, so they become contacts. Those
    /// that do not respond are retried periodically for `membership.forget_after`, so that a partition can still heal.
    /// The time since the snapshot counts towards the TTL of keys if both this node and the one that took the snapshot
    /// [know the wall-clock time](Self::handle_wall_clock).
    ///
    /// Prefer this method if you save the whole state at once. To persist each change in a journal, use
    /// `Node::recover`.
    ///
    /// # Errors
    /// Returns an error, and restores nothing, if the snapshot is corrupt, truncated or has an unsupported version.
    #[inline(never)]
    pub fn restore(&mut self, now: Instant, snapshot: &[u8]) -> Result<(), SnapshotError> {
        let content = Content::<P>::decode(snapshot)?;
        #[cfg(feature = "kv")]
        let map = kv::Persisted::read(content.map).ok_or(SnapshotError::Damaged)?;
        let cx = &mut self.shared.cx(now);
        self.membership.remember(cx, &content.members);
        #[cfg(feature = "kv")]
        self.kv.restore(cx, map);
        #[cfg(feature = "kv")]
        self.renewal.plan(cx.now);
        self.membership.settle(cx, None);
        #[cfg(feature = "kv")]
        self.follow_generations(now);
        Ok(())
    }

    /// Returns the [hints](Self::set_hints) that a restored snapshot contains for an address, or an empty slice.
    ///
    /// A transport that needs hints to connect to a member can use these until the member table has newer ones.
    pub fn restored_hints(&self, addr: &P) -> &[u8] {
        self.membership.restored_hints(addr)
    }

    /// Restores the id that [`Node::cluster_id`] returned before a restart. Without the id, a node that starts from an
    /// old member list may be rejected by members that have forgotten the node.
    pub fn resume_cluster(&mut self, id: u64) {
        self.membership.resume_cluster(id);
    }
}
