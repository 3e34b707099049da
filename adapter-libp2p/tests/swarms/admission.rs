//! A private cluster in a public swarm.

use std::num::NonZeroUsize;

use futures_util::StreamExt as _;
use gossip_adapter_libp2p::{Admission, Behaviour, Class, Scope};
use gossip_conformance::timeouts::LIMIT;
use libp2p::core::transport::MemoryTransport;
use libp2p::core::upgrade::Version;
use libp2p::identity::Keypair;
use libp2p::kad::store::MemoryStore;
use libp2p::swarm::{self, NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Swarm, Transport as _, kad, plaintext, yamux};
use tokio::sync::{mpsc, oneshot};

use super::member::{Member, Settings};
use crate::loopback::support::{Cluster, fast_detection, live, until, until_counted, within};

#[derive(NetworkBehaviour)]
struct Public {
    gossip: Behaviour,
    kad: kad::Behaviour<MemoryStore>,
}

/// A request to store a Kademlia record at these peers, and the channel for its outcome.
type Put = (Vec<PeerId>, oneshot::Sender<bool>);

/// A swarm with gossip and Kademlia.
struct Node {
    handle: Cluster,
    peer: PeerId,
    address: Multiaddr,
    puts: mpsc::UnboundedSender<Put>,
}

impl Node {
    fn start(admission: &Admission) -> Self {
        let Settings { key, address, .. } = Settings::default();
        let peer = key.public().to_peer_id();
        let mut config = fast_detection();
        config.admission = admission.clone();
        let mut kad = kad::Behaviour::new(peer, MemoryStore::new(peer));
        kad.set_mode(Some(kad::Mode::Server));
        let behaviour = Public { gossip: Behaviour::new(peer, config).unwrap(), kad };
        let handle = behaviour.gossip.handle().clone();

        let transport = MemoryTransport::new().upgrade(Version::V1).authenticate(plaintext::Config::new(&key));
        let config = swarm::Config::with_tokio_executor().with_idle_connection_timeout(LIMIT);
        let mut swarm = Swarm::new(transport.multiplex(yamux::Config::default()).boxed(), behaviour, peer, config);
        swarm.listen_on(address.clone()).unwrap();
        let (puts, puts_rx) = mpsc::unbounded_channel();
        tokio::spawn(drive(swarm, puts_rx));
        Self { handle, peer, address, puts }
    }

    fn contact(&self) -> Multiaddr {
        self.address.clone().with_p2p(self.peer).unwrap()
    }

    fn value(&self, key: &str) -> Option<Vec<u8>> {
        self.handle.get(Scope::Shared, key.as_bytes()).map(|(value, _)| value.to_vec())
    }

    fn set(&self, key: &str, value: &[u8]) {
        self.handle.set(Scope::Shared, key.as_bytes(), value).unwrap();
    }

    async fn until_has(&self, key: &str) {
        until(&self.handle, key, |_| self.value(key).is_some()).await;
    }

    async fn stores_record_at(&self, others: &[Self]) -> bool {
        let (outcome, outcome_rx) = oneshot::channel();
        self.puts.send((others.iter().map(|other| other.peer).collect(), outcome)).unwrap();
        within("a Kademlia record", outcome_rx).await.unwrap()
    }
}

async fn drive(mut swarm: Swarm<Public>, mut puts: mpsc::UnboundedReceiver<Put>) {
    let mut waiting = None;
    loop {
        tokio::select! {
            Some((peers, outcome)) = puts.recv() => {
                let all = kad::Quorum::N(NonZeroUsize::new(peers.len()).unwrap());
                let record = kad::Record::new(b"public".to_vec(), Vec::new());
                swarm.behaviour_mut().kad.put_record_to(record, peers.into_iter(), all);
                waiting = Some(outcome);
            }
            event = swarm.select_next_some() => {
                if let SwarmEvent::Behaviour(PublicEvent::Kad(kad::Event::OutboundQueryProgressed { result, .. })) = event
                    && let kad::QueryResult::PutRecord(result) = result
                {
                    _ = waiting.take().unwrap().send(result.is_ok());
                }
            }
        }
    }
}

/// Returns three members that allow only each other, and a stranger that tries to join through each of them.
async fn cluster_and_stranger() -> (Admission, [Node; 3], Node) {
    let admission = Admission::only([]);
    let members = [(); 3].map(|()| Node::start(&admission));
    admission.allow_only(members.iter().map(|member| member.peer));
    let stranger = Node::start(&Admission::anyone());
    stranger.handle.set_contacts(members.iter().map(Node::contact));
    for member in &members {
        member.handle.set_contacts([members[0].contact(), stranger.contact(), stranger.address.clone()]);
    }
    for member in &members {
        until(&member.handle, "the cluster", |cluster| live(cluster) == 3).await;
    }
    (admission, members, stranger)
}

