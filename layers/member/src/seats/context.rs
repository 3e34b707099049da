//! The member state that the committee's membership management needs.

use gossip_committee::registry::{Client, Registry};
use gossip_committee::{Committee, Faults, Presence};
use gossip_core::{Instant, Node, NodeId, Peer};

pub(crate) struct Cx<'a, P: Peer> {
    pub(crate) node: &'a mut Node<P>,
    pub(crate) now: Instant,
    pub(crate) client: &'a mut Client,
    /// Whether the member has a disk, and is therefore expected to return after a stop.
    pub(crate) has_disk: bool,
    /// Whether any contact is configured, even this member itself.
    pub(crate) has_contacts: bool,
    /// Whether a contact must respond before this member may found a committee.
    pub(crate) awaits_contact: bool,
    /// Whether the member is draining and still has tasks or requests, which may need locks.
    pub(crate) is_finishing_work: bool,
}

impl<P: Peer> Cx<'_, P> {
    pub(super) fn committee(&self) -> &Committee<Registry> {
        self.client.committee()
    }

    pub(super) fn me(&self) -> NodeId {
        self.node.identity().id
    }

    pub(super) fn is_live(&self, id: NodeId) -> bool {
        self.node.members().get(id).is_some_and(|member| member.status.is_live())
    }

    /// Returns whether another seat is live but has not responded to the last roll call.
    pub(super) fn has_unresponsive_seat(&self) -> bool {
        let mut others = self.committee().seats().into_iter().filter(|id| *id != self.me());
        others.any(|id| self.is_live(id) && self.committee().presence(id) == Presence::Absent)
    }

    /// Whether this member can submit commands. In Byzantine mode that requires a key pair.
    pub(super) fn can_sign(&self) -> bool {
        self.committee().faults() == Faults::Crashes || self.client.has_key_pair()
    }
}
