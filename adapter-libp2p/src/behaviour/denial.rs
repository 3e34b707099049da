//! Denies connections that exceed the budget, or that would take a slot that is reserved for members.
//!
//! Returning `ConnectionDenied` is only safe for the first field of a composed behaviour. Earlier fields have already
//! recorded the connection, and request-response and gossipsub would keep routing messages to it forever. A denied
//! connection is therefore established and immediately closed, which the swarm reports to all behaviours.

use std::collections::HashSet;
use std::time::Instant;

use libp2p_identity::PeerId;
use libp2p_swarm::behaviour::{ConnectionEstablished, DialFailure};
use libp2p_swarm::{CloseConnection, ConnectionId, DialError, FromSwarm, ToSwarm};

use super::Behaviour;
use crate::handler::Dialler;
use crate::links::{DialFault, Links};
use crate::peer::Libp2pPeer;

#[derive(Default)]
pub(super) struct Denials {
    /// Denied connections that the swarm has not closed yet. They are never added to the links.
    pub(super) closing: HashSet<ConnectionId>,
    /// Peers that another behaviour is dialling. It will send its queued requests over the first connection to that
    /// peer, regardless of who has opened it.
    pub(super) awaited: HashSet<Libp2pPeer>,
}

impl Denials {
    /// Tracks connections and dials. Returns whether the event concerns a denied connection.
    pub(super) fn on_swarm_event(&mut self, event: &FromSwarm<'_>, links: &Links) -> bool {
        match *event {
            FromSwarm::ConnectionEstablished(established) => {
                self.stop_awaiting(Some(established.peer_id));
                self.closing.contains(&established.connection_id)
            }
            FromSwarm::ConnectionClosed(closed) => {
                self.stop_awaiting(Some(closed.peer_id));
                self.closing.remove(&closed.connection_id)
            }
            // The swarm skips a duplicate dial, so its behaviour depends on the one that is in progress.
            FromSwarm::DialFailure(DialFailure {
                error: DialError::DialPeerConditionFalse(_),
                peer_id,
                connection_id,
            }) => {
                let peer = peer_id.and_then(|peer| Libp2pPeer::try_from(peer).ok());
                self.awaited
                    .extend(peer.filter(|peer| !links.is_own_dial(connection_id) && !links.is_connected(*peer)));
                false
            }
            FromSwarm::DialFailure(failure) => {
                self.stop_awaiting(failure.peer_id);
                self.closing.remove(&failure.connection_id)
            }
            FromSwarm::ListenFailure(failure) => self.closing.remove(&failure.connection_id),
            _ => false,
        }
    }

    fn stop_awaiting(&mut self, peer: Option<PeerId>) {
        if let Some(Ok(peer)) = peer.map(Libp2pPeer::try_from) {
            self.awaited.remove(&peer);
        }
    }
}

impl Behaviour {
    pub(super) fn must_deny(&self, connection: ConnectionId, peer: Libp2pPeer, dialler: Dialler) -> bool {
        let is_needed_by_others = dialler == Dialler::OtherBehaviour || self.denials.awaited.contains(&peer);
        if is_needed_by_others || self.protected.contains(&peer.into()) || self.driver.is_none() {
            return false;
        }

        let now = Instant::now();
        let is_reserved = dialler == Dialler::Peer && self.links.displaces_members(now, peer, self.is_member(peer));
        is_reserved || (self.settings.admission.admits(&peer) && !self.links.admits(now, connection))
    }

    /// Closes a denied connection. If this behaviour has dialled it, the dial counts as failed.
    pub(super) fn close_denied(&mut self, established: ConnectionEstablished<'_>) {
        let ConnectionEstablished { peer_id, connection_id, endpoint, .. } = established;
        self.counters.refused_full.count();
        self.actions.push_front(ToSwarm::CloseConnection { peer_id, connection: CloseConnection::One(connection_id) });

        let Ok(peer) = Libp2pPeer::try_from(peer_id) else { return };
        let now = Instant::now();
        self.links.handle_denied(now, peer, self.collision_with(peer_id));
        if endpoint.is_dialer() {
            // A lookup only needs the handshake, which has identified the peer.
            self.contacts.handle_connected(&mut self.links, connection_id, peer);
            self.links.handle_dial_failure(now, Some(peer), connection_id, DialFault::Busy);
        }
    }
}
