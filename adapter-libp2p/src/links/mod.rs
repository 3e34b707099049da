//! The packets queued for each peer, and the connection that sends them. This state machine does not read the clock.

mod backoff;
mod pool;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use asynchronous_codec::Bytes;
use gossip_core::Lane;
use gossip_core::config::MembershipConfig;
use gossip_handle::TransportCounters;
use libp2p_swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p_swarm::{CloseConnection, ConnectionId, NotifyHandler, ToSwarm};

use self::backoff::Backoff;
use self::pool::{Connection, Pool};
use crate::config::Config;
use crate::event::Action;
use crate::handler::{Command, Verdict};
use crate::outbox::Outbox;
use crate::peer::Libp2pPeer;

/// Number of probe intervals for which packets stay queued while either end is at its connection limit.
const BUSY_INTERVALS: u32 = 3;
/// Interval between sweeps for peers that can be forgotten.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The peers that are connected, have queued packets, or recently failed to be dialled.
pub(crate) struct Links {
    links: HashMap<Libp2pPeer, Link>,
    pool: Pool,
    /// Peers that have queued packets but no connection or dial, longest waiting first.
    waiting: VecDeque<Libp2pPeer>,
    limits: [usize; 2],
    probe_interval: Duration,
    max_pause: Duration,
    counters: Arc<TransportCounters>,
    plan_at: Option<Instant>,
    sweep_at: Option<Instant>,
    actions: VecDeque<Action>,
    /// Peers to report to the node as unreachable.
    pub(crate) unreached: Vec<Libp2pPeer>,
}

struct Link {
    outbox: Arc<Outbox>,
    /// The first connection has the outbox.
    connections: Vec<ConnectionId>,
    dial: Option<ConnectionId>,
    is_waiting: bool,
    backoff: Option<Backoff>,
    /// Whether the last dial failed without being retried.
    is_unreachable: bool,
}

/// Why a dial did not produce a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DialFault {
    /// Another behaviour is dialling the peer.
    Duplicate,
    /// One of the two ends is at its connection limit.
    Busy,
    Unreachable,
}

/// Why a connection has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    Idle,
    /// This swarm was told to close it.
    Local,
    /// The peer or the network has closed it.
    Remote,
}

impl Links {
    pub(crate) fn new(config: &Config, membership: &MembershipConfig, counters: Arc<TransportCounters>) -> Self {
        Self {
            links: HashMap::new(),
            pool: Pool::new(config.max_connections, membership.probe_interval),
            waiting: VecDeque::new(),
            limits: [config.max_queued_datagrams, config.max_queued_frames],
            probe_interval: membership.probe_interval,
            max_pause: membership.reconnect_interval.min(membership.join_timeout / 2),
            counters,
            plan_at: None,
            sweep_at: None,
            actions: VecDeque::new(),
            unreached: Vec::new(),
        }
    }

    /// Queues a packet. A peer that is not connected is dialled as soon as the budget and its back-off allow.
    pub(crate) fn send(&mut self, now: Instant, to: Libp2pPeer, lane: Lane, packet: &[u8]) {
        let link = self.links.entry(to).or_insert_with(|| Link::new(self.limits));
        let dropped = link.outbox.push(lane, Bytes::copy_from_slice(packet));
        match lane {
            Lane::Datagram => self.counters.datagrams_unqueued.add(dropped),
            Lane::Stream => self.counters.frames_unqueued.add(dropped),
        }
        if link.is_unreachable && link.backoff.is_some_and(|backoff| now < backoff.until) {
            self.unreached.push(to);
        }
        match link.connections.first().and_then(|id| self.pool.connections.get_mut(id)) {
            Some(connection) => connection.used = now,
            None => self.enqueue(now, to),
        }
    }

    /// Dials immediately, and counts the connection as belonging to this behaviour.
    pub(crate) fn dial(&mut self, opts: DialOpts) {
        self.pool.dials.insert(opts.connection_id(), None);
        self.actions.push_back(ToSwarm::Dial { opts });
    }

