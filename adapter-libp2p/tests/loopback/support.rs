//! Swarms for tests, each driven by a task, and helpers that wait for conditions instead of fixed times.

use std::future::Future;
use std::time::Duration;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Config, Event, Handle, Libp2pPeer};
use gossip_conformance::timeouts::{LIMIT, detect_failures_quickly, relaxed};
use gossip_core::NodeId;
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, SwarmBuilder, noise, tcp, yamux};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

pub(crate) type Cluster = Handle<Libp2pPeer>;
type Command = Box<dyn FnOnce(&mut Swarm<Behaviour>) + Send>;

pub(crate) async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(LIMIT, future).await {
        Ok(result) => result,
        Err(_) => panic!("not within {LIMIT:?}: {what}"),
    }
}

pub(crate) fn config() -> Config {
    Config::new(relaxed(gossip_core::Config::local()), Admission::anyone())
}

/// The configuration for a test that waits until a member is down.
pub(crate) fn fast_detection() -> Config {
    let mut config = config();
    detect_failures_quickly(&mut config.node);
    config
}

/// Tolerates late acks, and maximises the reply timeout of connections, which is derived from the probe interval.
pub(crate) fn slow_probes() -> Config {
    let mut config = config();
    config.node.membership.probe_interval = Duration::from_secs(3);
    config.node.membership.probe_timeout = Duration::from_millis(1500);
    config
}

/// Creates a swarm over TCP, Noise and Yamux that closes connections unused for `idle`.
pub(crate) fn swarm<B: NetworkBehaviour>(idle: Duration, behaviour: impl FnOnce(PeerId) -> B) -> Swarm<B> {
    let key = Keypair::generate_ed25519();
    let behaviour = behaviour(key.public().to_peer_id());
    swarm_with_key(key, idle, behaviour)
}

pub(crate) fn swarm_with_key<B: NetworkBehaviour>(key: Keypair, idle: Duration, behaviour: B) -> Swarm<B> {
    SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|_| behaviour)
        .unwrap()
        .with_swarm_config(|config| config.with_idle_connection_timeout(idle))
        .with_connection_timeout(LIMIT / 2)
        .build()
}

/// Starts to listen, and drives the swarm until it has an address.
pub(crate) async fn listen_at<B: NetworkBehaviour>(swarm: &mut Swarm<B>, addr: &str) -> Multiaddr {
    swarm.listen_on(addr.parse().unwrap()).unwrap();
    within("an address to listen on", async {
        loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                return address;
            }
        }
    })
    .await
}

/// A node in its own swarm. Dropping it stops it at once.
pub(crate) struct Running {
    pub(crate) handle: Cluster,
    pub(crate) peer: PeerId,
    /// The listen address, without the PeerId.
    pub(crate) addr: Multiaddr,
    pub(crate) events: mpsc::UnboundedReceiver<SwarmEvent<Event>>,
    commands: mpsc::UnboundedSender<Command>,
    task: JoinHandle<()>,
}

impl Running {
    pub(crate) async fn start() -> Self {
        Self::with(config()).await
    }

    pub(crate) async fn with(config: Config) -> Self {
        Self::closing_idle(config, LIMIT).await
    }

    pub(crate) async fn closing_idle(config: Config, after: Duration) -> Self {
        let mut swarm = swarm(after, |peer| Behaviour::new(peer, config).unwrap());
        let addr = listen_at(&mut swarm, "/ip4/127.0.0.1/tcp/0").await;
        let (handle, peer) = (swarm.behaviour().handle().clone(), *swarm.local_peer_id());
        let (commands, mut to_do) = mpsc::unbounded_channel::<Command>();
        let (told, events) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            loop {
                tokio::select! {
                    event = swarm.select_next_some() => drop(told.send(event)),
                    Some(command) = to_do.recv() => command(&mut swarm),
                }
            }
        });
        Self { handle, peer, addr, events, commands, task }
    }

    pub(crate) fn id(&self) -> NodeId {
        Libp2pPeer::try_from(self.peer).unwrap().node_id()
    }

    pub(crate) fn addr_with_peer(&self) -> Multiaddr {
        self.addr.clone().with(Protocol::P2p(self.peer))
    }

    pub(crate) fn command(&self, command: impl FnOnce(&mut Swarm<Behaviour>) + Send + 'static) {
        assert!(self.commands.send(Box::new(command)).is_ok(), "the swarm is driven");
    }

    /// Makes the node join, without waiting for the outcome.
    pub(crate) fn join(&self, contact: Multiaddr) {
        self.command(move |swarm| swarm.behaviour_mut().join(contact).unwrap());
    }

    /// Returns the first result of `of` for an event of the swarm.
    pub(crate) async fn event<T>(&mut self, what: &str, of: impl Fn(SwarmEvent<Event>) -> Option<T>) -> T {
        within(what, async {
            loop {
                if let Some(found) = of(self.events.recv().await.expect("the swarm is driven")) {
                    return found;
                }
            }
        })
        .await
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts `size` nodes that join through the first one, and waits until all know each other.
pub(crate) async fn cluster(size: usize) -> Vec<Running> {
    cluster_with(size, config).await
}

pub(crate) async fn cluster_with(size: usize, config: fn() -> Config) -> Vec<Running> {
    let mut nodes = vec![Running::with(config()).await];
    for _ in 1..size {
        let node = Running::with(config()).await;
        node.join(nodes[0].addr_with_peer());
        nodes.push(node);
    }
    for node in &nodes {
        until(&node.handle, "everybody is known", |cluster| live(cluster) == size).await;
    }
    nodes
}

/// Waits until `condition` holds, and checks it after each event.
pub(crate) async fn until(cluster: &Cluster, what: &str, condition: impl Fn(&Cluster) -> bool) {
    let mut events = cluster.events();
    let holds = async {
        while !condition(cluster) {
            assert!(events.recv().await.is_some(), "closed before: {what}");
        }
    };
    if tokio::time::timeout(LIMIT, holds).await.is_err() {
        let known = cluster.with(|node, _| {
            let members = node.members();
            members.iter().map(|member| (*member.addr, member.status)).collect::<Vec<_>>()
        });
        panic!("not within {LIMIT:?}: {what}; members: {known:?}; {:?}; {:?}", cluster.transport(), cluster.stats());
    }
}

/// Waits until `condition` holds. For counters, whose changes cause no events.
pub(crate) async fn until_counted(cluster: &Cluster, what: &str, condition: impl Fn(&Cluster) -> bool) {
    within(what, async {
        let mut checks = tokio::time::interval(Duration::from_millis(5));
        while !condition(cluster) {
            checks.tick().await;
        }
    })
    .await;
}

pub(crate) fn live(cluster: &Cluster) -> usize {
    cluster.with(|node, _| node.members().live())
}
