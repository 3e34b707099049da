//! Decides whether a JOIN may merge two clusters. Addresses are reused, so a foreign member may respond.
//!
//! Only a JOIN to a contact merges. It does so if no member was ever seen there, if this node is alone, or if the
//! response shows that both belong together: by a known member's id, or for a name by the keyring.

use super::AddressBook;
use super::entry::{Entry, State};
use crate::peer::Peer;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Merge {
    Never,
    /// Only if a member responds that is in the table, or was there before this node's restart.
    IfKnown,
    Always,
}

impl<P: Peer> AddressBook<P> {
    /// The value for any JOIN to this address.
    pub(in crate::membership) fn least_merge(&self, addr: &P) -> Merge {
        let is_new_contact = self.get(addr).is_some_and(|entry| entry.is_named() && entry.state == State::Unmet);
        if is_new_contact { Merge::Always } else { Merge::Never }
    }

    /// The value for a JOIN that looks for a missing contact.
    pub(super) fn merge_for_contact(&self, entry: &Entry, is_alone: bool) -> Merge {
        if is_alone || self.has_keyring && entry.source.is_name() { Merge::Always } else { Merge::IfKnown }
    }
}
