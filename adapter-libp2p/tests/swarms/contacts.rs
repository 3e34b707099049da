//! Contacts that are a name for several members, or a circuit relay.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Behaviour, Scope};
use gossip_conformance::timeouts::LIMIT;
use libp2p::core::transport::{DialOpts, ListenerId, MemoryTransport, TransportEvent};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::swarm::{self, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, Swarm, Transport, TransportError, plaintext, relay, yamux};

use super::member::Settings;
use crate::loopback::support::{Cluster, config, live, until, until_counted, within};

const NAME: &str = "/dns4/peers.test/tcp/1";

/// The transport in memory, on which each dial of [`NAME`] reaches the next of some addresses.
struct RoundRobin {
    memory: MemoryTransport,
    records: Vec<Multiaddr>,
}

impl Transport for RoundRobin {
    type Output = <MemoryTransport as Transport>::Output;
    type Error = <MemoryTransport as Transport>::Error;
    type ListenerUpgrade = <MemoryTransport as Transport>::ListenerUpgrade;
    type Dial = <MemoryTransport as Transport>::Dial;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Self::Error>> {
        self.memory.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.memory.remove_listener(id)
    }

    fn dial(&mut self, mut addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Self::Error>> {
        if addr.to_string().starts_with(NAME) {
            addr = self.records[0].clone();
            self.records.rotate_left(1);
        }
        self.memory.dial(addr, opts)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, Self::Error>> {
        Pin::new(&mut self.memory).poll(cx)
    }
}

#[derive(NetworkBehaviour)]
struct WithRelay {
    gossip: Behaviour,
    client: relay::client::Behaviour,
    server: relay::Behaviour,
}

fn swarm(address: &Multiaddr, records: Vec<Multiaddr>) -> Swarm<WithRelay> {
    let key = Keypair::generate_ed25519();
    let peer = key.public().to_peer_id();
    let (circuits, client) = relay::client::new(peer);
    let transport = circuits.or_transport(RoundRobin { memory: MemoryTransport::new(), records });
    let transport =
        transport.upgrade(Version::V1).authenticate(plaintext::Config::new(&key)).multiplex(yamux::Config::default());
    let server = relay::Behaviour::new(peer, relay::Config::default());
    let behaviour = WithRelay { gossip: Behaviour::new(peer, config()).unwrap(), client, server };
    let config = swarm::Config::with_tokio_executor().with_idle_connection_timeout(LIMIT);
    let mut swarm = Swarm::new(transport.boxed(), behaviour, peer, config);
    swarm.listen_on(address.clone()).unwrap();
    swarm
}

fn run(swarm: Swarm<WithRelay>) -> Cluster {
    let handle = swarm.behaviour().gossip.handle().clone();
    tokio::spawn(swarm.count());
    handle
}

#[tokio::test]
async fn a_name_that_leads_to_the_node_itself_at_first_gives_no_false_readiness() {
    let [other, own] = [(); 2].map(|()| Settings::default().address);
    run(swarm(&other, Vec::new()));
    let joiner = run(swarm(&own, [vec![own.clone(); 8], vec![other]].concat()));
    joiner.set_contacts([NAME]);
    joiner.ready().await.unwrap();
    assert_eq!(live(&joiner), 2);
}

#[tokio::test]
async fn pairs_that_one_name_has_formed_become_one_cluster() {
    let addresses = [(); 4].map(|()| Settings::default().address);
    let members =
        [0, 1, 2, 3].map(|at| run(swarm(&addresses[at], [1, 2, 3].map(|bit| addresses[at ^ bit].clone()).to_vec())));
    members.iter().for_each(|member| member.set_contacts([NAME]));
    for member in &members {
        until(member, "one cluster", |cluster| live(cluster) == 4).await;
    }
}

#[tokio::test]
async fn a_member_keeps_its_circuit_through_a_relay_that_is_its_contact() {
    let address = Settings::default().address;
    let mut hub = swarm(&address, Vec::new());
    hub.add_external_address(address.clone());
    let contact = format!("{address}/p2p/{}", hub.local_peer_id());
    let hub = run(hub);

    let mut member = swarm(&format!("{contact}/p2p-circuit").parse().unwrap(), Vec::new());
    member.behaviour().gossip.handle().set_contacts([contact]);
    loop {
        let event = within("the reservation", member.select_next_some()).await;
        assert!(!matches!(event, SwarmEvent::ListenerClosed { .. }));
        if matches!(event, SwarmEvent::NewListenAddr { .. }) {
            break;
        }
    }
    run(member);
    until(&hub, "the join", |cluster| live(cluster) == 2).await;
}

#[tokio::test]
async fn a_leave_delivers_writes_to_a_contact_that_is_still_being_dialled() {
    let [seed_address, own] = [(); 2].map(|()| Settings::default().address);
    let seed = run(swarm(&seed_address, Vec::new()));
    let script = run(swarm(&own, vec![seed_address]));

    script.set_contacts([NAME]);
    script.set(Scope::Shared, b"key", b"value").unwrap();
    within("the script leaves", script.leave()).await;
    assert!(seed.get(Scope::Shared, b"key").is_some());
}

#[tokio::test]
async fn repeated_lookups_of_a_name_leave_one_connection() {
    let mut settings = Settings::default();
    settings.config.idle_timeout = std::time::Duration::MAX;
    let seed = settings.start().await;
    let member = run(swarm(&Settings::default().address, vec![seed.address.clone()]));
    for lookups in 1..=4 {
        member.set_contacts([NAME]);
        until_counted(&seed.handle, "a lookup", |seed| seed.transport().accepted >= lookups).await;
        seed.until_live(2).await;
    }
    until_counted(&seed.handle, "one connection", |seed| seed.transport().connections == 1).await;
}
