//! A member in a swarm with the settings of a plan, and an outsider that only holds a connection.

#![expect(unreachable_code, reason = "`NetworkBehaviour` derives a conversion from the limits' `Infallible` event")]

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt as _, StreamExt as _};
use gossip_adapter_libp2p::{Admission, Behaviour, Config, Event, MemberChange};
use libp2p::connection_limits::{self, ConnectionLimits};
use libp2p::core::ConnectedPoint;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::swarm::{self, DialError, NetworkBehaviour, SwarmEvent, dummy};
use libp2p::{Multiaddr, Swarm, Transport as _, identify, ping, plaintext, yamux};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::network::Interface;
use super::plan::{Budget, Plan};
use crate::loopback::support::Cluster;

pub(super) const PORT: u8 = 5;
/// The timeout that `SwarmBuilder` sets.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
const OUTSIDER_REDIAL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(NetworkBehaviour)]
struct Protocols {
    limits: connection_limits::Behaviour,
    identify: Toggle<identify::Behaviour>,
    ping: Toggle<ping::Behaviour>,
    gossip: Behaviour,
}

/// What has gone wrong in all members of a run.
#[derive(Default)]
pub(super) struct Incidents {
    pub(super) panics: AtomicUsize,
    pub(super) declared_down: AtomicUsize,
    pub(super) failed_messages: AtomicUsize,
    /// Connections that one member has dialled to another, including those that a limit has denied.
    pub(super) handshakes: AtomicUsize,
}

impl Incidents {
    pub(super) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let incidents = Arc::clone(self);
        tokio::spawn(async move {
            let has_panicked = AssertUnwindSafe(task).catch_unwind().await.is_err();
            incidents.panics.fetch_add(has_panicked.into(), Relaxed);
        })
    }

    fn record(&self, event: &SwarmEvent<ProtocolsEvent>) {
        match event {
            SwarmEvent::Behaviour(ProtocolsEvent::Gossip(Event::Node(gossip_core::Event::Members(changes)))) => {
                let down = changes.iter().filter(|it| it.change == MemberChange::Down).count();
                self.declared_down.fetch_add(down, Relaxed);
            }
            SwarmEvent::ConnectionEstablished { endpoint: ConnectedPoint::Dialer { .. }, .. }
            | SwarmEvent::OutgoingConnectionError { error: DialError::Denied { .. }, peer_id: Some(_), .. } => {
                self.handshakes.fetch_add(1, Relaxed);
            }
            _ => {}
        }
    }
}

/// Dropping a member stops it immediately.
pub(super) struct Member {
    pub(super) handle: Cluster,
    dials: mpsc::UnboundedSender<Multiaddr>,
    task: JoinHandle<()>,
}

impl Member {
    /// Starts a member that listens at the first address, and announces the others too.
    pub(super) fn start(
        plan: &Plan,
        key: &Keypair,
        admission: &Admission,
        interface: Interface,
        addresses: &[Multiaddr],
        incidents: &Arc<Incidents>,
    ) -> Self {
        let mut swarm = new_swarm(plan, key, interface, protocols(plan, key, admission), incidents);
        swarm.listen_on(addresses[0].clone()).unwrap();
        for address in &addresses[1..] {
            swarm.add_external_address(address.clone());
        }

        let handle = swarm.behaviour().gossip.handle().clone();
        let (dials, dials_rx) = mpsc::unbounded_channel();
        let task = incidents.spawn(drive(swarm, dials_rx, Arc::clone(incidents)));
        Self { handle, dials, task }
    }

    /// Dials as the application.
    pub(super) fn dial(&self, address: Multiaddr) {
        _ = self.dials.send(address);
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Starts a peer without any protocol, which dials an address whenever it has no connection.
pub(super) fn start_outsider(
    plan: &Plan,
    key: &Keypair,
    interface: Interface,
    to: Multiaddr,
    incidents: &Arc<Incidents>,
) {
    let mut swarm = new_swarm(plan, key, interface, dummy::Behaviour, incidents);
    incidents.spawn(async move {
        let mut redials = tokio::time::interval(OUTSIDER_REDIAL_INTERVAL);
        loop {
            tokio::select! {
                _ = swarm.select_next_some() => {}
                _ = redials.tick() => {
                    if swarm.network_info().connection_counters().num_connections() == 0 {
                        swarm.dial(to.clone()).unwrap();
                    }
                }
            }
        }
    });
}

fn new_swarm<B: NetworkBehaviour>(
    plan: &Plan,
    key: &Keypair,
    interface: Interface,
    behaviour: B,
    incidents: &Arc<Incidents>,
) -> Swarm<B> {
    let version = if plan.negotiates_lazily { Version::V1Lazy } else { Version::V1 };
    let transport = interface.upgrade(version).authenticate(plaintext::Config::new(key));
    let transport = transport.multiplex(yamux::Config::default()).timeout(DIAL_TIMEOUT).boxed();
    let spawner = Arc::clone(incidents);
    let config = swarm::Config::with_executor(move |task: BoxFuture<'static, ()>| drop(spawner.spawn(task)));
    let config = config.with_idle_connection_timeout(plan.swarm_idle_timeout);
    Swarm::new(transport, behaviour, key.public().to_peer_id(), config)
}

fn protocols(plan: &Plan, key: &Keypair, admission: &Admission) -> Protocols {
    let limits = ConnectionLimits::default()
        .with_max_established_per_peer(plan.max_per_peer)
        .with_max_pending_outgoing(plan.max_pending_dials)
        .with_max_established((plan.budget == Some(Budget::Swarm)).then_some(plan.limit()));
    let mut config = Config::new(gossip_core::Config::lan(), admission.clone());
    config.idle_timeout = plan.gossip_idle_timeout;
    config.max_connections = (plan.budget == Some(Budget::Gossip)).then_some(plan.limit() as usize);
    let identify = || identify::Behaviour::new(identify::Config::new("/random/1".into(), key.public()));
    Protocols {
        limits: connection_limits::Behaviour::new(limits),
        identify: plan.has_identify.then(identify).into(),
        ping: plan.has_ping.then(ping::Behaviour::default).into(),
        gossip: Behaviour::new(key.public().to_peer_id(), config).unwrap(),
    }
}

async fn drive(mut swarm: Swarm<Protocols>, mut dials: mpsc::UnboundedReceiver<Multiaddr>, incidents: Arc<Incidents>) {
    let mut inbox = swarm.behaviour().gossip.handle().try_inbox(PORT, 64).unwrap();
    loop {
        tokio::select! {
            event = swarm.select_next_some() => incidents.record(&event),
            // A limit may deny the dial.
            Some(address) = dials.recv() => drop(swarm.dial(address)),
            Some(_) = inbox.recv() => {}
        }
    }
}
