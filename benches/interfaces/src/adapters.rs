//! Starts nodes on each adapter, on the loopback interface.

use std::any::Any;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use futures_lite::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Libp2pPeer};
use gossip_adapter_tokio_udp::{Options, UdpNode};
use gossip_core::{Config, Peer};
use gossip_handle::Handle;
use libp2p::swarm::SwarmEvent;
use libp2p::{SwarmBuilder, noise, tcp, yamux};
use tokio::task::JoinSet;

use crate::Result;

const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// A running node, which stops when it is dropped.
pub(crate) struct Node<P: Peer> {
    pub(crate) handle: Handle<P>,
    /// The address through which others join.
    pub(crate) contact: String,
    _driver: Box<dyn Any>,
}

pub(crate) trait Adapter {
    const NAME: &'static str;
    type Peer: Peer;

    async fn start(name: &str) -> Result<Node<Self::Peer>>;
}

pub(crate) struct Tokio;
pub(crate) struct AsyncIo;
pub(crate) struct Libp2p;

/// Returns the default settings, with timeouts for a busy machine and space for the largest sets and maps.
pub(crate) fn config() -> Config {
    let mut config = gossip_conformance::timeouts::relaxed(Config::lan());
    config.kv.max_value = 1 << 20;
    config
}

impl From<UdpNode> for Node<SocketAddr> {
    fn from(node: UdpNode) -> Self {
        Self { handle: node.handle().clone(), contact: node.local_addr().to_string(), _driver: Box::new(node) }
    }
}

impl Adapter for Tokio {
    const NAME: &'static str = "tokio";
    type Peer = SocketAddr;

    async fn start(name: &str) -> Result<Node<SocketAddr>> {
        Ok(gossip_adapter_tokio_udp::bind(ANY_PORT, Options::named(name, config())).await?.into())
    }
}

impl Adapter for AsyncIo {
    const NAME: &'static str = "async-std";
    type Peer = SocketAddr;

    async fn start(name: &str) -> Result<Node<SocketAddr>> {
        Ok(gossip_adapter_async_std::bind(ANY_PORT, Options::named(name, config())).await?.into())
    }
}

impl Adapter for Libp2p {
    const NAME: &'static str = "libp2p";
    type Peer = Libp2pPeer;

    async fn start(_name: &str) -> Result<Node<Libp2pPeer>> {
        let config = gossip_adapter_libp2p::Config::new(config(), Admission::anyone());
        let mut swarm = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
            .with_behaviour(|key| Ok(Behaviour::new(key.public().to_peer_id(), config)?))?
            .build();

        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.next().await.ok_or("the swarm has ended")? {
                break address;
            }
        };

        let handle = swarm.behaviour().handle().clone();
        let contact = format!("{address}/p2p/{}", swarm.local_peer_id());
        let mut driver = JoinSet::new();
        driver.spawn(swarm.for_each(drop));
        Ok(Node { handle, contact, _driver: Box::new(driver) })
    }
}
