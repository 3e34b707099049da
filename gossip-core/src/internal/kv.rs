//! Private methods for synchronising and persisting the key-value store.

use alloc::vec::Vec;

use super::{CatchUp, Heard};
use crate::identity::NodeId;
use crate::lifecycle::Contacts;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// Private methods of [`Node`] for the key-value store.
pub trait NodeKeysExt {
    /// Requests missing writes and metadata from a member, instead of waiting for gossip.
    ///
    /// Repeat the call at most about once per round trip, while it returns [`CatchUp::Silent`] or [`CatchUp::Behind`].
    /// Changing `source` restarts the process.
    fn catch_up(&mut self, now: Instant, source: NodeId) -> CatchUp;

    /// Returns whether the key-value store has rejected keys and still has no capacity for a value of the maximum size.
    fn lacks_memory_for_keys(&self) -> bool;

    /// Returns the number of bytes that live keys use and the number that the memory budget allots to them, or `None`
    /// if there is no budget.
    fn memory_of_keys(&self) -> Option<(usize, usize)>;

    /// Returns the total size of the large keys that are being downloaded.
    fn kv_download_bytes(&self) -> usize;
}

/// Private methods of [`Node`] for the journal.
pub trait NodeJournalExt {
    /// Returns a journal record with the ids and metadata of up to 256 members, and the broadcast messages seen so far.
    ///
    /// With this record, a restarted node can list the members that do not return as down, and report the messages that
    /// it has missed. Without the record, the node knows only the members' addresses.
    ///
    /// Whenever this record changes, append it after a record from [`Node::take_changes`]. Snapshots do not include it,
    /// so append it again before truncating the journal.
    fn member_record(&mut self, now: Instant) -> Vec<u8>;

    /// Returns a value that changes whenever the broadcast state in [`Self::member_record`] may have changed.
    #[cfg(feature = "broadcast")]
    fn message_revision(&self) -> (u64, usize);

    /// Bounds the memory used for tracking changes while the disk is not accepting records. Returns `true` if changes
    /// were discarded, in which case only a new snapshot can persist them.
    fn shed_changes(&mut self) -> bool;
}

/// Lower-level methods of [`Readiness`](crate::lifecycle::Readiness) for `gossip-member`, whose committee may need
/// responses from more contacts than readiness does.
pub trait ReadinessExt<P: Peer> {
    /// Starts tracking readiness for a member. Pass `false` for `is_fixed` if the member has no fixed address. Other
    /// nodes cannot find it in that case, so it does not wait to be found. `has_keys` is whether the member has
    /// restored a complete copy of the keys.
    fn for_member(node: &Node<P>, is_fixed: bool, has_keys: bool, now: Instant) -> Self;

    /// Advances the synchronisation until this node has heard from as much of the cluster as `wanted` requires. Returns
    /// whether this call changed [`Self::is_stranded`] from true to false.
    fn advance_until(&mut self, wanted: Heard, node: &mut Node<P>, contacts: &Contacts<P>, now: Instant) -> bool;

    /// Whether the member is still waiting for contacts or their keys, or has never had a peer.
    fn is_arriving(&self) -> bool;

    /// Whether the member has found peers and is copying their keys.
    fn is_copying(&self) -> bool;

    /// Whether the member has the keys of its peers, or is a cluster of one.
    fn knows_cluster(&self) -> bool;

    /// Whether the member has peers, but none of them is known to belong to the existing cluster.
    fn is_stranded(&self) -> bool;

    /// Whether a contact has responded, but the member has found only new members, of which one still waits for its
    /// own.
    fn follows_waiting_member(&self) -> bool;

    /// Whether the member has found no peer within `membership.join_timeout`.
    fn has_failed(&self, node: &Node<P>, now: Instant) -> bool;

    /// Whether the member has heard from as much of the cluster as `wanted` requires. Returns false, even for
    /// [`Heard::Nobody`], until the member has a peer or is a cluster of one.
    fn has_heard(&self, wanted: Heard) -> bool;

    /// Schedules a check of the contacts. Call it when you require responses from more of them than before.
    fn resume(&mut self, now: Instant);
}
