//! Keeps peers outside the cluster from displacing its connections.
//!
//! An *outsider* is a peer that is not admitted, or a *stranger*: one that is admitted, but has turned out not to run
//! gossip. Until a peer that is not a member sends a packet, it is *unknown*. The closing handshake identifies strangers.

use std::time::Instant;

use libp2p_core::Endpoint;
use libp2p_swarm::ConnectionId;

use super::swarm_limit::Denied;
use super::{Links, close};
use crate::limits::Limit;
use crate::peer::Libp2pPeer;

impl Links {
    /// Sets the number of live members, not counting this node.
    pub(crate) fn set_peers(&mut self, peers: usize) {
        self.pool.peers = peers;
    }

    /// Handles a connection that the swarm has denied at its limit. `is_wanted` means that the peer is a member, or that
    /// this behaviour has dialled it.
    pub(crate) fn handle_swarm_limit(&mut self, now: Instant, limit: Limit, peer: Libp2pPeer, is_wanted: bool) {
        let denied = if self.is_outsider(now, peer, is_wanted) {
            Denied::Outsider
        } else if self.is_connected(peer) {
            Denied::Connected
        } else if is_wanted {
            Denied::Member
        } else {
            Denied::Unknown
        };
        self.pool.handle_swarm_limit(now, limit, denied);
        self.plan_at = Some(now);
    }

    /// Whether an inbound connection must be denied, because an outsider would take a reserved slot.
    pub(crate) fn displaces_members(&self, now: Instant, peer: Libp2pPeer, is_member: bool) -> bool {
        self.is_outsider(now, peer, is_member) && self.is_next_slot_reserved(now)
    }

    /// Whether the swarm has free slots for inbound connections, all of which are reserved for gossip.
    pub(super) fn is_next_slot_reserved(&self, now: Instant) -> bool {
        let Some((limit, share)) = self.pool.swarm_limit.share_of_outsiders(now, self.pool.peers) else { return false };
        let counted = self.pool.connections.values().filter(|it| limit.applies_to(it.endpoint));
        let outsiders = counted.clone().filter(|it| it.is_unknown || self.pool.is_outsider(it)).count();
        // A full swarm makes its own decision, which may be to let the peer bypass the limit.
        limit.applies_to(Endpoint::Listener) && counted.count() < limit.max && outsiders >= share
    }

    /// Closes a connection that has taken a reserved slot, if its peer has turned out to be a stranger.
    pub(super) fn end_probation(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.pool.connections.get_mut(&id) else { return };
        if connection.is_stranger() && std::mem::take(&mut connection.is_on_probation) {
            connection.dismiss(now);
            self.actions.push_back(close(connection.peer, id));
            self.pool.swarm_limit.add_stranger(now, connection.peer);
        }
    }

    fn is_outsider(&self, now: Instant, peer: Libp2pPeer, is_member: bool) -> bool {
        !self.admission.admits(&peer) || (!is_member && self.pool.swarm_limit.is_stranger(now, &peer))
    }
}
