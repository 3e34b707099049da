//! Persists the node's [member record](Node::member_record) in the key journal. The record lists the known members
//! and the broadcasts received so far.

use std::time::Duration;

use gossip_core::internal::NodeJournalExt as _;
use gossip_core::{Instant, Node, Peer};

/// Rate limit for updates caused only by new messages: this delay per byte of the record, or at most 1 kB per second.
const PAUSE_PER_BYTE: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(super) struct MemberRecord {
    bytes: Vec<u8>,
    /// The member table revision that `bytes` reflects.
    revision: u64,
    /// The broadcast revision that `bytes` reflects. It is not checked again before `paused_until`.
    message_revision: (u64, usize),
    paused_until: Instant,
    has_changed: bool,
    /// Whether this member has ever known another one. If not, the journal needs no record.
    is_needed: bool,
    /// The last batch that the journal could drop when the record was appended.
    last_covered_batch: u64,
}

impl MemberRecord {
    /// Captures the record of a node that has just been restored.
    pub(super) fn new<P: Peer>(node: &mut Node<P>, now: Instant) -> Self {
        let is_needed = node.cluster_id().is_some();
        let revision = node.members().revision();
        // The record has changed, because it now includes when the members went missing.
        Self { bytes: node.member_record(now), revision, has_changed: is_needed, is_needed, ..Self::default() }
    }

    /// Updates the record. Returns whether it needs to be appended to the journal.
    pub(super) fn refresh<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> bool {
        let revision = node.members().revision();
        let has_left = || node.members().get(node.identity().id).is_none_or(|me| !me.status.is_live());
        let has_new_messages =
            self.message_revision != node.message_revision() && (now >= self.paused_until || has_left());
        if std::mem::replace(&mut self.revision, revision) != revision || has_new_messages {
            let bytes = node.member_record(now);
            self.message_revision = node.message_revision();
            self.paused_until = now + PAUSE_PER_BYTE * bytes.len() as u32;
            self.has_changed |= bytes != self.bytes;
            self.is_needed |= self.has_changed;
            self.bytes = bytes;
        }
        self.has_changed
    }

    /// Returns the record if the next append must include it, because it changed or because that append truncates the
    /// journal.
    pub(super) fn take(&mut self, last_covered_batch: u64) -> Option<Vec<u8>> {
        let may_be_dropped = std::mem::replace(&mut self.last_covered_batch, last_covered_batch) != last_covered_batch;
        let has_changed = std::mem::take(&mut self.has_changed);
        (has_changed || may_be_dropped && self.is_needed).then(|| self.bytes.clone())
    }
}