    /// Clears a peer's backoff, because the next dial may have a different result.
    pub(crate) fn retry(&mut self, now: Instant, peer: Libp2pPeer) {
        if self.links.get_mut(&peer).and_then(|link| link.backoff.take()).is_some() {
            self.plan_at = Some(now);
        }
    }

    pub(crate) fn set_protected(&mut self, peer: Libp2pPeer, is_protected: bool) {
        let connections = self.links.get(&peer).into_iter().flat_map(|link| &link.connections);
        self.actions.extend(connections.map(|id| notify(peer, *id, Command::Protect(is_protected))));
    }

    pub(crate) fn is_own_dial(&self, connection: ConnectionId) -> bool {
        self.pool.dials.contains_key(&connection)
    }

    pub(crate) fn is_connected(&self, peer: Libp2pPeer) -> bool {
        self.links.get(&peer).is_some_and(|link| !link.connections.is_empty())
    }

    /// Whether packets are waiting for a connection to the peer.
    pub(crate) fn awaits(&self, peer: Libp2pPeer) -> bool {
        self.links.get(&peer).is_some_and(|link| link.connections.is_empty() && link.outbox.has_packets())
    }

    /// The connected peers, if connections are limited.
    pub(crate) fn preferred(&self, now: Instant) -> HashSet<Libp2pPeer> {
        if !self.pool.is_limited(now) {
            return HashSet::new();
        }
        self.pool.connections.values().map(|connection| connection.peer).collect()
    }

    pub(crate) fn admits(&self, now: Instant, connection: ConnectionId) -> bool {
        self.pool.admits(now, connection)
    }

    /// Adopts the limit at which the swarm denied a connection as the budget.
    pub(crate) fn handle_swarm_limit(&mut self, now: Instant, limit: usize) {
        self.pool.handle_swarm_limit(now, limit);
        self.plan_at = Some(now);
    }

    pub(crate) fn handle_connected(&mut self, now: Instant, peer: Libp2pPeer, id: ConnectionId) {
        self.pool.handle_connected(now, peer, id);
        self.plan_at = Some(now);

        let link = self.links.entry(peer).or_insert_with(|| Link::new(self.limits));
        link.dial.take_if(|dial| *dial == id);
        link.is_unreachable = false;
        link.connections.push(id);
        if link.connections.len() == 1 {
            self.actions.extend(link.assign_outbox(peer));
        }
        if std::mem::take(&mut link.is_waiting) {
            self.waiting.retain(|waiting| *waiting != peer);
        }
    }

    /// Switches outgoing packets to the connection that has just received a packet.
    pub(crate) fn handle_received(&mut self, now: Instant, id: ConnectionId) {
        let Some(connection) = self.pool.connections.get_mut(&id) else { return };
        let peer = connection.peer;
        let is_first_packet = connection.received.is_none();
        connection.handle_received(now);

        let Some(link) = self.links.get_mut(&peer) else { return };
        link.backoff = None;
        let Some(place @ 1..) = link.connections.iter().position(|open| *open == id) else { return };
        // If both ends switched on every packet, they could alternate between two working connections forever.
        let last_heard = self.pool.connections.get(&link.connections[0]).and_then(|current| current.received);
        if is_first_packet || last_heard.is_none_or(|at| now - at >= self.probe_interval) {
            link.connections[..=place].rotate_right(1);
            self.actions.extend(link.assign_outbox(peer));
        }
    }

    /// Records that the peer is about to close a connection.
    pub(crate) fn handle_closing(&mut self, now: Instant, id: ConnectionId) {
        if let Some(connection) = self.pool.connections.get_mut(&id) {
            connection.closing_since = Some(now);
        }
    }

    pub(crate) fn handle_verdict(&mut self, now: Instant, id: ConnectionId, verdict: Verdict) {
        let Some(connection) = self.pool.connections.get_mut(&id) else { return };
        if verdict == Verdict::Close {
            self.actions.push_back(close(connection.peer, id));
        } else {
            connection.keep(now, verdict);
            self.plan_at = Some(now);
        }
    }

