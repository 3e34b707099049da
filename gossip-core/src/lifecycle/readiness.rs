//! Determines when a starting node has synchronised with its cluster.

use super::contact_check::{ContactCheck, Heard};
use super::contacts::Contacts;
use super::initial_sync::{InitialSync, restart_discovery_time};
use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::{Instant, earliest};

/// Fetches the cluster's members and keys, and reports when the node has them. A later partition does not affect
/// readiness.
///
/// A node with no contact other than itself becomes a cluster of one, after a short delay that lets former peers find
/// it. A node whose contacts are all unresponsive is not ready while it is alone. If its only peers are other new
/// nodes, it waits up to `membership.join_timeout` for a contact to respond.
///
/// Members without a key-value store are skipped. If no other live member has a store, the node becomes ready with only
/// its own keys, even if a member that is down has others.
#[derive(Debug)]
pub struct Readiness<P> {
    initial_sync: InitialSync,
    contact_check: ContactCheck<P>,
    /// When to call `advance` next. It is set after an event that may allow progress.
    check_at: Option<Instant>,
}

impl<P: Peer> Readiness<P> {
    /// Starts tracking readiness. Restore the node's state before you call this.
    pub fn new(node: &Node<P>, now: Instant) -> Self {
        let mut readiness = Self::for_member(node, true, now);
        readiness.contact_check.contact_timeout = node.config().membership.join_timeout;
        readiness.initial_sync.sole_contact_wait = restart_discovery_time(node);
        readiness
    }

    /// Returns whether the node has the members, metadata and keys that its cluster had when it joined.
    pub fn is_ready(&self) -> bool {
        self.knows_cluster() && !self.is_stranded()
    }

    /// Records a call to [`Node::join`]. From then on, the node is not ready while it is alone.
    pub fn expect_join(&mut self) {
        self.initial_sync.awaits_join = true;
    }

    /// Handles an event. Call it for every event that the node emits.
    pub fn handle_event(&mut self, node: &Node<P>, now: Instant, event: &Event<P>) {
        let is_own = |addr| node.members().at(addr).is_some_and(|member| member.id == node.identity().id);
        match event {
            Event::Join { contact, .. } if is_own(contact) => {}
            Event::Members(_) | Event::Join { .. } | Event::SeenAt { .. } | Event::Lagged(_) => {
                self.initial_sync.handle_event(event);
                self.contact_check.handle_event(event);
                // Defer the check, because later events from the same packet may report more members.
                self.check_at = self.is_arriving().then_some(now);
            }
            _ => {}
        }
    }

    /// Advances the synchronisation. Call it at [`Self::poll_timeout`], and after contacts are set or resolved.
    pub fn advance(&mut self, node: &mut Node<P>, contacts: &Contacts<P>, now: Instant) {
        self.advance_until(Heard::Some, node, contacts, now);
    }

    /// Returns when to call [`Self::advance`] next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.check_at, self.initial_sync.poll_timeout(), self.contact_check.poll_timeout()])
    }
}

/// Lower-level methods for `gossip-member`, whose committee may need responses from more contacts than readiness does.
#[doc(hidden)]
impl<P: Peer> Readiness<P> {
    /// Starts tracking readiness for a member that may bootstrap a committee. Such a member keeps waiting for its
    /// contacts even if other new nodes find it. Pass `false` for `is_fixed` if the member has no fixed address. Other
    /// nodes cannot find it in that case, so it does not wait to be found.
    pub fn for_member(node: &Node<P>, is_fixed: bool, now: Instant) -> Self {
        Self {
            initial_sync: InitialSync::new(node, is_fixed, now),
            contact_check: ContactCheck::new(node),
            check_at: Some(now),
        }
    }

    /// Advances the synchronisation until this node has heard from as much of the cluster as `wanted` requires. Returns
    /// whether this call changed [`Self::is_stranded`] from true to false.
    pub fn advance_until(&mut self, wanted: Heard, node: &mut Node<P>, contacts: &Contacts<P>, now: Instant) -> bool {
        self.check_at = None;
        self.initial_sync.advance(node, contacts, now);
        if !self.initial_sync.is_discovering() {
            self.contact_check.begin(node, contacts, now);
        }
        let was_stranded = self.is_stranded();
        if self.knows_cluster() {
            self.contact_check.advance(node, contacts, wanted, now);
        }
        was_stranded && !self.is_stranded()
    }

    /// Whether the member is still waiting for contacts or their keys.
    pub fn is_arriving(&self) -> bool {
        !self.knows_cluster() || self.contact_check.poll_timeout().is_some()
    }

    /// Whether the member has found peers and is copying their keys.
    pub fn is_copying(&self) -> bool {
        !self.initial_sync.is_discovering() && !self.initial_sync.is_done()
    }

    /// Whether the member has the keys of its peers, or is a cluster of one.
    pub fn knows_cluster(&self) -> bool {
        self.initial_sync.is_done()
    }

    /// Whether the member has peers, but none of them is known to belong to the existing cluster.
    pub fn is_stranded(&self) -> bool {
        self.contact_check.is_stranded()
    }

    /// Whether the member has found no peer within `membership.join_timeout`.
    pub fn has_failed(&self, node: &Node<P>, now: Instant) -> bool {
        self.initial_sync.has_failed(node, now)
    }

    /// Whether the member has heard from as much of the cluster as `wanted` requires. Returns false, even for
    /// [`Heard::Nobody`], until the member has a peer or is a cluster of one.
    pub fn has_heard(&self, wanted: Heard) -> bool {
        self.contact_check.has_heard(wanted)
    }

    /// Schedules a check of the contacts. Call it when you require responses from more of them than before.
    pub fn resume(&mut self, now: Instant) {
        self.contact_check.resume(now);
    }
}
