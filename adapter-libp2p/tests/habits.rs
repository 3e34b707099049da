//! Habits of programs on libp2p: they compose gossip with behaviours that send requests, in any order of fields.

#![expect(unreachable_code, reason = "`NetworkBehaviour` derives a conversion from the limits' `Infallible` event")]

use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Config, PROTOCOL_NAME};
use gossip_conformance::timeouts::LIMIT;
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::transport::MemoryTransport;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::swarm::{self, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, StreamProtocol, Swarm, Transport as _, plaintext, yamux};
use libp2p_request_response::{self as rpc, Message, OutboundFailure, ProtocolSupport};
use libp2p_swarm_test::SwarmExt as _;

use crate::loopback::support::{listen_at, within};

const BUDGET: u32 = 4;

/// A codec for requests and responses that have no content.
#[derive(Clone, Default)]
struct Unit;

impl rpc::Codec for Unit {
    type Protocol = StreamProtocol;
    type Request = ();
    type Response = ();

    async fn read_request<T: Send>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<()> {
        Ok(())
    }

    async fn read_response<T: Send>(&mut self, _: &StreamProtocol, _: &mut T) -> io::Result<()> {
        Ok(())
    }

    async fn write_request<T: Send>(&mut self, _: &StreamProtocol, _: &mut T, (): ()) -> io::Result<()> {
        Ok(())
    }

    async fn write_response<T: Send>(&mut self, _: &StreamProtocol, _: &mut T, (): ()) -> io::Result<()> {
        Ok(())
    }
}

fn rpc() -> rpc::Behaviour<Unit> {
    let config = rpc::Config::default().with_request_timeout(LIMIT);
    rpc::Behaviour::new([(StreamProtocol::new("/unit"), ProtocolSupport::Full)], config)
}

fn swarm<B: NetworkBehaviour>(behaviour: impl FnOnce(PeerId) -> B) -> Swarm<B> {
    let key = Keypair::generate_ed25519();
    let peer = key.public().to_peer_id();
    let transport = MemoryTransport::new().upgrade(Version::V1).authenticate(plaintext::Config::new(&key));
    let config = swarm::Config::with_tokio_executor().with_idle_connection_timeout(LIMIT * 2);
    Swarm::new(transport.multiplex(yamux::Config::default()).boxed(), behaviour(peer), peer, config)
}

/// A peer that does not run gossip. Dials to it hang until it serves.
struct Server {
    swarm: Swarm<rpc::Behaviour<Unit>>,
    id: PeerId,
    address: Multiaddr,
}

impl Server {
    async fn new() -> Self {
        let mut swarm = swarm(|_| rpc());
        let address = listen_at(&mut swarm, "/memory/0").await;
        Self { id: *swarm.local_peer_id(), swarm, address }
    }

    /// Responds to all requests. Returns the peer's id and address.
    fn serve(self) -> (PeerId, Multiaddr) {
        let Self { mut swarm, id, address } = self;
        tokio::spawn(async move {
            loop {
                if let SwarmEvent::Behaviour(rpc::Event::Message { message, .. }) = swarm.select_next_some().await
                    && let Message::Request { channel, .. } = message
                {
                    _ = swarm.behaviour_mut().send_response(channel, ());
                }
            }
        });
        (id, address)
    }

    /// Like [`Self::serve`], after dialling the host.
    fn dial(mut self, host: &Host) -> (PeerId, Multiaddr) {
        self.swarm.dial(host.address.clone()).unwrap();
        self.serve()
    }
}

#[derive(NetworkBehaviour)]
struct Composed {
    limits: connection_limits::Behaviour,
    earlier: rpc::Behaviour<Unit>,
    gossip: Behaviour,
    later: rpc::Behaviour<Unit>,
}

/// The position of the behaviour that sends a request, relative to gossip.
#[derive(Clone, Copy, Debug)]
enum Field {
    Earlier,
    Later,
}

const FIELDS: [Field; 2] = [Field::Earlier, Field::Later];

struct Host {
    swarm: Swarm<Composed>,
    address: Multiaddr,
}

impl Host {
    async fn new(admission: Admission, swarm_limit: Option<u32>) -> Self {
        let mut config = Config::new(gossip_core::Config::lan(), admission);
        config.max_connections = Some(BUDGET as usize);
        // Evictions are timed in probe intervals, so no slot becomes free during a test.
        config.node.membership.probe_interval = Duration::from_secs(600);
        config.node.membership.suspicion.patience = config.node.membership.probe_interval;
        let mut swarm = swarm(|peer| Composed {
            limits: connection_limits::Behaviour::new(ConnectionLimits::default().with_max_established(swarm_limit)),
            earlier: rpc(),
            gossip: Behaviour::new(peer, config).unwrap(),
            later: rpc(),
        });
        let address = listen_at(&mut swarm, "/memory/0").await;
        Self { swarm, address }
    }

    /// Returns a host that has used up its budget.
    async fn full() -> Self {
        let mut host = Self::new(Admission::anyone(), None).await;
        host.connect(BUDGET).await;
        host
    }

    /// Dials new peers as the application, and returns the last one.
    async fn connect(&mut self, count: u32) -> PeerId {
        let mut last = None;
        for _ in 0..count {
            let (peer, address) = Server::new().await.serve();
            self.swarm.dial(address).unwrap();
            self.until_established(peer).await;
            last = Some(peer);
        }
        last.unwrap()
    }

    async fn event<T>(&mut self, what: &str, select: impl Fn(SwarmEvent<ComposedEvent>) -> Option<T>) -> T {
        within(what, async {
            loop {
                if let Some(found) = select(self.swarm.select_next_some().await) {
                    return found;
                }
            }
        })
        .await
    }

