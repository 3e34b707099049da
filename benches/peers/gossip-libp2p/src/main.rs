//! Benchmark peer for the libp2p adapter, with `Config::lan`, on the same transport as the gossipsub peer.

use std::collections::HashMap;
use std::net::SocketAddr;

use futures_lite::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Class, Config, Event, Libp2pPeer, MemberChange, Scope, gossip_core};
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, noise, tcp, yamux};
use peer_control::{Command, Control, Reporter, Result};

/// The runner names members by their ports.
type Ports = HashMap<PeerId, u16>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let name = control.bind.port().to_string();
    let mut swarm = SwarmBuilder::with_existing_identity(key(control.bind.port()))
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| {
            let config = Config::new(gossip_core::Config::lan(), Admission::anyone());
            Ok(Behaviour::new(key.public().to_peer_id(), config)?)
        })?
        .build();
    swarm.listen_on(multiaddr(control.bind))?;
    let handle = swarm.behaviour().handle().clone();
    handle.set_contacts(control.contacts.iter().copied().map(multiaddr));

    // The ports are consecutive, and the only contact is the first member.
    let first = control.contacts.first().unwrap_or(&control.bind).port();
    let ports = (first..).take(control.members as usize).map(|port| (key(port).public().to_peer_id(), port)).collect();
    let mut driver = tokio::spawn(drive(swarm, ports, control.reporter.clone()));
    control.started();

    loop {
        tokio::select! {
            outcome = &mut driver => return outcome?,
            command = control.next() => match command? {
                Command::Publish(payloads) => {
                    for payload in payloads {
                        handle.publish_waiting(Class::Normal, b"t", payload).await?;
                    }
                }
                Command::Set(value) => _ = handle.set(Scope::Shared, name.as_bytes(), value.as_bytes())?,
            },
        }
    }
}

async fn drive(mut swarm: Swarm<Behaviour>, ports: Ports, reporter: Reporter) -> Result {
    while let Some(event) = swarm.next().await {
        if let SwarmEvent::Behaviour(Event::Node(event)) = event {
            report(&reporter, &ports, event)?;
        }
    }
    Err("the swarm has stopped".into())
}

fn report(reporter: &Reporter, ports: &Ports, event: gossip_core::Event<Libp2pPeer>) -> Result {
    match event {
        gossip_core::Event::Broadcast(message) => reporter.message(message.payload()),
        gossip_core::Event::Kv(change) => reporter.key(str::from_utf8(&change.key)?.parse()?),
        gossip_core::Event::Members(members) => {
            for member in members {
                let port = *ports.get(&member.addr.into()).ok_or("an unknown peer has joined")?;
                match member.change {
                    MemberChange::Up => reporter.up(port),
                    MemberChange::Down | MemberChange::Left => reporter.down(port),
                    _ => {}
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Derives a member's key from its port, so that all members can map PeerIds to ports.
fn key(port: u16) -> Keypair {
    let mut secret = [0; 32];
    secret[..2].copy_from_slice(&port.to_be_bytes());
    Keypair::ed25519_from_bytes(secret).expect("any 32 bytes are a key")
}

fn multiaddr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Protocol::Tcp(addr.port()))
}
