//! Decides whether a join request may merge two clusters. Addresses get reused, so the node that responds may belong to
//! an unrelated cluster.
//!
//! Only a join to a contact (seed node) can merge clusters, and only in one of these cases:
//!
//! - No member has ever been seen at the contact's address.
//! - This node has no peers.
//! - The response shows that both nodes belong to the same cluster: either the responder has a known member id, or its
//!   address came from a DNS name and it has the same keyring.

use super::AddressBook;
use super::entry::{Entry, State};
use crate::peer::Peer;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Merge {
    Never,
    /// Merge only if the responder is in the member table, or was before this node restarted.
    IfKnown,
    Always,
}

impl<P: Peer> AddressBook<P> {
    /// Returns the minimum merge policy for a join request to this address. It is `Always` for a contact (seed node) at
    /// which no member has been seen yet, and `Never` otherwise.
    pub(in crate::membership) fn min_merge(&self, addr: &P) -> Merge {
        let is_new_contact = self.get(addr).is_some_and(|entry| entry.is_named() && entry.state == State::Unseen);
        if is_new_contact { Merge::Always } else { Merge::Never }
    }

    /// Returns the merge policy for retrying a missing contact (seed node). The two clusters may merge either
    /// unconditionally, or only if the responder is a known member.
    pub(super) fn merge_for_contact(&self, entry: &Entry, is_alone: bool) -> Merge {
        if is_alone || self.has_keyring && entry.source.is_name() { Merge::Always } else { Merge::IfKnown }
    }
}