    /// Closes a dead connection. Packets are rerouted immediately, because the transport may spend minutes flushing it.
    pub(crate) fn handle_dead(&mut self, now: Instant, id: ConnectionId) {
        let Some(peer) = self.pool.connections.get(&id).map(|connection| connection.peer) else { return };
        self.actions.push_back(close(peer, id));
        self.detach(peer, id);
        self.enqueue(now, peer);
    }

    /// Moves queued packets to another connection, or to a new one. They are dropped if the last connection was cut
    /// off.
    pub(crate) fn handle_closed(&mut self, now: Instant, id: ConnectionId, ending: Ending) {
        let Some(Connection { peer, closing_since, received, .. }) = self.pool.connections.remove(&id) else { return };
        self.plan_at = Some(now);
        if !self.detach(peer, id) {
            return;
        }
        let Some(link) = self.links.get_mut(&peer) else { return };

        if ending == Ending::Idle || closing_since.is_some() {
            link.backoff = None;
            self.enqueue(now, peer);
        } else if ending == Ending::Remote && received.is_none() && link.outbox.has_packets() {
            // A peer at its connection limit closes new connections right after the handshake.
            self.back_off(now, peer, DialFault::Busy);
        } else {
            link.drop_packets(&self.counters);
            self.unreached.extend((ending == Ending::Remote).then_some(peer));
        }
        if self.links.get(&peer).is_some_and(|link| link.is_unused(now)) {
            self.links.remove(&peer);
        }
    }

    pub(crate) fn handle_dial_failure(
        &mut self,
        now: Instant,
        peer: Option<Libp2pPeer>,
        id: ConnectionId,
        fault: DialFault,
    ) {
        self.pool.dials.remove(&id);
        self.plan_at = Some(now);
        let Some(peer) = peer else { return };
        let Some(link) = self.links.get_mut(&peer) else { return };
        if link.dial.take_if(|dial| *dial == id).is_some() && link.connections.is_empty() {
            self.counters.dial_failed.add(u64::from(fault != DialFault::Duplicate));
            self.back_off(now, peer, fault);
        }
    }

    pub(crate) fn poll_action(&mut self, now: Instant) -> Option<Action> {
        if self.plan_at.is_some_and(|at| at <= now) {
            self.plan(now);
        }
        self.actions.pop_front()
    }

