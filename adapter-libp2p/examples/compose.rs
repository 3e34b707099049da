//! One swarm with gossip, Kademlia and identify, over TCP, Noise and Yamux. The feature `all-protocols`
//! adds QUIC.
//!
//! ```text
//! compose                             # prints the addresses where it listens
//! compose /ip4/127.0.0.1/tcp/PORT
//! ```
//!
//! Members found by gossip become Kademlia peers once identify reports that they speak it. Gossip can dial the peers
//! that Kademlia knows.
//!
//! Kademlia is open to everyone, but gossip admits only the peers that you list. Type `allow ID` or `deny ID`
//! in each member's terminal, with the PeerId that another one has printed.

use std::error::Error;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Config, Event};
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{PeerId, SwarmBuilder, identify, kad, noise, tcp, yamux};

#[derive(NetworkBehaviour)]
struct Composed {
    gossip: Behaviour,
    kad: kad::Behaviour<kad::store::MemoryStore>,
    identify: identify::Behaviour,
}

impl Composed {
    fn new(key: &Keypair, admission: Admission) -> Result<Self, Box<dyn Error + Send + Sync>> {
        let me = PeerId::from(key.public());
        let config = Config::new(gossip_core::Config::lan(), admission);
        Ok(Self {
            gossip: Behaviour::new(me, config)?,
            kad: kad::Behaviour::new(me, kad::store::MemoryStore::new(me)),
            identify: identify::Behaviour::new(identify::Config::new("/compose/1".into(), key.public())),
        })
    }
}

/// Applies the commands on standard input. The list can be changed from any thread.
fn read_commands(admission: &Admission) {
    for line in std::io::stdin().lines().map_while(Result::ok) {
        match line.split_once(' ').map(|(command, peer)| (command, peer.trim().parse())) {
            Some(("allow", Ok(peer))) => admission.allow(peer),
            Some(("deny", Ok(peer))) => admission.deny(peer),
            _ => eprintln!("expected `allow ID` or `deny ID`"),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let admission = Admission::only([]);
    let edited = admission.clone();
    std::thread::spawn(move || read_commands(&edited));

    let builder = SwarmBuilder::with_new_identity().with_tokio().with_tcp(
        tcp::Config::default().nodelay(true),
        noise::Config::new,
        yamux::Config::default,
    )?;
    #[cfg(feature = "all-protocols")]
    let builder = builder.with_quic();
    let mut swarm = builder.with_behaviour(|key| Composed::new(key, admission))?.build();
    println!("PeerId: {}", swarm.local_peer_id());
    swarm.behaviour_mut().kad.set_mode(Some(kad::Mode::Server));
    swarm.listen_on("/ip4/0.0.0.0/tcp/0".parse()?)?;
    #[cfg(feature = "all-protocols")]
    swarm.listen_on("/ip4/0.0.0.0/udp/0/quic-v1".parse()?)?;
    // Contacts are retried, so the join succeeds once both ends have allowed each other.
    swarm.behaviour().gossip.handle().set_contacts(std::env::args().skip(1));
    loop {
        match swarm.select_next_some().await {
            SwarmEvent::NewListenAddr { address, .. } => println!("listens at {address}"),
            SwarmEvent::Behaviour(ComposedEvent::Gossip(Event::Node(event))) => println!("gossip: {event:?}"),
            SwarmEvent::Behaviour(ComposedEvent::Gossip(event)) => println!("{event:?}"),
            SwarmEvent::Behaviour(ComposedEvent::Kad(kad::Event::RoutingUpdated { peer, .. })) => {
                println!("kademlia: knows {peer}");
            }
            SwarmEvent::Behaviour(ComposedEvent::Identify(identify::Event::Received { peer_id, info, .. })) => {
                let speaks_kad = info.protocols.contains(&kad::PROTOCOL_NAME);
                println!("identify: {peer_id}, kademlia: {speaks_kad}");
                for address in info.listen_addrs.into_iter().filter(|_| speaks_kad) {
                    swarm.behaviour_mut().kad.add_address(&peer_id, address);
                }
            }
            _ => {}
        }
    }
}
