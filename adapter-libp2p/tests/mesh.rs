//! A whole member of `gossip-mesh`, with its `libp2p` feature.

#[path = "../../gossip-mesh/tests/program.rs"]
mod program;

use futures_lite::StreamExt as _;
use gossip_conformance::timeouts::LIMIT;
use gossip_mesh::{BoxError, libp2p as transport};
use libp2p::core::transport::MemoryTransport;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, Transport as _, identify, noise, yamux};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::loopback::support::until_counted;

mod imports {
    pub(super) use super::transport::{Mesh, OverLibp2p};
}

#[tokio::test(flavor = "multi_thread")]
async fn the_program_of_the_other_transports_runs_with_other_imports() {
    program::program().await.unwrap();
}

#[derive(NetworkBehaviour)]
struct Protocols {
    mesh: transport::Behaviour,
    identify: identify::Behaviour,
}

/// A member in a swarm whose transport is in memory.
struct Application {
    mesh: transport::Mesh,
    address: Multiaddr,
    /// The peers that the swarm's other protocol has identified.
    identified: mpsc::UnboundedReceiver<PeerId>,
    dials: mpsc::UnboundedSender<Multiaddr>,
    swarm: JoinHandle<()>,
}

async fn application(name: &str, contacts: &[&Multiaddr]) -> Result<Application, BoxError> {
    let key = Keypair::generate_ed25519();
    let settings = gossip_mesh::Mesh::builder(name).config(program::relaxed()).join(contacts);
    let (mesh, behaviour) =
        transport::start_in_swarm(settings, key.public().to_peer_id(), transport::Admission::anyone()).await?;

    let memory = MemoryTransport::new().upgrade(Version::V1).authenticate(noise::Config::new(&key)?);
    let identify = identify::Behaviour::new(identify::Config::new("/shop/1".into(), key.public()));
    let mut swarm = Swarm::new(
        memory.multiplex(yamux::Config::default()).boxed(),
        Protocols { mesh: behaviour, identify },
        key.public().to_peer_id(),
        libp2p::swarm::Config::with_tokio_executor().with_idle_connection_timeout(LIMIT),
    );
    swarm.listen_on("/memory/0".parse()?)?;
    let address = loop {
        if let Some(SwarmEvent::NewListenAddr { address, .. }) = swarm.next().await {
            break address;
        }
    };

    let (identified_tx, identified) = mpsc::unbounded_channel();
    let (dials, mut to_dial) = mpsc::unbounded_channel::<Multiaddr>();
    let swarm = tokio::spawn(async move {
        loop {
            tokio::select! {
                Some(address) = to_dial.recv() => swarm.dial(address).unwrap(),
                event = swarm.next() => {
                    if let Some(SwarmEvent::Behaviour(ProtocolsEvent::Identify(identify::Event::Received { peer_id, .. }))) = event {
                        _ = identified_tx.send(peer_id);
                    }
                }
            }
        }
    });
    Ok(Application { mesh, address, identified, dials, swarm })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_runs_in_the_swarm_of_the_application() {
    let test = async {
        let mut a = application("a", &[]).await?;
        let b = application("b", &[&a.address]).await?;
        let c = application("c", &[&b.address]).await?;
        c.mesh.ready().await?;
        a.mesh.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
        assert_eq!(c.mesh.submit("upper", "x").await?.result().await?, "X");
        a.mesh.found_committee(["a", "b", "c"]).await?;
        drop(c.mesh.lock("backup").await?);

        // The swarm outlives its member.
        a.mesh.leave().await;
        let d = application("d", &[]).await?;
        let newcomer = PeerId::from(d.mesh.members().list()[0].addr);
        a.dials.send(d.address)?;
        while a.identified.recv().await != Some(newcomer) {}

        // A member does not outlive its swarm.
        b.swarm.abort();
        assert!(b.mesh.stopped().await.is_err());
        Ok::<(), BoxError>(())
    };
    tokio::time::timeout(LIMIT, test).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_is_enough_to_find_the_cluster() {
    let test = async {
        let folder = tempfile::tempdir()?;
        let member = |name| {
            <transport::Mesh as transport::OverLibp2p>::builder(name).config(program::relaxed()).bind("127.0.0.1:0")
        };
        let a = member("a").start().await?;
        let b = member("b").join([a.local_addr()]).data_dir(folder.path()).start().await?;
        b.members().wait_for("a").await?;
        b.leave().await;
        drop(b);

        a.work("upper", 1, |job| async move { Ok(job.input.to_ascii_uppercase()) })?;
        let b = member("b").data_dir(folder.path()).start().await?;
        assert_eq!(b.submit("upper", "x").await?.result().await?, "X");
        Ok::<(), BoxError>(())
    };
    tokio::time::timeout(LIMIT, test).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_joins_once_both_ends_admit_each_other() {
    use transport::PeerIds as _;

    let test = async {
        let admission = transport::Admission::only([]);
        let private = transport::Libp2p::default().with_admission(admission.clone());
        let a = gossip_mesh::Builder::new("a", private).config(program::relaxed()).bind("127.0.0.1:0").start().await?;

        let key = Keypair::generate_ed25519();
        let peer = key.public().to_peer_id();
        let settings = gossip_mesh::Mesh::builder("b").config(program::relaxed()).join([a.local_addr()]);
        let admission_of_b = transport::Admission::only([]);
        let (b, behaviour) = transport::start_in_swarm(settings, peer, admission_of_b.clone()).await?;
        tokio::spawn(crate::loopback::support::swarm_with_key(key, LIMIT, behaviour).count());

        until_counted(b.handle(), "a lookup", |b| b.transport().dialed > 0).await;
        assert_eq!(a.handle().transport().refused_stranger, 0);
        admission_of_b.allow(a.handle().peer_id(a.id()).unwrap());
        until_counted(a.handle(), "a refusal", |a| a.transport().refused_stranger > 0).await;
        assert_eq!(b.handle().stats().packets_received, 0);

        admission.allow(peer);
        a.members().wait_for("b").await?;
        Ok::<(), BoxError>(())
    };
    tokio::time::timeout(LIMIT, test).await.unwrap().unwrap();
}

#[tokio::test]
async fn network_address_needs_an_admission_list_or_the_opt_out() -> Result<(), BoxError> {
    let exposed = || gossip_mesh::Mesh::builder("a").bind("127.0.0.1:0").advertise("192.0.2.1");
    let error = exposed().transport(transport::Libp2p::default()).start().await.unwrap_err();
    assert!(error.to_string().contains("with_admission") && error.to_string().contains(".insecure()"), "{error}");

    exposed().transport(transport::Libp2p::default()).insecure().start().await?;
    exposed().transport(transport::Libp2p::default().with_admission(transport::Admission::only([]))).start().await?;
    Ok(())
}