/// Spreads a key and a large message from the first member to the others.
async fn spread(members: &[Node], name: &str) {
    let topics: Vec<_> = members[1..].iter().map(|member| member.handle.topic(name.as_bytes()).unwrap()).collect();
    members[0].set(name, b"private");
    members[0].handle.publish_waiting(Class::Normal, name.as_bytes(), vec![7; 100_000]).await.unwrap();
    for (member, mut topic) in members[1..].iter().zip(topics) {
        member.until_has(name).await;
        within("the message", topic.recv()).await.unwrap().unwrap();
    }
}

async fn until_refused_again(members: &[Node]) {
    for member in members {
        let goal = member.handle.transport().refused_stranger + 2;
        until_counted(&member.handle, "refusals", |cluster| cluster.transport().refused_stranger >= goal).await;
    }
}

#[tokio::test]
async fn a_stranger_learns_and_changes_nothing_until_it_is_admitted() {
    let (admission, members, stranger) = cluster_and_stranger().await;
    stranger.set("planted", b"by the stranger");
    spread(&members, "secret").await;
    until_refused_again(&members).await;

    assert!(stranger.stores_record_at(&members).await);
    assert_eq!((stranger.handle.stats().packets_received, stranger.handle.members().len()), (0, 1));
    for member in &members {
        assert_eq!((member.value("planted"), member.handle.members().len()), (None, 3));
    }

    admission.allow(stranger.peer);
    stranger.until_has("secret").await;
    members[2].until_has("planted").await;
    until(&stranger.handle, "all members", |cluster| live(cluster) == 4).await;
}

#[tokio::test]
async fn a_removed_member_receives_nothing_new_and_keeps_its_other_protocols() {
    let (admission, members, removed) = cluster_and_stranger().await;
    admission.allow(removed.peer);
    members[0].set("early", b"shared");
    removed.until_has("early").await;
    until(&removed.handle, "all members", |cluster| live(cluster) == 4).await;
    let mut topic = removed.handle.topic(b"secret").unwrap();

    admission.deny(removed.peer);
    removed.set("planted", b"after the removal");
    spread(&members, "secret").await;
    for member in &members {
        until(&member.handle, "the removed member is down", |cluster| {
            !cluster.is_live_at(&removed.peer.try_into().unwrap())
        })
        .await;
    }
    until_refused_again(&members).await;

    assert!(removed.stores_record_at(&members).await);
    assert_eq!(removed.value("secret"), None);
    assert!(futures_lite::future::poll_once(topic.recv()).await.is_none());
    assert!(members.iter().all(|member| member.value("planted").is_none()));
}

#[tokio::test]
async fn a_peer_that_only_another_member_admits_writes_through_it_and_is_not_dialled() {
    let (lenient, guest) = (Member::start().await, Member::start().await);
    let settings = Settings::default();
    settings.config.admission.allow_only([lenient.peer]);
    let strict = settings.start().await;
    lenient.handle.set_contacts([strict.address.clone().with_p2p(strict.peer).unwrap()]);
    guest.join(&lenient.address);
    strict.until_live(3).await;
    strict.until_all_have_hints().await;

    guest.handle.set(Scope::Shared, b"key", b"value").unwrap();
    until(&strict.handle, "the key", |cluster| cluster.get(Scope::Shared, b"key").is_some()).await;
    let goal = strict.handle.transport().datagrams_unsent + 2;
    until_counted(&strict.handle, "dropped packets", |cluster| cluster.transport().datagrams_unsent >= goal).await;
    assert_eq!((strict.handle.transport().dialed, strict.record().failed_dials), (0, 0));
}

#[tokio::test]
async fn a_contact_that_is_not_admitted_is_reported_and_joined_once_it_is() {
    let seed = Member::start().await;
    let settings = Settings::default();
    let admission = settings.config.admission.clone();
    admission.allow_only([Keypair::generate_ed25519().public().to_peer_id()]);
    let member = settings.start().await;
    member.handle.set_contacts([&seed.address]);
    let is_reported =
        |cluster: &Cluster| cluster.contact_troubles().iter().any(|it| it.to_string().contains("not admitted"));
    until_counted(&member.handle, "the report", is_reported).await;

    admission.allow(seed.peer);
    member.until_live(2).await;
}
