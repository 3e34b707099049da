//! Decides what a node does after another member refuses to give it the cluster key.
//!
//! If the refusal is based on a newer access list, the node's key has been retired, and anyone still using that key may
//! have been expelled. The node is then *rejected*: it neither uses nor shares a key until it obtains a list that is at
//! least as new as the *refusing list*, the one on which the refusal is based. Finding peers that still use the old key
//! does not lift the rejection, because they may have been expelled too.
//!
//! The admin signs the header of the refusing list, but not the refusal. Two kinds of refusal therefore do not cause a
//! rejection:
//!
//! - A refusal that depends on the responder's clock, unless this node's clock confirms it.
//! - A refusal based on a *rival* list, which was signed concurrently with this node's list and does not retire this
//!   node's key. A header does not name the retired keys, so the node itself can dismiss a refusal only if its own
//!   list's number is at least as high as the refusing list's. Otherwise the node relies on the responder, which
//!   answers `Same` (no objection) instead of refusing if the responder's list has not retired the requester's key.

use super::crypto::KeyHash;
use super::exchange::PacketContext;
use super::list::{List, ListHead};
use super::state::Access;
use super::{Refusal, unix_seconds};
use crate::lane::Lane;
use crate::peer::Peer;

/// Records the newest access list under which a member has refused to give this node the cluster key.
pub(super) struct Rejection<P> {
    head: ListHead,
    sender: (P, Lane),
    /// The key that this node had when it was last refused, or zeros if it had none.
    refused_key: KeyHash,
}

impl<P: Peer> Access<P> {
    /// Handles a member's refusal to share the cluster key. `head` is the header of that member's access list, and the
    /// caller has verified its signature.
    pub(super) fn handle_refusal(&mut self, context: &PacketContext<'_, P>, head: ListHead, refusal: Refusal) {
        if self.list().is_some_and(|own| own.head.number >= head.number) {
            return;
        }
        if !self.is_conclusive(&head, refusal, unix_seconds(context.unix_ms)) {
            // Report the refusal, but do not overwrite the reason for an existing rejection.
            if self.rejection.is_none() || self.refusal.is_none() {
                self.refusal = Some(refusal);
            }
            return;
        }

        self.refusal = Some(refusal);
        let refused_key = self.key_hash();
        match &mut self.rejection {
            Some(newer) if newer.head.number > head.number => newer.refused_key = refused_key,
            slot => *slot = Some(Rejection { head, sender: (context.from.clone(), context.lane), refused_key }),
        }
    }

    /// Whether a refusal holds even if its sender's clock is wrong. `unix_secs` is this node's Unix time in seconds.
    fn is_conclusive(&self, head: &ListHead, refusal: Refusal, unix_secs: u32) -> bool {
        match refusal {
            Refusal::Closed => true,
            Refusal::Expired => (1..=head.date.max(unix_secs)).contains(&self.card.entry.invite.expires),
            Refusal::NoDate => false,
        }
    }

    /// Handles a `Same` response, which means that the responder does not object to this node's cluster key.
    ///
    /// A rejected node may later obtain a list with a lower number than the refusing list. If the member that sent the
    /// refusal answers `Same` for the obtained list's key, neither list supersedes the other: they were signed
    /// concurrently. The rejection is then cleared.
    pub(super) fn handle_same(&mut self, from: &P) {
        let key = self.key_hash();
        if self.rejection.take_if(|it| it.sender.0 == *from && it.refused_key != key).is_some() {
            self.refusal = None;
        }
    }

    /// Clears the recorded refusal after this node has obtained `list`, unless `list` is older than the access list
    /// under which the node was refused.
    ///
    /// Receiving a rival (concurrently signed) list does not change this node's key. A rival clears the refusal only if
    /// it is the refusing list or a successor of it. In that case, the refusal is known to have come from a concurrent
    /// change.
    pub(super) fn review_refusal(&mut self, list: &List, is_rival: bool) {
        let lifted = self
            .rejection
            .take_if(|it| if is_rival { list.covers(&it.head) } else { list.head.number >= it.head.number });

        // If `list` was made concurrently with the refusing list, merging the two lists will expel this node. Keep
        // reporting the refusal in that case.
        let is_still_refused = self.has_started() && lifted.is_some_and(|it| !list.covers(&it.head));
        if self.rejection.is_none() && !is_still_refused {
            self.refusal = None;
        }
    }

    /// Returns the address and lane of the member that rejected this node. That member is known to have had a newer
    /// list.
    pub(crate) fn rejected_by(&self) -> Option<(P, Lane)> {
        self.rejection.as_ref().map(|rejection| rejection.sender.clone())
    }
}