    /// The next time to call [`Self::poll_action`].
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.plan_at
    }

    /// Removes a connection from its peer. Returns whether it was the last one.
    fn detach(&mut self, peer: Libp2pPeer, id: ConnectionId) -> bool {
        let Some(link) = self.links.get_mut(&peer) else { return false };
        let Some(place) = link.connections.iter().position(|open| *open == id) else { return false };
        link.connections.remove(place);
        if place == 0 {
            self.actions.extend(link.assign_outbox(peer));
        }
        link.connections.is_empty()
    }

    fn back_off(&mut self, now: Instant, peer: Libp2pPeer, fault: DialFault) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        // Connection limits clear quickly, so only failures in close succession accumulate.
        let busy_timeout = self.probe_interval * BUSY_INTERVALS;
        let previous = link.backoff.filter(|it| fault == DialFault::Unreachable || now < it.until + busy_timeout);
        let backoff = Backoff::after(previous, now, self.max_pause);
        link.backoff = Some(backoff);
        link.is_unreachable = match fault {
            DialFault::Duplicate => false,
            DialFault::Busy => now - backoff.since >= busy_timeout,
            DialFault::Unreachable => true,
        };
        if link.is_unreachable {
            link.drop_packets(&self.counters);
            self.unreached.push(peer);
        }
        self.enqueue(now, peer);
    }

    /// Queues a peer for dialling, if it needs a connection.
    fn enqueue(&mut self, now: Instant, peer: Libp2pPeer) {
        let Some(link) = self.links.get_mut(&peer) else { return };
        if !link.is_waiting && link.dial.is_none() && link.connections.is_empty() && link.outbox.has_packets() {
            link.is_waiting = true;
            // A dial that was denied has already waited its turn.
            if link.backoff.is_some() && !link.is_unreachable {
                self.waiting.push_front(peer);
            } else {
                self.waiting.push_back(peer);
            }
            self.plan_at = Some(now);
        }
    }

    /// Dials the peers that are due, and evicts connections to free capacity.
    fn plan(&mut self, now: Instant) {
        let mut free_dials = self.pool.free_dials(now);
        let mut without_room = 0;
        self.plan_at = None;
        for peer in std::mem::take(&mut self.waiting) {
            let backoff = self.links.get(&peer).and_then(|link| link.backoff);
            if let Some(backoff) = backoff.filter(|backoff| now < backoff.until) {
                self.plan_by(backoff.until);
                self.waiting.push_back(peer);
            } else if free_dials == 0 {
                without_room += 1;
                self.waiting.push_back(peer);
            } else {
                free_dials -= usize::from(self.dial_peer(now, peer));
            }
        }

        for _ in 0..self.pool.excess(now, without_room) {
            let has_packets = |peer: &Libp2pPeer| self.links.get(peer).is_some_and(|link| link.outbox.has_packets());
            let Some((id, peer)) = self.pool.evict(now, has_packets) else { break };
            self.actions.push_back(notify(peer, id, Command::Close));
        }
        if without_room > 0 || self.pool.is_crowded(now) {
            self.plan_by(now + self.pool.hold_time() / 2);
        }

        if self.sweep_at.is_none_or(|at| at <= now) {
            self.sweep_at = Some(now + SWEEP_INTERVAL);
            self.links.retain(|_, link| !link.is_unused(now));
        }
    }

    fn plan_by(&mut self, latest: Instant) {
        self.plan_at = Some(self.plan_at.map_or(latest, |at| at.min(latest)));
    }

    /// Dials a peer using the addresses of all behaviours. Returns whether the dial counts against the budget.
    fn dial_peer(&mut self, now: Instant, peer: Libp2pPeer) -> bool {
        let Some(link) = self.links.get_mut(&peer) else { return false };
        let mut opts = DialOpts::peer_id(peer.into()).condition(PeerCondition::NotDialing);
        if self.pool.is_limited(now) || link.backoff.is_some() {
            // Simultaneous dials between the same TCP ports merge into one connection, whose handshake fails. Both ends
            // would then back off for the same time and collide again.
            opts = opts.allocate_new_port();
        }
        let opts = opts.build();
        link.is_waiting = false;
        link.dial = Some(opts.connection_id());
        // A dial that will probably fail again must not evict a working connection.
        let uses_budget = !link.is_unreachable;
        self.pool.dials.insert(opts.connection_id(), uses_budget.then_some(now));
        self.actions.push_back(ToSwarm::Dial { opts });
        uses_budget
    }
}

impl Link {
    fn new(limits: [usize; 2]) -> Self {
        let outbox = Arc::new(Outbox::new(limits));
        Self { outbox, connections: Vec::new(), dial: None, is_waiting: false, backoff: None, is_unreachable: false }
    }

    /// Gives the outbox to the first connection.
    fn assign_outbox(&self, peer: Libp2pPeer) -> Option<Action> {
        let first = self.connections.first().copied();
        self.outbox.assign(first);
        Some(notify(peer, first?, Command::Send(Arc::clone(&self.outbox))))
    }

    fn drop_packets(&self, counters: &TransportCounters) {
        self.outbox.discard(Lane::Datagram, counters);
        self.outbox.discard(Lane::Stream, counters);
    }

    fn is_unused(&self, now: Instant) -> bool {
        let is_active = self.is_waiting || self.dial.is_some() || !self.connections.is_empty();
        !is_active && self.backoff.is_none_or(|backoff| backoff.is_forgotten(now))
    }
}

fn notify(peer: Libp2pPeer, connection: ConnectionId, event: Command) -> Action {
    ToSwarm::NotifyHandler { peer_id: peer.into(), handler: NotifyHandler::One(connection), event }
}

fn close(peer: Libp2pPeer, connection: ConnectionId) -> Action {
    ToSwarm::CloseConnection { peer_id: peer.into(), connection: CloseConnection::One(connection) }
}
