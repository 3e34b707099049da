//! The node as part of a swarm.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_core::Stream;
use futures_timer::Delay;
use gossip_core::{Clock, CommandError, Identity, Lane, MemberChange, Node, Transmit};
use gossip_handle::{Driver, Events, Handle, TransportCounters, Turn};
use libp2p_core::multiaddr::Protocol;
use libp2p_core::transport::PortUse;
use libp2p_core::{Endpoint, Multiaddr};
use libp2p_identity::PeerId;
use libp2p_swarm::behaviour::{ConnectionClosed, ConnectionEstablished, DialFailure};
use libp2p_swarm::dial_opts::DialOpts;
use libp2p_swarm::{
    ConnectionDenied, ConnectionError, ConnectionId, DialError, ExternalAddresses, FromSwarm, ListenAddresses,
    NetworkBehaviour, ToSwarm,
};

use crate::config::{Config, Error};
use crate::handler::{Handler, Received, ToBehaviour};
use crate::hints;
use crate::links::{Action, Links};
use crate::peer::Libp2pPeer;
use crate::protocol::Lanes;

/// Maximum number of packets taken from the node in one turn: datagram lane, stream lane.
const PER_TURN: [usize; 2] = [32, 8];
/// Maximum number of contacts being dialled, and of remembered contact addresses. The oldest are dropped first.
const MAX_CONTACTS: usize = 64;
/// Shortest timer setting, as with the timers of runtimes.
const RESOLUTION: Duration = Duration::from_millis(1);
/// Timer setting for a node without a deadline.
const IDLE: Duration = Duration::from_secs(3600);

/// Events for [`SwarmEvent::Behaviour`](libp2p_swarm::SwarmEvent::Behaviour).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// An event of the node. Direct messages only arrive through [`Handle::inbox`].
    Node(gossip_core::Event<Libp2pPeer>),
    /// A contact passed to [`Behaviour::join`] without a PeerId could not be dialled or joined. There is no retry.
    JoinFailed {
        /// The address passed to [`Behaviour::join`].
        contact: Multiaddr,
        /// The error of the swarm or the node.
        reason: String,
    },
    /// A peer to which the node wanted to send does not speak the protocol.
    Unsupported {
        /// The peer.
        peer: PeerId,
    },
}

/// A cluster member as a [`NetworkBehaviour`], alone in a swarm or composed with others. Dropping it stops it at once.
/// To leave the cluster, await [`Handle::leave`] first, while the swarm is still driven.
pub struct Behaviour {
    driver: Driver<Libp2pPeer>,
    handle: Handle<Libp2pPeer>,
    events: Events<Libp2pPeer>,
    counters: Arc<TransportCounters>,
    me: PeerId,
    lanes: Lanes,
    idle_timeout: Duration,
    links: Links,
    listen: ListenAddresses,
    external: ExternalAddresses,
    contacts: VecDeque<(PeerId, Multiaddr)>,
    /// Contacts without a known PeerId, by the connection that will reveal it.
    joining: Vec<(ConnectionId, Multiaddr)>,
    /// Received packets for the next turn. `unreached` has peers that the transport could not reach, with the lane.
    received: Vec<Received>,
    unreached: Vec<(Libp2pPeer, Lane)>,
    actions: VecDeque<Action>,
    buffer: Vec<u8>,
    timer: Delay,
    /// The time at which the timer fires.
    timer_at: Instant,
    /// Whether the node needs a turn even if nothing was received.
    wanted: bool,
}

