//! Tells when a member that has started knows its cluster.

use super::arrival::Arrival;
use super::contact_check::{ContactCheck, Heard};
use super::contacts::Contacts;
use crate::event::Event;
use crate::node::Node;
use crate::peer::Peer;
use crate::time::{Instant, earliest};

/// Fetches the cluster's members and keys, and tells when they are here. A later partition does not end readiness.
///
/// A node without another contact than itself is a cluster of one, after a moment in which former members can find it.
/// A node whose contacts are all silent is not ready while it is alone. If only new members have found it, it waits
/// `membership.join_timeout` for a contact.
#[derive(Debug)]
pub struct Readiness<P> {
    arrival: Arrival,
    contact_check: ContactCheck<P>,
    /// Set after an event that may allow the next step.
    check_at: Option<Instant>,
}

impl<P: Peer> Readiness<P> {
    /// Begins the wait. Restore the node first.
    pub fn new(node: &Node<P>, now: Instant) -> Self {
        let mut readiness = Self::for_member(node, true, now);
        let config = &node.config().membership;
        readiness.contact_check.patience = config.join_timeout;
        // After a quick restart nobody misses the contact. Its cluster finds it by a probe, and then compares the members.
        readiness.arrival.sole_contact_wait = (config.probe_interval + config.sync_pause()) * 2;
        readiness
    }

    /// Whether the node has the members, their metadata and the keys that its cluster had when they met.
    pub fn is_ready(&self) -> bool {
        self.knows_cluster() && !self.is_stranded()
    }

    /// Tells of a call of [`Node::join`]. From now on the node is not ready while it is alone.
    pub fn expect_join(&mut self) {
        self.arrival.awaits_join = true;
    }

    /// Call it with every event of the node.
    pub fn handle_event(&mut self, node: &Node<P>, now: Instant, event: &Event<P>) {
        let is_own = |addr| node.members().at(addr).is_some_and(|member| member.id == node.identity().id);
        match event {
            Event::Join { contact, .. } if is_own(contact) => {}
            Event::Members(_) | Event::Join { .. } | Event::SeenAt { .. } | Event::Lagged(_) => {
                self.arrival.handle_event(event);
                self.contact_check.handle_event(event);
                // The events that follow belong to the same packet, and may tell of more members.
                self.check_at = self.is_arriving().then_some(now);
            }
            _ => {}
        }
    }

    /// Takes the next steps. Call it at [`Self::poll_timeout`], and after contacts were set or resolved.
    pub fn advance(&mut self, node: &mut Node<P>, contacts: &Contacts<P>, now: Instant) {
        self.advance_until(Heard::Some, node, contacts, now);
    }

    /// The next time to call [`Self::advance`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.check_at, self.arrival.poll_timeout(), self.contact_check.poll_timeout()])
    }
}

/// The single steps, for `gossip-member`. Its committee may need more contacts than readiness does.
#[doc(hidden)]
impl<P: Peer> Readiness<P> {
    /// A whole member may found a committee. So new members that have found it never replace its silent contacts.
    /// Nobody looks for a node whose address is not fixed, so it does not wait to be found.
    pub fn for_member(node: &Node<P>, is_fixed: bool, now: Instant) -> Self {
        Self { arrival: Arrival::new(node, is_fixed, now), contact_check: ContactCheck::new(node), check_at: Some(now) }
    }

    /// Returns whether this call has ended [`Self::is_stranded`].
    pub fn advance_until(&mut self, wanted: Heard, node: &mut Node<P>, contacts: &Contacts<P>, now: Instant) -> bool {
        self.check_at = None;
        self.arrival.advance(node, contacts, now);
        if !self.arrival.is_meeting() {
            self.contact_check.begin(node, contacts, now);
        }
        let was_stranded = self.is_stranded();
        if self.knows_cluster() {
            self.contact_check.advance(node, contacts, wanted, now);
        }
        was_stranded && !self.is_stranded()
    }

    /// Whether the member still waits for contacts, or for their keys.
    pub fn is_arriving(&self) -> bool {
        !self.knows_cluster() || self.contact_check.poll_timeout().is_some()
    }

    /// Whether the member has met others, and copies their keys.
    pub fn is_copying(&self) -> bool {
        !self.arrival.is_meeting() && !self.arrival.is_done()
    }

    /// Whether the member has the keys of those that it has met, or is a cluster of one.
    pub fn knows_cluster(&self) -> bool {
        self.arrival.is_done()
    }

    /// Whether the member has company, but none that is known to be the cluster.
    pub fn is_stranded(&self) -> bool {
        self.contact_check.is_stranded()
    }

    /// Whether the member has met nobody within `membership.join_timeout`.
    pub fn has_failed(&self, node: &Node<P>, now: Instant) -> bool {
        self.arrival.has_failed(node, now)
    }

    /// It is false for [`Heard::Nobody`] until the member has company or is a cluster of one.
    pub fn has_heard(&self, wanted: Heard) -> bool {
        self.contact_check.has_heard(wanted)
    }

    /// Plans a check, because more contacts are wanted than before.
    pub fn resume(&mut self, now: Instant) {
        self.contact_check.resume(now);
    }
}
