//! Benchmark peer for libp2p's gossipsub over TCP, Noise and Yamux. Like the other peers, it does not sign messages.

use std::net::SocketAddr;

use futures_lite::StreamExt as _;
use libp2p::gossipsub::{Behaviour, ConfigBuilder, Event, IdentTopic, MessageAuthenticity, MessageId, ValidationMode};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};
use peer_control::{Command, Control, Result, message_id};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let config = ConfigBuilder::default()
        .validation_mode(ValidationMode::Anonymous)
        .message_id_fn(|message| MessageId::new(&message_id(&message.data)))
        .build()?;
    let topic = IdentTopic::new("t");
    let mut behaviour: Behaviour = Behaviour::new(MessageAuthenticity::Anonymous, config)?;
    behaviour.subscribe(&topic)?;
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|_| behaviour)?
        .build();
    swarm.listen_on(multiaddr(control.bind))?;
    for &contact in &control.contacts {
        swarm.dial(multiaddr(contact))?;
    }
    control.started();

    loop {
        tokio::select! {
            biased;
            Some(event) = swarm.next() => match event {
                SwarmEvent::Behaviour(Event::Message { message, .. }) => control.reporter.message(&message.data),
                SwarmEvent::OutgoingConnectionError { error, .. } => return Err(error.into()),
                _ => {}
            },
            command = control.next() => match command? {
                Command::Publish(payloads) => {
                    for payload in payloads {
                        swarm.behaviour_mut().publish(topic.hash(), payload)?;
                    }
                }
                Command::Set(_) => return Err("gossipsub has no keys".into()),
            },
        }
    }
}

fn multiaddr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Protocol::Tcp(addr.port()))
}
