//! Benchmark peer for iroh-gossip with its default settings. Its endpoint has no relay, discovery or DNS server.

use std::net::SocketAddr;

use futures_lite::StreamExt as _;
use iroh::address_lookup::memory::MemoryLookup;
use iroh::dns::DnsResolver;
use iroh::endpoint::presets;
use iroh::protocol::Router;
use iroh::{Endpoint, EndpointAddr, RelayMode, SecretKey};
use iroh_gossip::api::Event;
use iroh_gossip::{ALPN, Gossip, TopicId};
use peer_control::{Command, Control, Result};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let mut control = Control::wait_for_start().await?;
    let address_book = MemoryLookup::new();
    let mut contacts = Vec::new();
    for &addr in &control.contacts {
        let id = secret_key(addr).public();
        address_book.add_endpoint_info(EndpointAddr::new(id).with_ip_addr(addr));
        contacts.push(id);
    }
    let endpoint = Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .dns_resolver(DnsResolver::builder().disable_fallback().build())
        .address_lookup(address_book)
        .secret_key(secret_key(control.bind))
        .clear_ip_transports()
        .bind_addr(control.bind)?
        .bind()
        .await?;
    let gossip = Gossip::builder().spawn(endpoint.clone());
    let _router = Router::builder(endpoint).accept(ALPN, gossip.clone()).spawn();
    let (sender, mut events) = gossip.subscribe(TopicId::from_bytes([1; 32]), contacts).await?.split();
    control.started();

    loop {
        tokio::select! {
            biased;
            event = events.next() => match event.ok_or("the member has stopped")?? {
                Event::Received(message) => control.reporter.message(&message.content),
                Event::Lagged => return Err("the subscriber was too slow".into()),
                Event::NeighborUp(_) | Event::NeighborDown(_) => {}
            },
            command = control.next() => match command? {
                Command::Publish(payloads) => {
                    for payload in payloads {
                        sender.broadcast(payload).await?;
                    }
                }
                Command::Set(_) => return Err("iroh-gossip has no keys".into()),
            },
        }
    }
}

/// The key follows from the port, so that an address is enough to join a member.
fn secret_key(addr: SocketAddr) -> SecretKey {
    let mut key = [0; 32];
    key[..2].copy_from_slice(&addr.port().to_be_bytes());
    SecretKey::from_bytes(&key)
}
