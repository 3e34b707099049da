//! The behaviour in one swarm with other protocols.

use gossip_adapter_libp2p::Behaviour;
use gossip_conformance::timeouts::LIMIT;
use libp2p::swarm::{NetworkBehaviour, Swarm};
use libp2p::{PeerId, SwarmBuilder, identify, kad, noise, tcp, yamux};
use libp2p_swarm_test::SwarmExt as _;

use super::support::{config, listen_at, live, until};

#[derive(NetworkBehaviour)]
struct Composed {
    kad: kad::Behaviour<kad::store::MemoryStore>,
    identify: identify::Behaviour,
    gossip: Behaviour,
}

fn swarm() -> Swarm<Composed> {
    let builder = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)
        .unwrap();
    #[cfg(feature = "all-protocols")]
    let builder = builder.with_quic();
    builder
        .with_behaviour(|key| {
            let me = PeerId::from(key.public());
            Composed {
                kad: kad::Behaviour::new(me, kad::store::MemoryStore::new(me)),
                identify: identify::Behaviour::new(identify::Config::new("/test/1".into(), key.public())),
                gossip: Behaviour::new(me, config()).unwrap(),
            }
        })
        .unwrap()
        .with_swarm_config(|config| config.with_idle_connection_timeout(LIMIT))
        .with_connection_timeout(LIMIT / 2)
        .build()
}

#[tokio::test]
async fn nodes_beside_kademlia_and_identify_find_each_other_over_tcp() {
    find_each_other("/ip4/127.0.0.1/tcp/0").await;
}

#[cfg(feature = "all-protocols")]
#[tokio::test]
async fn nodes_beside_kademlia_and_identify_find_each_other_over_quic() {
    find_each_other("/ip4/127.0.0.1/udp/0/quic-v1").await;
}

async fn find_each_other(address: &str) {
    let mut swarms = [swarm(), swarm(), swarm()];
    let contact = listen_at(&mut swarms[0], address).await;
    for joining in &mut swarms[1..] {
        listen_at(joining, address).await;
        joining.behaviour_mut().gossip.join(contact.clone()).unwrap();
    }
    let handles = swarms.each_ref().map(|swarm| swarm.behaviour().gossip.handle().clone());
    let tasks = swarms.map(|swarm| tokio::spawn(swarm.loop_on_next()));
    for handle in &handles {
        until(handle, "all are known", |cluster| live(cluster) == 3).await;
    }
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
}

#[cfg(feature = "all-protocols")]
mod with_gossipsub {
    use futures_util::StreamExt as _;
    use gossip_adapter_libp2p::{Behaviour, Class, PeerIds as _};
    use gossip_conformance::timeouts::LIMIT;
    use libp2p::gossipsub::{self, IdentTopic, MessageAuthenticity};
    use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
    use libp2p::{Swarm, SwarmBuilder};
    use tokio::sync::mpsc;

    use crate::loopback::support::{config, listen_at, live, until, within};

    #[derive(NetworkBehaviour)]
    struct Both {
        gossipsub: gossipsub::Behaviour,
        gossip: Behaviour,
    }

    fn swarm() -> Swarm<Both> {
        let builder = SwarmBuilder::with_new_identity().with_tokio().with_quic().with_behaviour(|key| {
            let signed = MessageAuthenticity::Signed(key.clone());
            let mut gossipsub = gossipsub::Behaviour::new(signed, gossipsub::Config::default()).unwrap();
            gossipsub.subscribe(&IdentTopic::new("news")).unwrap();
            Both { gossipsub, gossip: Behaviour::new(key.public().to_peer_id(), config()).unwrap() }
        });
        builder.unwrap().with_swarm_config(|config| config.with_idle_connection_timeout(LIMIT)).build()
    }

    /// Publishes through gossipsub whenever a peer subscribes, and reports the messages of others.
    async fn drive(mut swarm: Swarm<Both>, received: mpsc::UnboundedSender<gossipsub::Message>) {
        loop {
            match swarm.select_next_some().await {
                SwarmEvent::Behaviour(BothEvent::Gossipsub(gossipsub::Event::Subscribed { topic, .. })) => {
                    swarm.behaviour_mut().gossipsub.publish(topic, "hello").unwrap();
                }
                SwarmEvent::Behaviour(BothEvent::Gossipsub(gossipsub::Event::Message { message, .. })) => {
                    _ = received.send(message);
                }
                _ => {}
            }
        }
    }

    #[tokio::test]
    async fn both_deliver_over_the_same_quic_connections() {
        let mut nodes = Vec::new();
        let mut contact = None;
        for _ in 0..3 {
            let mut swarm = swarm();
            let address = listen_at(&mut swarm, "/ip4/127.0.0.1/udp/0/quic-v1").await;
            let handle = swarm.behaviour().gossip.handle().clone();
            handle.set_contacts(&contact);
            contact.get_or_insert(address);
            let (received, from_gossipsub) = mpsc::unbounded_channel();
            nodes.push((*swarm.local_peer_id(), handle, from_gossipsub));
            tokio::spawn(drive(swarm, received));
        }
        for (_, handle, from_gossipsub) in &mut nodes {
            until(handle, "all are known", |cluster| live(cluster) == 3).await;
            assert_eq!(within("gossipsub's message", from_gossipsub.recv()).await.unwrap().data, b"hello");
        }

        let [_, (peer, sender, _), (other, receiver, _)] = &nodes[..] else { unreachable!() };
        let mut topic = receiver.topic(b"large").unwrap();
        sender.publish_waiting(Class::Normal, b"large", vec![7; 300_000]).await.unwrap();
        let message = within("the broadcast", topic.recv()).await.unwrap().unwrap();
        assert_eq!((receiver.peer_id(message.id.origin), message.payload().len()), (Some(*peer), 300_000));

        let _inbox = receiver.try_inbox(5, 1).unwrap();
        within("the direct message", sender.send_to_peer(*other, 5, b"hello").unwrap()).await.unwrap();
    }
}
