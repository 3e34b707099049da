//! Replaces connections that have died without a reset.
//!
//! A NAT rebinding, a changed address or a crashed peer leaves a connection silent, and the transport needs at least ten
//! seconds to notice. If none of a peer's connections responds to a check, the peer is therefore dialled again. A peer
//! that is merely slow looks the same, so the number of needless redials is limited.

use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};

use libp2p_swarm::ConnectionId;

use super::Links;
use super::backoff::Backoff;
use super::dialling::DialFault;
use crate::peer::Libp2pPeer;

/// Maximum number of redials that are in progress, or have been needless within [`REDIAL_WINDOW`].
const MAX_REDIALS: usize = 16;
const REDIAL_WINDOW: Duration = Duration::from_secs(60);
/// A peer with this many connections is not redialled. Dead ones close when their checks time out.
const MAX_CONNECTIONS: usize = 8;

#[derive(Default)]
pub(super) struct Recovery {
    /// The peers that may have checks in progress.
    watched: HashSet<Libp2pPeer>,
    /// The redials that count against the limit, with their start times, oldest first.
    redials: VecDeque<(ConnectionId, Instant)>,
}

impl Links {
    /// Schedules a redial for the case that no connection responds to its check.
    pub(super) fn watch_checks(&mut self, now: Instant, peer: Libp2pPeer) {
        self.recovery.watched.insert(peer);
        self.plan_by(now + self.check_timeout());
    }

    /// Dials the peers whose connections have all failed their checks.
    pub(super) fn plan_redials(&mut self, now: Instant) {
        self.recovery.redials.retain(|(_, began)| now - *began < REDIAL_WINDOW);
        for peer in std::mem::take(&mut self.recovery.watched) {
            let Some(overdue_at) = self.overdue_at(peer).filter(|_| self.is_used(peer)) else { continue };
            let Some(link) = self.links.get(&peer) else { continue };
            let due = link.backoff.map_or(overdue_at, |backoff| backoff.until.max(overdue_at));
            let may_dial = link.dial.is_none() && link.connections.len() < MAX_CONNECTIONS;

            self.recovery.watched.insert(peer);
            if now < due {
                self.plan_by(due);
            } else if may_dial && self.recovery.redials.len() < MAX_REDIALS {
                self.dial_peer(now, peer);
                let dial = self.links.get(&peer).and_then(|link| link.dial);
                self.recovery.redials.extend(dial.map(|id| (id, now)));
            } else {
                self.plan_by(now + self.probe_interval);
            }
        }
    }

    /// Handles a new connection, and returns whether it was a redial. It takes over unless an old one has responded.
    pub(super) fn handle_redial_connected(&mut self, now: Instant, peer: Libp2pPeer, id: ConnectionId) -> bool {
        if !self.recovery.redials.iter().any(|(redial, _)| *redial == id) {
            return false;
        }
        if !self.settle_redial(now, peer, id) {
            self.close_if_spare(peer, id);
            return true;
        }

        if self.current(peer).is_some_and(|current| current.checked_at.is_some()) {
            self.switch_to(peer, id);
        }
        if self.pool.is_limited(now) {
            // Otherwise working connections would be evicted to make up for the dead ones.
            self.close_overdue(now, peer);
        }
        true
    }

    /// Handles a failed dial, which may have been a redial. The packets of the old connections stay queued.
    pub(super) fn handle_redial_failure(&mut self, now: Instant, peer: Libp2pPeer, id: ConnectionId, fault: DialFault) {
        if self.settle_redial(now, peer, id)
            && let Some(link) = self.links.get_mut(&peer)
        {
            link.dials_in_background |= fault == DialFault::Unreachable;
        }
    }

    /// Closes the connections that have not responded to their checks in time. The caller must have evidence that the
    /// peer is responsive, such as a completed handshake, because other behaviours may use these connections too.
    pub(super) fn close_overdue(&mut self, now: Instant, peer: Libp2pPeer) {
        let timeout = self.check_timeout();
        let is_overdue = |id: &ConnectionId| {
            self.pool.connections.get(id).and_then(|it| it.checked_at).is_some_and(|at| now - at >= timeout)
        };
        let connections = self.links.get(&peer).into_iter().flat_map(|link| &link.connections);
        for id in connections.copied().filter(is_overdue).collect::<Vec<_>>() {
            self.handle_dead(now, id);
        }
    }

    /// Returns whether a dial that has ended was a necessary redial. If so, it no longer counts against the limit, and
    /// the peer's backoff delays the next one until a packet arrives.
    fn settle_redial(&mut self, now: Instant, peer: Libp2pPeer, id: ConnectionId) -> bool {
        let Some(place) = self.recovery.redials.iter().position(|(redial, _)| *redial == id) else { return false };
        let Some(link) = self.links.get_mut(&peer) else { return false };
        let (_, began) = self.recovery.redials[place];
        let mut connections = link.connections.iter().filter_map(|id| self.pool.connections.get(id));
        if connections.any(|it| it.opened < began && it.checked_at.is_none_or(|at| at > began)) {
            return false;
        }

        self.recovery.redials.remove(place);
        link.backoff = Some(Backoff::after(link.backoff, now, self.max_pause));
        true
    }

    /// Returns when all of a peer's connections will have failed their checks, unless one responds.
    fn overdue_at(&self, peer: Libp2pPeer) -> Option<Instant> {
        let connections = self.links.get(&peer)?.connections.iter().filter_map(|id| self.pool.connections.get(id));
        let checks: Option<Vec<Instant>> = connections.map(|it| it.checked_at).collect();
        Some(checks?.into_iter().max()? + self.check_timeout())
    }

    /// The time within which a working connection responds to a check. It grows on a slow machine or link.
    fn check_timeout(&self) -> Duration {
        self.probe_timeout.max(self.pool.dial_time)
    }
}
