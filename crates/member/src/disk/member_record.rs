//! Keeps the node's [member record](Node::member_record) in the journal of keys.

use gossip_core::{Instant, Node, Peer};

#[derive(Debug, Default)]
pub(super) struct MemberRecord {
    bytes: Vec<u8>,
    /// The revision of the member table that the bytes describe.
    revision: u64,
    has_changed: bool,
    /// Whether the member has ever known another one. If not, the journal needs no record.
    is_needed: bool,
    /// The last batch that the journal could drop when the record was appended.
    last_covered_batch: u64,
}

impl MemberRecord {
    /// Takes the record of a node that has just been restored.
    pub(super) fn new<P: Peer>(node: &mut Node<P>, now: Instant) -> Self {
        let is_needed = node.cluster_id().is_some();
        let revision = node.members().revision();
        // The record now says since when the members are missing.
        Self { bytes: node.member_record(now), revision, has_changed: is_needed, is_needed, last_covered_batch: 0 }
    }

    /// Brings the record up to date. Returns whether the journal lacks it.
    pub(super) fn refresh<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        let revision = node.members().revision();
        if std::mem::replace(&mut self.revision, revision) != revision {
            let bytes = node.member_record(now);
            self.has_changed |= bytes != self.bytes;
            self.is_needed |= self.has_changed;
            self.bytes = bytes;
        }
        self.has_changed
    }

    /// Returns the record if the next append needs it: it has changed, or that append drops more old batches.
    pub(super) fn take(&mut self, last_covered_batch: u64) -> Option<Vec<u8>> {
        let may_be_dropped = std::mem::replace(&mut self.last_covered_batch, last_covered_batch) != last_covered_batch;
        let has_changed = std::mem::take(&mut self.has_changed);
        (has_changed || may_be_dropped && self.is_needed).then(|| self.bytes.clone())
    }
}
