//! Chooses among several connections to one peer.
//!
//! Packets use the connection on which the peer was last heard. If replies stop, all of the peer's connections are
//! checked, and the first one to respond takes over. That happens well before the node would declare the peer down.

use std::time::Instant;

use libp2p_swarm::ConnectionId;

use super::{Links, close, notify};
use crate::handler::Command;
use crate::peer::Libp2pPeer;

/// Number of rounds without a reply after which the connections are checked. Not every packet has a reply, but the
/// node repeats those that need one.
const OVERDUE_ROUNDS: u32 = 3;

/// The packets sent since the last one was received, counted in rounds that are half a probe timeout apart.
#[derive(Clone, Copy)]
pub(super) struct Silence {
    rounds: u32,
    last_round: Instant,
    /// Whether the next connection to pass its check takes over.
    is_checking: bool,
}

impl Links {
    /// Switches outgoing packets to the connection that has just received a packet.
    pub(crate) fn handle_received(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.pool.connections.get_mut(&id) else { return };
        let peer = connection.peer;
        let is_first_packet = connection.received.is_none();
        connection.handle_received(now);

        let Some(link) = self.links.get_mut(&peer) else { return };
        link.backoff = None;
        link.collision = None;
        let Some(place) = link.connections.iter().position(|open| *open == id) else { return };
        if place == 0 {
            link.silence = None;
            return;
        }
        // If both ends switched on every packet, they could alternate between two working connections forever.
        let last_heard = self.pool.connections.get(&link.connections[0]).and_then(|current| current.received);
        if is_first_packet || last_heard.is_none_or(|at| now - at >= self.probe_interval) {
            self.switch_to(peer, id);
        }
    }

    /// Handles a connection that has passed its check.
    pub(crate) fn handle_alive(&mut self, id: ConnectionId) {
        let Some(peer) = self.pool.connections.get(&id).map(|connection| connection.peer) else { return };
        if self.links.get(&peer).and_then(|link| link.silence).is_some_and(|silence| silence.is_checking) {
            self.switch_to(peer, id);
        }
    }

    /// Closes a connection that a lookup has just opened, if the peer has another one that will stay.
    pub(crate) fn close_if_spare(&mut self, peer: Libp2pPeer, id: ConnectionId) {
        let Some(link) = self.links.get(&peer) else { return };
        let others = link.connections.iter().filter(|other| **other != id);
        let mut others =
            others.filter_map(|other| self.pool.connections.get(other)).filter(|it| it.closing_since.is_none());
        let Some(other) = others.next() else { return };

        // An unused inbound connection may be the peer's own lookup, which the peer is about to close as well.
        let will_stay = other.is_own || other.received.is_some();
        let may_hang = link.silence.is_some_and(|silence| silence.rounds >= OVERDUE_ROUNDS);
        if (will_stay && !may_hang) || others.next().is_some() {
            self.actions.push_back(close(peer, id));
            self.detach(peer, id);
        }
    }

    /// Records a packet for a connected peer, and checks its connections if a reply is overdue.
    pub(super) fn handle_sent(&mut self, now: Instant, peer: Libp2pPeer) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        let Some(silence) = link.silence.as_mut().filter(|it| now - it.last_round <= self.probe_interval) else {
            link.silence = Some(Silence { rounds: 1, last_round: now, is_checking: false });
            return;
        };
        if now - silence.last_round < self.probe_timeout / 2 {
            return;
        }

        silence.rounds = silence.rounds.wrapping_add(1);
        silence.last_round = now;
        if silence.rounds.is_multiple_of(OVERDUE_ROUNDS) && link.connections.len() > 1 {
            silence.is_checking = true;
            self.actions.extend(link.connections.iter().map(|id| notify(peer, *id, Command::Check)));
        }
    }

    fn switch_to(&mut self, peer: Libp2pPeer, id: ConnectionId) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        let Some(place) = link.connections.iter().position(|open| *open == id) else { return };
        link.silence = None;
        if place > 0 {
            link.connections[..=place].rotate_right(1);
            self.actions.extend(link.assign_outbox(peer));
        }
    }
}
