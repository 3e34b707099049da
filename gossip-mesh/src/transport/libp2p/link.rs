//! The member's end of its connection to the swarm.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use gossip_adapter_libp2p::{Handle, Libp2pPeer};
use gossip_mesh::Result;
use gossip_mesh::transport::{Contact, Link, Runtime, Work};
use libp2p::Multiaddr;
use tokio::sync::{mpsc, oneshot, watch};

use super::multiaddr;

/// A request to find the peer at an address.
pub(super) struct Dial {
    pub(super) address: Multiaddr,
    /// Gets `None` if the peer is this member itself.
    pub(super) peer: oneshot::Sender<Result<Option<Libp2pPeer>>>,
}

/// The swarm's end. Its channel of dials closes when the member is dropped.
pub(super) struct Requests {
    pub(super) dials: mpsc::UnboundedReceiver<Dial>,
    /// The first address of the swarm that has an IP address and a port.
    pub(super) listens_on: watch::Sender<Option<SocketAddr>>,
}

pub(super) struct SwarmLink {
    /// The address of a swarm that this crate has built.
    pub(super) bound: Option<SocketAddr>,
    listens_on: watch::Receiver<Option<SocketAddr>>,
    handle: Handle<Libp2pPeer>,
    dials: mpsc::UnboundedSender<Dial>,
    runtime: Arc<dyn Runtime>,
}

impl SwarmLink {
    pub(super) fn new(handle: Handle<Libp2pPeer>, runtime: Arc<dyn Runtime>) -> (Self, Requests) {
        let (dials_tx, dials_rx) = mpsc::unbounded_channel();
        let (listens_tx, listens_rx) = watch::channel(None);
        let link = Self { bound: None, listens_on: listens_rx, handle, dials: dials_tx, runtime };
        (link, Requests { dials: dials_rx, listens_on: listens_tx })
    }
}

impl Link<Libp2pPeer> for SwarmLink {
    fn local_addr(&self) -> SocketAddr {
        self.bound.or(*self.listens_on.borrow()).unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into())
    }

    fn resolve(&self, contact: &str) -> Work<Result<Vec<Libp2pPeer>>> {
        let address = contact.parse::<Multiaddr>().ok();
        let contact = contact.to_string();
        let dials = self.dials.downgrade();
        let runtime = Arc::clone(&self.runtime);
        Box::pin(async move {
            // TCP dials both families, whatever it listens on.
            let any = SocketAddr::new(IpAddr::from([0; 16]), 0);
            let addresses = match address {
                Some(address) => vec![address],
                None => Contact::parse(&contact)?.resolve(&*runtime, any).await?.into_iter().map(multiaddr).collect(),
            };
            dial_all(&dials, addresses).await
        })
    }

    fn leave(&self) -> Work {
        let handle = self.handle.clone();
        let dials = self.dials.clone();
        Box::pin(async move {
            handle.leave().await;
            dials.closed().await;
        })
    }
}

/// Returns the peers at the addresses. It is an error only if no dial has found one.
async fn dial_all(dials: &mpsc::WeakUnboundedSender<Dial>, addresses: Vec<Multiaddr>) -> Result<Vec<Libp2pPeer>> {
    let dial = |address| {
        let (peer, outcome) = oneshot::channel();
        dials.upgrade()?.send(Dial { address, peer }).ok().map(|()| outcome)
    };
    let outcomes: Vec<_> = addresses.into_iter().filter_map(dial).collect();

    let mut peers = Vec::new();
    let mut refusal = None;
    for outcome in outcomes {
        match outcome.await {
            Ok(Ok(peer)) => peers.extend(peer),
            failed => refusal = failed.ok().and_then(Result::err),
        }
    }
    refusal.filter(|_| peers.is_empty()).map_or(Ok(peers), Err)
}