impl Behaviour {
    /// Creates the member in the swarm of that PeerId. It is passive until it [joins](Behaviour::join) or is joined.
    ///
    /// # Errors
    /// If the configuration is invalid, or the snapshot or the journal is refused.
    #[allow(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn new(me: PeerId, config: Config) -> Result<Self, Error> {
        let addr = Libp2pPeer::try_from(me).map_err(Error::Peer)?;
        let clock = gossip_handle::clock();
        let identity = Identity::new(addr.node_id(), config.generation);
        let mut node =
            Node::new(identity, addr, config.node.clone(), config.seed, clock.now()).map_err(Error::Config)?;
        if let Some(id) = config.cluster_id {
            node.resume_cluster(id);
        }
        if let Some(snapshot) = &config.snapshot {
            node.restore(clock.now(), snapshot).map_err(Error::Snapshot)?;
        }
        for (batch, bytes) in config.journal.iter().enumerate() {
            node.restore(clock.now(), bytes).map_err(|source| Error::Journal { batch, source })?;
        }
        Ok(Self::with_node(me, &config, node, clock))
    }

    /// Runs a node that the application has created with instants of `clock`. Its address must be `me`, and its id
    /// [`Libp2pPeer::node_id`]. Node, generation, seed and the stored state of the configuration are not used.
    pub fn with_node(me: PeerId, config: &Config, node: Node<Libp2pPeer>, clock: Clock) -> Self {
        let transport = node.config().transport.clone();
        let (driver, handle) = Driver::new(node, clock);
        if config.skip_history {
            handle.skip_history();
        }
        let counters = driver.transport();
        Self {
            driver,
            events: handle.events(),
            handle,
            me,
            lanes: Lanes::new(&config.protocol, transport.stream),
            idle_timeout: config.idle_timeout,
            links: Links::new([config.max_queued_datagrams, config.max_queued_frames], Arc::clone(&counters)),
            counters,
            listen: ListenAddresses::default(),
            external: ExternalAddresses::default(),
            contacts: VecDeque::new(),
            joining: Vec::new(),
            received: Vec::new(),
            unreached: Vec::new(),
            actions: VecDeque::new(),
            buffer: vec![0; transport.datagram_mtu.max(transport.stream.unwrap_or(0))],
            timer: Delay::new(IDLE),
            timer_at: Instant::now() + IDLE,
            wanted: true,
        }
    }

    /// The application's interface to the node. Clones may outlive the behaviour, and report it as closed then.
    pub fn handle(&self) -> &Handle<Libp2pPeer> {
        &self.handle
    }

    /// Joins the cluster through the node at an address. If the address does not end in `/p2p/` and a PeerId, it is
    /// dialled first. The outcome is [`gossip_core::Event::Join`] or [`Event::JoinFailed`].
    ///
    /// # Errors
    /// If the node is leaving, there are too many contacts, or the PeerId is not derived from a key.
    pub fn join(&mut self, contact: Multiaddr) -> Result<(), CommandError> {
        if let Some(Protocol::P2p(peer)) = contact.iter().last() {
            return self.join_peer(peer, contact);
        }
        if self.joining.len() >= MAX_CONTACTS {
            return Err(CommandError::TooManyContacts { max: MAX_CONTACTS });
        }
        let opts = DialOpts::unknown_peer_id().address(contact.clone()).build();
        self.joining.push((opts.connection_id(), contact));
        self.actions.push_back(ToSwarm::Dial { opts });
        Ok(())
    }

    fn join_peer(&mut self, peer: PeerId, contact: Multiaddr) -> Result<(), CommandError> {
        let addr = Libp2pPeer::try_from(peer).map_err(|_| CommandError::UnknownMember)?;
        self.handle.with(|node, now| node.join(now, addr))?;
        self.contacts.retain(|known| *known != (peer, contact.clone()));
        self.contacts.truncate(MAX_CONTACTS - 1);
        self.contacts.push_front((peer, contact));
        Ok(())
    }

    fn take_joining(&mut self, connection: ConnectionId) -> Option<Multiaddr> {
        let place = self.joining.iter().position(|(dialled, _)| *dialled == connection)?;
        Some(self.joining.swap_remove(place).1)
    }

    fn join_failed(&mut self, contact: Multiaddr, reason: String) {
        self.actions.push_back(ToSwarm::GenerateEvent(Event::JoinFailed { contact, reason }));
    }

    fn handler(&self, peer: PeerId) -> Result<Handler, ConnectionDenied> {
        let peer = Libp2pPeer::try_from(peer).map_err(ConnectionDenied::new)?;
        let wanted = self.links.is_dialled(peer);
        Ok(Handler::new(peer, self.lanes.clone(), Arc::clone(&self.counters), self.idle_timeout, wanted))
    }

    fn on_established(&mut self, established: ConnectionEstablished<'_>) {
        let ConnectionEstablished { peer_id, connection_id, endpoint, .. } = established;
        let Ok(peer) = Libp2pPeer::try_from(peer_id) else { return };
        self.counters.connections.count();
        let opened = if endpoint.is_dialer() { &self.counters.dialed } else { &self.counters.accepted };
        opened.count();
        self.actions.extend(self.links.connected(peer, connection_id));
        if let Some(contact) = self.take_joining(connection_id)
            && let Err(error) = self.join_peer(peer_id, contact.clone())
        {
            self.join_failed(contact, error.to_string());
        }
    }

    fn on_closed(&mut self, closed: ConnectionClosed<'_>) {
        let ConnectionClosed { peer_id, connection_id, cause, .. } = closed;
        let Ok(peer) = Libp2pPeer::try_from(peer_id) else { return };
        self.counters.connections.take();
        let idle = matches!(cause, Some(ConnectionError::KeepAliveTimeout));
        match cause {
            Some(ConnectionError::KeepAliveTimeout) => self.counters.closed_idle.count(),
            Some(ConnectionError::IO(_)) => self.unreached.push((peer, Lane::Datagram)),
            None => {}
        }
        self.actions.extend(self.links.disconnected(peer, connection_id, idle));
    }

    fn on_dial_failure(&mut self, failure: DialFailure<'_>) {
        let DialFailure { peer_id, error, connection_id } = failure;
        if let Some(contact) = self.take_joining(connection_id) {
            self.join_failed(contact, error.to_string());
        }
        // If another behaviour is already dialling the peer, wait for that connection.
        let refused = matches!(error, DialError::DialPeerConditionFalse(_));
        if let Some(Ok(peer)) = peer_id.map(Libp2pPeer::try_from)
            && !refused
            && self.links.dial_failed(peer)
        {
            self.counters.dial_failed.count();
            self.unreached.push((peer, Lane::Datagram));
        }
    }

    /// Returns the addresses that a member announced for itself.
    fn hinted(&self, peer: Libp2pPeer) -> Vec<Multiaddr> {
        let id = peer.node_id();
        self.handle.with(|node, _| node.members().get(id).map(|member| hints::decode(member.hints)).unwrap_or_default())
    }

    /// Reports the announced addresses of members to the swarm, which shares them with its other behaviours.
    fn note(&mut self, event: &gossip_core::Event<Libp2pPeer>) {
        let gossip_core::Event::Members(changes) = event else { return };
        for change in changes.iter().filter(|of| matches!(of.change, MemberChange::Up | MemberChange::Updated)) {
            let peer_id = PeerId::from(change.addr);
            let hinted = self.hinted(change.addr).into_iter();
            self.actions.extend(hinted.map(|address| ToSwarm::NewExternalAddrOfPeer { peer_id, address }));
        }
    }

    /// Passes on received packets, runs due timers and takes packets to send.
    fn turn(&mut self) {
        let Self { driver, received, unreached, links, actions, counters, buffer, .. } = self;
        let (more, deadline) = driver.turn(|turn| {
            received.drain(..).for_each(|received| receive(turn, received, counters));
            for (peer, lane) in unreached.drain(..) {
                match lane {
                    Lane::Datagram => turn.handle_unreachable(&peer),
                    Lane::Stream => turn.handle_no_stream(&peer),
                }
            }
            turn.handle_timeout();
            let mut more = false;
            for lane in [Lane::Datagram, Lane::Stream] {
                more |= fill(turn, lane, links, actions, buffer);
            }
            (more, turn.deadline())
        });
        self.wanted = more;
        // Each reset wakes the timer thread, so reset only a timer that would fire too late. An early one is harmless.
        let now = Instant::now();
        let deadline = deadline.map_or(now + IDLE, |deadline| deadline.max(now + RESOLUTION));
        if deadline < self.timer_at || self.timer_at <= now {
            self.timer.reset(deadline - now);
            self.timer_at = deadline;
        }
    }
}

