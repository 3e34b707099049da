//! The member as part of a swarm: the adapter's behaviour, until the member ends.

use std::convert::Infallible;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use gossip_adapter_libp2p::{Admission, Event};
use gossip_mesh::{Error, ErrorKind};
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};

use super::link::{Dial, Requests};

/// The node, until its member has ended.
type Node = Toggle<gossip_adapter_libp2p::Behaviour>;

/// The member's network behaviour, returned by [`start_in_swarm`](super::start_in_swarm). It emits no swarm events;
/// subscribe through the member instead.
///
/// Dropping the behaviour stops the member immediately. Once the member has stopped, the behaviour is inert and the
/// swarm keeps running.
pub struct Behaviour {
    node: Node,
    admission: Admission,
    requests: Requests,
}

impl Behaviour {
    pub(super) fn new(node: gossip_adapter_libp2p::Behaviour, requests: Requests) -> Self {
        Self { admission: node.admission().clone(), node: Some(node).into(), requests }
    }

    /// Returns the list of peers that may take part. Keep a clone to change it while the swarm runs.
    pub fn admission(&self) -> &Admission {
        &self.admission
    }

    pub(super) fn has_ended(&self) -> bool {
        !self.node.is_enabled()
    }

    fn end(&mut self) {
        self.node = None.into();
        self.requests.dials.close();
        while self.requests.dials.try_recv().is_ok() {}
    }

    fn look_up(&mut self, dial: Dial) {
        let Dial { address, peer } = dial;
        let Some(node) = self.node.as_mut() else { return };
        node.look_up(address.clone(), move |found| {
            let failure = |reason| Error::new(ErrorKind::Network, format!("cannot join through {address}: {reason}"));
            _ = peer.send(found.map_err(failure));
        });
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = THandler<Node>;
    type ToSwarm = Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.node.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        self.node.handle_pending_outbound_connection(connection, peer, addresses, role)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        address: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.node.handle_established_outbound_connection(connection, peer, address, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        if let FromSwarm::NewListenAddr(it) = event {
            self.requests.listens_on.send_modify(|first| *first = first.or(socket_addr(it.addr)));
        }
        self.node.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        self.node.on_connection_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        while !self.has_ended()
            && let Poll::Ready(request) = self.requests.dials.poll_recv(cx)
        {
            match request {
                Some(dial) => self.look_up(dial),
                None => self.end(),
            }
        }
        loop {
            match std::task::ready!(self.node.poll(cx)) {
                ToSwarm::GenerateEvent(Event::Node(gossip_core::Event::Left)) => self.end(),
                ToSwarm::GenerateEvent(_) => {}
                action => return Poll::Ready(action.map_out(|_| unreachable!("events are matched above"))),
            }
        }
    }
}

fn socket_addr(address: &Multiaddr) -> Option<SocketAddr> {
    let mut parts = address.iter();
    let ip = match parts.next()? {
        Protocol::Ip4(ip) => IpAddr::from(ip),
        Protocol::Ip6(ip) => IpAddr::from(ip),
        _ => return None,
    };
    match parts.next()? {
        Protocol::Tcp(port) | Protocol::Udp(port) => Some(SocketAddr::new(ip, port)),
        _ => None,
    }
}

impl fmt::Debug for Behaviour {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Behaviour").field("has_ended", &self.has_ended()).finish_non_exhaustive()
    }
}
