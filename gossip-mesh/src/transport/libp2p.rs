//! A member in a libp2p swarm on tokio, over TCP, Noise and Yamux. Only the imports of a program change:
//!
//! ```text
//! use gossip_mesh::libp2p::{Mesh, OverLibp2p as _};
//! ```
//!
//! The id of the member follows from its libp2p key, which the data directory keeps as `libp2p.key`. Without a data
//! directory each start has a new key. Contacts may also be multiaddresses. Agents do not speak this transport.

use std::collections::HashMap;
use std::io::{self, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

use futures_lite::StreamExt as _;
use futures_lite::future::or;
pub use gossip_adapter_libp2p::Libp2pPeer;
use gossip_adapter_libp2p::{Behaviour, Config, Event, Handle};
use gossip_mesh::transport::{Contact, DEFAULT_PORT, Link, Runtime, Start, Tokio, Transport, Work, parse_address};
use gossip_mesh::{Builder, Error, ErrorKind, Result};
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::dial_opts::DialOpts;
use libp2p::swarm::{ConnectionId, DialError, SwarmEvent};
use libp2p::{Multiaddr, Swarm, SwarmBuilder, noise, tcp, yamux};
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

/// A running member over libp2p.
pub type Mesh = gossip_mesh::Mesh<Libp2pPeer>;

/// Gives [`Mesh`] its builder.
pub trait OverLibp2p {
    /// Begins the settings of a member over libp2p.
    fn builder(name: impl Into<String>) -> Builder<Libp2p> {
        Builder::new(name, Libp2p::default())
    }
}

impl OverLibp2p for Mesh {}

/// The transport, for [`Builder::new`].
#[derive(Debug, Default)]
pub struct Libp2p {
    /// The key of the member, in place of a stored or a new one.
    pub key: Option<Keypair>,
}

/// An address to dial, and the caller that waits for its peer. None is this member itself.
type Dial = (Multiaddr, oneshot::Sender<Result<Option<Libp2pPeer>>>);

impl Transport for Libp2p {
    type Address = Libp2pPeer;

    fn runtime(&self) -> Result<Arc<dyn Runtime>> {
        Ok(Arc::new(Tokio::current()?))
    }

    async fn start(self, start: Start) -> Result<Mesh> {
        let (plan, runtime) = (start.plan().clone(), Arc::clone(start.runtime()));
        let bind = parse_address(&plan.bind, DEFAULT_PORT)?;
        let advertise = plan.advertise.as_deref().map(|text| parse_address(text, 0)).transpose()?;
        plan.contacts
            .iter()
            .filter(|text| text.parse::<Multiaddr>().is_err())
            .try_for_each(|text| Contact::parse(text).map(drop))?;
        let key = match (self.key, &plan.data_dir) {
            (Some(key), _) => key,
            (None, Some(folder)) => stored_key(&folder.join("libp2p.key"))?,
            (None, None) => Keypair::generate_ed25519(),
        };
        let (me, config, clock) = (key.public().to_peer_id(), Config::new(plan.config), gossip_handle::clock());
        let peer = Libp2pPeer::try_from(me).map_err(|error| Error::new(ErrorKind::Invalid, error))?;
        let (node, layers) = start.open(peer, Some(peer.node_id()), config.seed, clock.now())?;
        let behaviour = Behaviour::with_node(me, &config, node, clock);
        let (handle, ready) = (behaviour.handle().clone(), layers.attach(behaviour.handle()));

        let Ok(swarm) = SwarmBuilder::with_existing_identity(key)
            .with_tokio()
            .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)
            .map_err(|error| Error::new(ErrorKind::Other, format!("cannot set libp2p up: {error}")))?
            .with_behaviour(|_| behaviour);
        let mut swarm = swarm.build();
        let bound = listen(&mut swarm, bind).await?;
        if let Some(addr) = advertise {
            swarm.add_external_address(multiaddr(
                (addr.ip(), if addr.port() == 0 { bound.port() } else { addr.port() }).into(),
            ));
        }
        let (dials, to_dial) = mpsc::unbounded_channel();
        runtime.spawn(Box::pin(drive(swarm, to_dial)));
        Ok(ready.run(Running { bound, handle, dials, runtime }))
    }
}

/// Reads the key of a data directory, or creates it.
fn stored_key(path: &Path) -> Result<Keypair> {
    let load = || match std::fs::read(path).map(Zeroizing::new) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let (key, new) = (Keypair::generate_ed25519(), path.with_extension("new"));
            let mut options = std::fs::OpenOptions::new();
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
            let mut file = options.write(true).create(true).truncate(true).open(&new)?;
            file.write_all(&Zeroizing::new(key.to_protobuf_encoding().map_err(io::Error::other)?))?;
            file.sync_all()?;
            std::fs::rename(&new, path)?;
            std::fs::File::open(path.with_file_name("."))?.sync_all().map(|()| key)
        }
        bytes => Keypair::from_protobuf_encoding(&bytes?).map_err(io::Error::other),
    };
    load().map_err(|error| {
        Error::new(ErrorKind::Disk, format!("cannot use {}: {error}", path.display()))
            .hint("restore it from a backup, or move the whole directory away: the member then starts as a new one")
    })
}

