//! A member whose swarm is driven by a task that records its events.

#![expect(unreachable_code, reason = "`NetworkBehaviour` derives a conversion from the limits' `Infallible` event")]

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Behaviour, Config, Event, MemberChange};
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::transport::{ListenerId, MemoryTransport};
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{self, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, Transport as _, plaintext, yamux};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::loopback::support::{Cluster, config, live, until};

#[derive(NetworkBehaviour)]
pub(super) struct Protocols {
    limits: connection_limits::Behaviour,
    streams: libp2p_stream::Behaviour,
    pub(super) gossip: Behaviour,
}

type Command = Box<dyn FnOnce(&mut Swarm<Protocols>) + Send>;

pub(super) struct Settings {
    pub(super) key: Keypair,
    pub(super) config: Config,
    pub(super) address: Multiaddr,
    /// The swarm's own limit of established connections.
    pub(super) limit: Option<u32>,
    /// Whether the connections run in the swarm's task, and so stop with it.
    pub(super) can_freeze: bool,
}

impl Default for Settings {
    fn default() -> Self {
        static NEXT_PORT: AtomicU64 = AtomicU64::new(1);
        let address = Protocol::Memory(NEXT_PORT.fetch_add(1, Ordering::Relaxed)).into();
        Self { key: Keypair::generate_ed25519(), config: config(), address, limit: None, can_freeze: false }
    }
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) peak_connections: u32,
    pub(super) declared_down: usize,
    pub(super) failed_joins: usize,
    pub(super) failed_dials: usize,
    /// The peer of each connection that has closed.
    pub(super) closed: Vec<PeerId>,
}

impl Record {
    fn add(&mut self, event: SwarmEvent<ProtocolsEvent>, connections: u32) {
        self.peak_connections = self.peak_connections.max(connections);
        match event {
            SwarmEvent::ConnectionClosed { peer_id, .. } => self.closed.push(peer_id),
            SwarmEvent::OutgoingConnectionError { .. } => self.failed_dials += 1,
            SwarmEvent::Behaviour(ProtocolsEvent::Gossip(Event::JoinFailed { .. })) => self.failed_joins += 1,
            SwarmEvent::Behaviour(ProtocolsEvent::Gossip(Event::Node(gossip_core::Event::Members(changes)))) => {
                self.declared_down += changes.iter().filter(|it| it.change == MemberChange::Down).count();
            }
            _ => {}
        }
    }
}

pub(super) struct Member {
    pub(super) handle: Cluster,
    pub(super) key: Keypair,
    pub(super) peer: PeerId,
    pub(super) address: Multiaddr,
    pub(super) streams: libp2p_stream::Control,
    record: Arc<Mutex<Record>>,
    commands: mpsc::UnboundedSender<Command>,
    task: JoinHandle<Swarm<Protocols>>,
}

impl Settings {
    /// Creates a swarm that does not listen, and that the caller has to poll.
    pub(super) fn into_swarm(self) -> Swarm<Protocols> {
        let Self { key, config, limit, can_freeze, .. } = self;
        let peer = key.public().to_peer_id();
        let protocols = Protocols {
            limits: connection_limits::Behaviour::new(ConnectionLimits::default().with_max_established(limit)),
            streams: libp2p_stream::Behaviour::new(),
            gossip: Behaviour::new(peer, config).unwrap(),
        };

        let transport = MemoryTransport::new().upgrade(Version::V1).authenticate(plaintext::Config::new(&key));
        let transport = transport.multiplex(yamux::Config::default()).boxed();
        let config = if can_freeze { swarm::Config::without_executor() } else { swarm::Config::with_tokio_executor() };
        // The swarm closes no connection during a test.
        let config = config.with_idle_connection_timeout(Duration::from_secs(600));
        Swarm::new(transport, protocols, peer, config)
    }

    pub(super) async fn start(self) -> Member {
        let key = self.key.clone();
        let address = self.address.clone();
        let mut swarm = self.into_swarm();
        let peer = *swarm.local_peer_id();
        let handle = swarm.behaviour().gossip.handle().clone();
        let streams = swarm.behaviour().streams.new_control();

        let listener = swarm.listen_on(address.clone()).unwrap();
        while !matches!(swarm.select_next_some().await, SwarmEvent::NewListenAddr { .. }) {}

        let record = Arc::default();
        let (commands, commands_rx) = mpsc::unbounded_channel();
        let task = tokio::spawn(drive(swarm, listener, commands_rx, Arc::clone(&record)));
        Member { handle, key, peer, address, streams, record, commands, task }
    }
}

async fn drive(
    mut swarm: Swarm<Protocols>,
    listener: ListenerId,
    mut commands: mpsc::UnboundedReceiver<Command>,
    record: Arc<Mutex<Record>>,
) -> Swarm<Protocols> {
    loop {
        tokio::select! {
            event = swarm.select_next_some() => {
                // The swarm's own count includes denied connections, until it has closed them.
                let connections = swarm.behaviour().gossip.handle().transport().connections as u32;
                record.lock().unwrap().add(event, connections);
            }
            command = commands.recv() => match command {
                Some(command) => command(&mut swarm),
                None => break,
            }
        }
    }
    // Only this frees an address in memory.
    swarm.remove_listener(listener);
    swarm
}

impl Member {
    pub(super) async fn start() -> Self {
        Settings::default().start().await
    }

    pub(super) fn command(&self, command: impl FnOnce(&mut Swarm<Protocols>) + Send + 'static) {
        assert!(self.commands.send(Box::new(command)).is_ok(), "the swarm is driven");
    }

    pub(super) fn join(&self, contact: &Multiaddr) {
        let contact = contact.clone();
        self.command(|swarm| swarm.behaviour_mut().gossip.join(contact).unwrap());
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap()
    }

    pub(super) async fn until_live(&self, members: usize) {
        until(&self.handle, "the number of live members", |cluster| live(cluster) == members).await;
    }

    pub(super) async fn until_all_have_hints(&self) {
        let has_hints =
            |cluster: &Cluster| cluster.inspect(|node, _| node.members().iter().all(|it| !it.hints.is_empty()));
        until(&self.handle, "the addresses of all members", has_hints).await;
    }

    /// Stops driving the swarm. Its connections stay open until it is dropped.
    pub(super) async fn stop(self) -> Swarm<Protocols> {
        drop(self.commands);
        self.task.await.unwrap()
    }
}
