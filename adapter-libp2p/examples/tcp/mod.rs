//! Lets the example `discovery` look the same as over UDP: a swarm over TCP with a new key, driven by a task.

use std::error::Error;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Behaviour, Config, Handle, Libp2pPeer};
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};

pub(crate) struct Options(Config);

impl Options {
    pub(crate) fn named(name: &str, node: gossip_core::Config) -> Self {
        let mut config = Config::new(node);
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

/// Starts a node that listens at `addr`.
pub(crate) async fn bind(addr: Multiaddr, options: Options) -> Result<Running, Box<dyn Error>> {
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