/// Passes a packet to the node, unless its sender is not the peer of the connection.
fn receive(turn: &mut Turn<'_, Libp2pPeer>, received: Received, counters: &TransportCounters) {
    let Received { from, id, lane, mut packet } = received;
    if turn.sender_of(&from, &packet).is_some_and(|sender| sender != id) {
        counters.wrong_sender.count();
        return;
    }
    // The node counts the packets that it drops.
    _ = match lane {
        Lane::Datagram => turn.handle_packet(&from, &mut packet),
        Lane::Stream => turn.handle_frame(&from, &mut packet),
    };
}

/// Takes packets for a lane from the node. Returns whether the node may have more.
fn fill(
    turn: &mut Turn<'_, Libp2pPeer>,
    lane: Lane,
    links: &mut Links,
    actions: &mut VecDeque<Action>,
    buffer: &mut [u8],
) -> bool {
    for _ in 0..PER_TURN[lane as usize] {
        let next = match lane {
            Lane::Datagram => turn.next_transmit(buffer),
            Lane::Stream => turn.next_frame(buffer),
        };
        let Some(Transmit { to, len }) = next else { return false };
        actions.extend(links.send(to, lane, &buffer[..len]));
    }
    true
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Handler, ConnectionDenied> {
        self.handler(peer)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        _: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let Some(peer) = peer else { return Ok(Vec::new()) };
        let contacts = self.contacts.iter().filter(|(contact, _)| *contact == peer).map(|(_, addr)| addr.clone());
        let hinted = Libp2pPeer::try_from(peer).map(|peer| self.hinted(peer)).unwrap_or_default();
        Ok(contacts.chain(hinted).collect())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Handler, ConnectionDenied> {
        self.handler(peer)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if self.listen.on_swarm_event(&event) | self.external.on_swarm_event(&event) {
            let hints = hints::encode(self.me, self.external.iter(), self.listen.iter());
            // The node refuses this only while leaving.
            _ = self.handle.with(|node, now| node.set_hints(now, &hints));
        }
        match event {
            FromSwarm::ConnectionEstablished(established) => self.on_established(established),
            FromSwarm::ConnectionClosed(closed) => self.on_closed(closed),
            FromSwarm::DialFailure(failure) => self.on_dial_failure(failure),
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, _: ConnectionId, event: ToBehaviour) {
        match event {
            ToBehaviour::Received(received) => self.received.push(received),
            ToBehaviour::Refused { peer: addr, lane, unsupported } => {
                self.unreached.push((addr, lane));
                if unsupported && lane == Lane::Datagram {
                    self.actions.push_back(ToSwarm::GenerateEvent(Event::Unsupported { peer }));
                }
            }
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Action> {
        let mut turned = false;
        loop {
            if let Some(action) = self.actions.pop_front() {
                return Poll::Ready(action);
            }
            if let Poll::Ready(Some(event)) = Pin::new(&mut self.events).poll_next(cx) {
                self.note(&event);
                return Poll::Ready(ToSwarm::GenerateEvent(Event::Node(event)));
            }
            self.wanted |= self.driver.poll_wake(cx).is_ready();
            self.wanted |= Pin::new(&mut self.timer).poll(cx).is_ready();
            if !self.wanted && self.received.is_empty() && self.unreached.is_empty() {
                return Poll::Pending;
            }
            if turned {
                // Let the connections take the queued packets, and other tasks run, before the next turn.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            self.turn();
            turned = true;
        }
    }
}