fn multiaddr(addr: SocketAddr) -> Multiaddr {
    Multiaddr::from(addr.ip()).with(Protocol::Tcp(addr.port()))
}

/// Opens the listener, and returns its address.
async fn listen(swarm: &mut Swarm<Behaviour>, bind: SocketAddr) -> Result<SocketAddr> {
    let refused =
        |kind, error: &dyn std::fmt::Debug| Error::new(kind, format!("cannot listen at TCP {bind}: {error:?}"));
    // libp2p shares its port with other processes, so only a socket without that option finds it in use.
    if let Err(error) = std::net::TcpListener::bind(bind) {
        let kind = if error.kind() == io::ErrorKind::AddrInUse { ErrorKind::AddressInUse } else { ErrorKind::Network };
        return Err(refused(kind, &format_args!("{error}")));
    }
    swarm.listen_on(multiaddr(bind)).map_err(|error| refused(ErrorKind::Network, &error))?;
    loop {
        match swarm.next().await {
            Some(SwarmEvent::NewListenAddr { address, .. }) => {
                let port =
                    address.iter().find_map(|part| if let Protocol::Tcp(port) = part { Some(port) } else { None });
                return Ok(SocketAddr::new(bind.ip(), port.unwrap_or(bind.port())));
            }
            Some(SwarmEvent::ListenerError { error, .. } | SwarmEvent::ListenerClosed { reason: Err(error), .. }) => {
                return Err(refused(ErrorKind::Network, &error));
            }
            _ => {}
        }
    }
}

/// Drives the swarm until the node has left or its link is dropped. The peer at an address is found by dialling it.
async fn drive(mut swarm: Swarm<Behaviour>, mut to_dial: mpsc::UnboundedReceiver<Dial>) {
    let mut dialling: HashMap<ConnectionId, Dial> = HashMap::new();
    let unreached = |address, error| Error::new(ErrorKind::Network, format!("cannot join through {address}: {error}"));
    while let Some(next) = or(async { to_dial.recv().await.map(Err) }, async { swarm.next().await.map(Ok) }).await {
        match next {
            Err((address, to)) => {
                let dial = DialOpts::unknown_peer_id().address(address.clone()).allocate_new_port().build();
                let connection = dial.connection_id();
                match swarm.dial(dial) {
                    Ok(()) => _ = dialling.insert(connection, (address, to)),
                    Err(error) => _ = to.send(Err(unreached(address, error))),
                }
            }
            Ok(SwarmEvent::ConnectionEstablished { peer_id, connection_id, .. }) => {
                if let Some((_, to)) = dialling.remove(&connection_id) {
                    _ = to.send(Ok(Libp2pPeer::try_from(peer_id).ok()));
                }
            }
            Ok(SwarmEvent::OutgoingConnectionError { connection_id, error, .. }) => {
                match (dialling.remove(&connection_id), error) {
                    (Some((_, to)), DialError::LocalPeerId { .. }) => _ = to.send(Ok(None)),
                    (Some((address, to)), error) => _ = to.send(Err(unreached(address, error))),
                    (None, _) => {}
                }
            }
            Ok(SwarmEvent::Behaviour(Event::Node(gossip_core::Event::Left))) => return,
            Ok(_) => {}
        }
    }
}

struct Running {
    bound: SocketAddr,
    handle: Handle<Libp2pPeer>,
    dials: mpsc::UnboundedSender<Dial>,
    runtime: Arc<dyn Runtime>,
}

impl Link<Libp2pPeer> for Running {
    fn local_addr(&self) -> SocketAddr {
        self.bound
    }

    fn resolve(&self, contact: &str) -> Work<Result<Vec<Libp2pPeer>>> {
        let (contact, dials, runtime) = (contact.to_string(), self.dials.downgrade(), Arc::clone(&self.runtime));
        Box::pin(async move {
            // TCP dials both families, whatever it listens on.
            let any = SocketAddr::new(IpAddr::from([0; 16]), 0);
            let addresses: Vec<Multiaddr> = match contact.parse() {
                Ok(address) => vec![address],
                Err(_) => Contact::parse(&contact)?.resolve(&*runtime, any).await?.into_iter().map(multiaddr).collect(),
            };
            let dial = |address| {
                let (to, peer) = oneshot::channel();
                dials.upgrade()?.send((address, to)).ok().map(|()| peer)
            };
            let (mut peers, mut refusal) = (Vec::new(), None);
            for peer in addresses.into_iter().filter_map(dial).collect::<Vec<_>>() {
                match peer.await {
                    Ok(Ok(peer)) => peers.extend(peer),
                    failed => refusal = failed.ok().and_then(Result::err),
                }
            }
            refusal.filter(|_| peers.is_empty()).map_or(Ok(peers), Err)
        })
    }

    fn leave(&self) -> Work {
        let (handle, dials) = (self.handle.clone(), self.dials.clone());
        Box::pin(async move {
            handle.leave().await;
            dials.closed().await;
        })
    }
}
