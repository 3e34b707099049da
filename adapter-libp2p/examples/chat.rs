//! A chat: broadcasts each input line to all members, and prints their messages.
//!
//! ```text
//! chat                                # prints the address where it listens
//! chat /ip4/127.0.0.1/tcp/PORT        # that address
//! ```

use std::error::Error;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Config, Event, Libp2pPeer, Topic};
use gossip_core::Event::Members;
use libp2p::swarm::SwarmEvent;
use libp2p::{SwarmBuilder, noise, tcp, yamux};
use tokio::io::{AsyncBufReadExt as _, BufReader};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // Any peer may join, so the swarm listens only on loopback. The example `compose` has an allow list.
    let config = Config::new(gossip_core::Config::lan(), Admission::anyone());
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Ok(Behaviour::new(key.public().to_peer_id(), config)?))?
        .build();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
    for contact in std::env::args().skip(1) {
        swarm.behaviour_mut().join(contact.parse()?)?;
    }

    let cluster = swarm.behaviour().handle().clone();
    tokio::spawn(print_messages(cluster.topic(b"chat")?));
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let mut typing = true;
    loop {
        tokio::select! {
            event = swarm.select_next_some() => match event {
                SwarmEvent::NewListenAddr { address, .. } => println!("listens at {address}"),
                SwarmEvent::Behaviour(Event::Node(Members(changes))) => {
                    for member in changes {
                        println!("* {}: {:?}", member.addr, member.change);
                    }
                }
                SwarmEvent::Behaviour(Event::JoinFailed { contact, reason }) => println!("cannot join {contact}: {reason}"),
                _ => {}
            },
            line = lines.next_line(), if typing => match line? {
                Some(line) => if let Err(error) = cluster.publish(b"chat", line.as_bytes()) {
                    println!("cannot send: {error}");
                },
                None => typing = false,
            },
            _ = tokio::signal::ctrl_c() => break,
        }
    }
    // The swarm must run until the leave has been sent.
    tokio::select! {
        () = cluster.leave() => {}
        () = async { while swarm.next().await.is_some() {} } => {}
    }
    Ok(())
}

/// Runs in a task of its own, because the member cannot respond to probes while the swarm loop handles a message.
async fn print_messages(mut topic: Topic<Libp2pPeer>) {
    while let Some(message) = topic.recv().await {
        match message {
            Ok(message) => println!("{}> {}", message.id.origin, String::from_utf8_lossy(message.payload())),
            Err(lagged) => println!("* {lagged}"),
        }
    }
}
