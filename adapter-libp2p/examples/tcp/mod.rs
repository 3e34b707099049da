//! Lets the example `discovery` look the same as over UDP: a swarm over TCP with a new key, driven by a task.

use std::error::Error;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Config, Handle, Libp2pPeer};
use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};

pub(crate) struct Options(Config);

impl Options {
    pub(crate) fn named(name: &str, node: gossip_core::Config) -> Self {
        let mut config = Config::new(node, Admission::anyone());
        config.name = Some(name.into());
        Self(config)
    }
}

pub(crate) struct Running(Handle<Libp2pPeer>);

impl Running {
    pub(crate) fn handle(&self) -> &Handle<Libp2pPeer> {
        &self.0
    }
}

/// Starts a node that listens at `addr`. It admits any peer, so that must be a loopback address.
pub(crate) async fn bind(addr: Multiaddr, options: Options) -> Result<Running, Box<dyn Error>> {
    if !matches!(addr.iter().next(), Some(Protocol::Ip4(ip)) if ip.is_loopback()) {
        return Err("this example admits any peer, so it listens only on 127.0.0.1; see the example `compose`".into());
    }
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)?
        .with_behaviour(|key| Ok(Behaviour::new(key.public().to_peer_id(), options.0)?))?
        .build();
    swarm.listen_on(addr)?;
    let handle = swarm.behaviour().handle().clone();
    tokio::spawn(async move { while swarm.next().await.is_some() {} });
    Ok(Running(handle))
}
