//! Members without a key-value store (*storeless* members) announce that fact, so that joiners do not wait for their
//! keys.
//!
//! A probe without a fingerprint is no proof, because a throttled member omits its fingerprint too.

use super::Node;
#[cfg(feature = "kv")]
use crate::identity::NodeId;
#[cfg(feature = "kv")]
use crate::membership::Status;
use crate::peer::Peer;
#[cfg(feature = "kv")]
use crate::protocol::{Cx, Source};
#[cfg(feature = "kv")]
use crate::time::Instant;
use crate::wire::{Writer, tag};

/// Number of members that [`Node::search_for_stores`] pings in one call.
#[cfg(feature = "kv")]
const SEARCH_BATCH: usize = 32;

impl<P: Peer> Node<P> {
    /// Adds `KV_ABSENT` to a probe if this node has no store. A cluster in which no member has a store saves the bytes.
    #[inline]
    pub(super) fn announce_missing_store(&self, packet: &mut Writer<'_>) {
        let has_store = cfg!(feature = "kv") && self.shared.config.kv.enabled;
        if !has_store && self.shared.has_met_store {
            _ = packet.short_section(tag::KV_ABSENT, []);
        }
    }

    /// Whether a member has announced that it has no store. Always false if this node has none itself.
    #[cfg(feature = "kv")]
    pub(crate) fn is_storeless(&self, member: NodeId) -> bool {
        let table = &self.shared.table;
        table.find(member).is_some_and(|row| table.row(row).is_storeless)
    }

    /// Pings a batch of the members that may have a store. The acks identify those that have none, which is much faster
    /// than trying to sync with one member after another.
    #[cfg(feature = "kv")]
    pub(crate) fn search_for_stores(&mut self, now: Instant) {
        let cx = &mut self.shared.cx(now);
        let is_candidate = |row| cx.table.row(row).status == Status::Alive && !cx.table.row(row).is_storeless;
        for row in cx.table.sample(cx.rng, SEARCH_BATCH, is_candidate) {
            self.membership.ping_for_state(cx, row);
        }
    }
}

/// Records whether the sender of a probe is storeless.
#[cfg(feature = "kv")]
#[inline]
pub(super) fn record<P: Peer>(cx: &mut Cx<'_, P>, from: &Source<'_, P>, is_storeless: bool) {
    let Some(row) = from.row.filter(|_| from.is_known() && cx.config.kv.enabled) else { return };
    // The packet may come from an earlier generation, which was configured differently.
    if cx.table.is_member(row, from.sender) {
        cx.table.set_storeless(row, is_storeless);
    }
}