    async fn until_established(&mut self, peer: PeerId) {
        let select = |event| matches!(event, SwarmEvent::ConnectionEstablished { peer_id, .. } if peer_id == peer);
        self.event("a connection", |event| select(event).then_some(())).await;
    }

    /// Waits until an inbound connection has ended, or has failed to be established.
    async fn until_ended(&mut self) {
        let select =
            |event| matches!(event, SwarmEvent::ConnectionClosed { .. } | SwarmEvent::IncomingConnectionError { .. });
        self.event("the end of a connection", |event| select(event).then_some(())).await;
    }

    fn send(&mut self, field: Field, peer: PeerId, address: &Multiaddr) {
        let rpc = match field {
            Field::Earlier => &mut self.swarm.behaviour_mut().earlier,
            Field::Later => &mut self.swarm.behaviour_mut().later,
        };
        rpc.send_request_with_addresses(&peer, (), vec![address.clone()]);
    }

    async fn outcome(&mut self) -> Result<(), OutboundFailure> {
        let select = |event| match event {
            SwarmEvent::Behaviour(ComposedEvent::Earlier(event) | ComposedEvent::Later(event)) => match event {
                rpc::Event::Message { message: Message::Response { .. }, .. } => Some(Ok(())),
                rpc::Event::OutboundFailure { error, .. } => Some(Err(error)),
                _ => None,
            },
            _ => None,
        };
        self.event("the outcome of a request", select).await
    }

    /// Returns the number of the swarm's connections, and the number that gossip has denied.
    fn open_and_denied(&self) -> (u32, u64) {
        let open = self.swarm.network_info().connection_counters().num_established();
        (open, self.swarm.behaviour().gossip.handle().transport().refused_full)
    }
}

#[tokio::test]
async fn a_request_to_a_peer_that_was_denied_at_the_budget_succeeds() {
    for field in FIELDS {
        let mut host = Host::full().await;
        let (peer, address) = Server::new().await.dial(&host);
        host.until_ended().await;
        assert_eq!(host.open_and_denied(), (BUDGET, 1));
        assert!(!host.swarm.behaviour().earlier.is_connected(&peer));

        host.send(field, peer, &address);
        host.outcome().await.unwrap();
    }
}

#[tokio::test]
async fn a_request_to_an_outsider_that_was_denied_a_reserved_slot_succeeds() {
    const SWARM_LIMIT: u32 = 6;
    for field in FIELDS {
        // Gossip learns the limit when the swarm denies a connection, and reserves the next slot that becomes free.
        let mut host = Host::new(Admission::only([]), Some(SWARM_LIMIT)).await;
        let last = host.connect(SWARM_LIMIT).await;
        Server::new().await.dial(&host);
        host.until_ended().await;
        host.swarm.disconnect_peer_id(last).unwrap();
        host.until_ended().await;

        let (peer, address) = Server::new().await.dial(&host);
        host.until_ended().await;
        assert_eq!(host.open_and_denied(), (SWARM_LIMIT - 1, 1));

        host.send(field, peer, &address);
        host.outcome().await.unwrap();
    }
}

#[tokio::test]
async fn a_request_on_a_denied_connection_fails_immediately_and_can_be_repeated() {
    for field in FIELDS {
        let mut host = Host::full().await;
        let (peer, address) = Server::new().await.dial(&host);
        host.until_established(peer).await;
        host.send(field, peer, &address);
        assert!(matches!(host.outcome().await, Err(OutboundFailure::ConnectionClosed)));

        host.send(field, peer, &address);
        host.outcome().await.unwrap();
    }
}

#[tokio::test]
async fn a_peer_with_a_waiting_request_is_exempt_for_one_connection() {
    for field in FIELDS {
        let mut host = Host::full().await;
        let unresponsive = Server::new().await;
        let mut server = Server::new().await;
        host.send(field, server.id, &unresponsive.address);

        server.swarm.dial(host.address.clone()).unwrap();
        server.dial(&host);
        host.outcome().await.unwrap();
        within("the second connection is denied", async {
            while host.open_and_denied() != (BUDGET + 1, 1) {
                host.swarm.select_next_some().await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn a_request_that_waits_for_a_dial_of_gossip_succeeds() {
    for field in FIELDS {
        let mut host = Host::new(Admission::anyone(), None).await;
        let server = Server::new().await;
        host.swarm.behaviour_mut().gossip.join(server.address.clone().with_p2p(server.id).unwrap()).unwrap();
        host.event("gossip's dial", |event| matches!(event, SwarmEvent::Dialing { .. }).then_some(())).await;
        host.connect(BUDGET).await;

        host.send(field, server.id, &server.address);
        server.serve();
        host.outcome().await.unwrap();
    }
}

#[tokio::test]
async fn a_denied_connection_takes_no_packets_while_the_swarm_loop_is_busy() {
    let mut host = Host::full().await;
    let mut peer = swarm(|_| libp2p_stream::Behaviour::new());
    let mut control = peer.behaviour().new_control();
    let peer_id = *peer.local_peer_id();
    peer.dial(host.address.clone()).unwrap();
    tokio::spawn(peer.loop_on_next());
    host.until_established(peer_id).await;

    let host_id = *host.swarm.local_peer_id();
    let protocol = StreamProtocol::try_from_owned(format!("{PROTOCOL_NAME}/datagram")).unwrap();
    let opening = tokio::spawn(async move { control.open_stream(host_id, protocol).await.map(drop) });
    // All tasks share this thread, and a negotiation takes a few rounds of them.
    for _ in 0..200 {
        tokio::task::yield_now().await;
    }
    assert!(!opening.is_finished());

    host.until_ended().await;
    let error = within("the peer's substream", opening).await.unwrap().unwrap_err();
    assert!(matches!(error, libp2p_stream::OpenStreamError::Io(_)), "{error}");
}
