//! Members that meet on a circuit of a relay, which dcutr then upgrades to a direct connection.

use std::sync::{Arc, Mutex};

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::Behaviour;
use gossip_conformance::timeouts::LIMIT;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm, SwarmBuilder, identify, identity::Keypair, noise, relay, tcp, yamux};
use libp2p_swarm_test::SwarmExt as _;
use tokio::task::JoinHandle;

use super::support::{Cluster, listen_at, live, slow_probes, swarm_with_key, until, until_counted, within};

const PORT: u8 = 5;
const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";
/// The relay closes a circuit that has carried more than this.
const CIRCUIT_BYTES: usize = 32 << 10;

#[derive(NetworkBehaviour)]
struct Relay {
    relay: relay::Behaviour,
    identify: identify::Behaviour,
}

#[derive(NetworkBehaviour)]
struct Client {
    relay: relay::client::Behaviour,
    identify: identify::Behaviour,
    dcutr: libp2p_dcutr::Behaviour,
    gossip: Behaviour,
}

fn identify(key: &Keypair) -> identify::Behaviour {
    identify::Behaviour::new(identify::Config::new("/test/1".into(), key.public()))
}

/// Returns the address of the relay's circuits, and its task.
async fn start_relay() -> (Multiaddr, JoinHandle<()>) {
    let key = Keypair::generate_ed25519();
    let peer = key.public().to_peer_id();
    let config = relay::Config { max_circuit_bytes: CIRCUIT_BYTES as u64, ..relay::Config::default() };
    let behaviour = Relay { relay: relay::Behaviour::new(peer, config), identify: identify(&key) };
    let mut swarm = swarm_with_key(key, LIMIT, behaviour);

    let address = listen_at(&mut swarm, LOOPBACK).await;
    swarm.add_external_address(address.clone());
    (address.with(Protocol::P2p(peer)).with(Protocol::P2pCircuit), tokio::spawn(swarm.loop_on_next()))
}

/// What has happened to a member's connections, other than the one to the relay.
#[derive(Clone, Copy, Default)]
struct Record {
    hole_punches: usize,
    has_direct_connection: bool,
    closed_circuits: usize,
}

struct Member {
    handle: Cluster,
    circuit: Multiaddr,
    record: Arc<Mutex<Record>>,
}

impl Member {
    /// Starts a member that has a reservation at the relay, and knows its own observed address.
    async fn start(circuits: &Multiaddr) -> Self {
        let mut swarm = client();
        listen_at(&mut swarm, LOOPBACK).await;
        swarm.listen_on(circuits.clone()).unwrap();
        let mut is_reserved = false;
        let mut is_observed = false;
        while !(is_reserved && is_observed) {
            match within("a reservation", swarm.select_next_some()).await {
                SwarmEvent::NewListenAddr { .. } => is_reserved = true,
                SwarmEvent::NewExternalAddrCandidate { .. } => is_observed = true,
                _ => {}
            }
        }

        let handle = swarm.behaviour().gossip.handle().clone();
        let circuit = circuits.clone().with(Protocol::P2p(*swarm.local_peer_id()));
        let record = Arc::default();
        tokio::spawn(drive(swarm, Arc::clone(&record)));
        Self { handle, circuit, record }
    }

    fn record(&self) -> Record {
        *self.record.lock().unwrap()
    }
}

fn client() -> Swarm<Client> {
    SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_relay_client(noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|key, relay| {
            let me = key.public().to_peer_id();
            let gossip = Behaviour::new(me, slow_probes()).unwrap();
            Client { relay, identify: identify(key), dcutr: libp2p_dcutr::Behaviour::new(me), gossip }
        })
        .unwrap()
        .with_swarm_config(|config| config.with_idle_connection_timeout(LIMIT))
        .with_connection_timeout(LIMIT / 2)
        .build()
}

async fn drive(mut swarm: Swarm<Client>, record: Arc<Mutex<Record>>) {
    while let Some(event) = swarm.next().await {
        let mut record = record.lock().unwrap();
        match event {
            SwarmEvent::Behaviour(ClientEvent::Dcutr(event)) => {
                record.hole_punches += usize::from(event.result.is_ok());
            }
            SwarmEvent::ConnectionEstablished { endpoint, .. } => {
                record.has_direct_connection |= !endpoint.is_relayed();
            }
            SwarmEvent::ConnectionClosed { endpoint, .. } => {
                record.closed_circuits += usize::from(endpoint.is_relayed());
            }
            _ => {}
        }
    }
}

/// Sends more than a circuit can carry, in each direction.
async fn exchange_large_messages(a: &Member, b: &Member) {
    for (from, to) in [(a, b), (b, a)] {
        let mut inbox = to.handle.try_inbox(PORT, 2).unwrap();
        for _ in 0..2 {
            let sending = from.handle.send_to(to.handle.id(), PORT, &vec![7; CIRCUIT_BYTES]).unwrap();
            within("an acknowledgement", sending).await.unwrap();
            within("a message", inbox.recv()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn gossip_moves_to_the_connection_that_dcutr_opens_and_outlives_the_relay() {
    let (circuits, relay) = start_relay().await;
    let a = Member::start(&circuits).await;
    let b = Member::start(&circuits).await;
    b.handle.set_contacts([&a.circuit]);
    for member in [&a, &b] {
        until(&member.handle, "the join", |cluster| live(cluster) == 2).await;
        until_counted(&member.handle, "a direct connection", |_| member.record().has_direct_connection).await;
    }
    until_counted(&a.handle, "dcutr's success", |_| a.record().hole_punches + b.record().hole_punches > 0).await;

    exchange_large_messages(&a, &b).await;
    assert_eq!([&a, &b].map(|member| member.record().closed_circuits), [0, 0]);

    relay.abort();
    until_counted(&b.handle, "the end of the circuit", |_| b.record().closed_circuits > 0).await;
    exchange_large_messages(&a, &b).await;
}
