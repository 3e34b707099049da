//! A running node that raises its generation on request.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use gossip_core::kv::Scope;
use gossip_core::{CommandError, Config, Event, MemberChange, Status};

use crate::cluster::Cluster;

fn publish(cluster: &mut Cluster, at: u64) {
    cluster.with(at, |node, now| node.broadcasts_mut(now).send(b"topic", b"hello")).unwrap();
}

/// Renews node 2 of three, and checks that nothing else changes.
fn assert_renews(mut cluster: Cluster) {
    let before = cluster.identity(2);
    cluster.with(2, |node, now| node.set_metadata(now, b"port 80")).unwrap();
    cluster.with(2, |node, now| node.kv_mut(now).set(Scope::Own(before.id), b"key", b"value")).unwrap();
    (1..=3).for_each(|at| publish(&mut cluster, at));
    cluster.run(5);

    cluster.nodes.values_mut().for_each(|node| while node.poll_event().is_some() {});
    cluster.with(2, |node, now| node.renew(now)).unwrap();
    (1..=3).for_each(|at| publish(&mut cluster, at));
    cluster.run(30);

    for (at, node) in &mut cluster.nodes {
        let member = node.members().get(before.id).unwrap();
        assert_eq!((member.generation, member.status), (before.generation + 1, Status::Alive));
        assert_eq!(member.application_metadata(), b"port 80");
        assert!(node.kv().get(Scope::Own(before.id), b"key").is_some());

        let events: Vec<_> = std::iter::from_fn(|| node.poll_event()).collect();
        assert_eq!(events.iter().filter(|event| matches!(event, Event::Broadcast(_))).count(), 2, "{at}: {events:?}");
        for event in events {
            if let Event::Members(changes) = event {
                assert!(changes.iter().all(|it| it.change != MemberChange::Down), "{at}: {changes:?}");
            }
        }
    }
}

#[test]
fn a_renewed_node_keeps_its_state_and_delivers_each_message_once() {
    assert_renews(Cluster::lab(3, &Config::lan()));
}

#[cfg(feature = "sealed")]
#[test]
fn a_node_with_a_keyring_can_be_renewed() {
    assert_renews(Cluster::lab_with(3, &Config::lan(), 0, |node| {
        node.set_keyring(gossip_core::Instant::ZERO, gossip_core::Keyring::from_keys([Some(&[7; 32])]).unwrap());
    }));
}

#[cfg(feature = "identities")]
#[test]
fn a_node_with_a_key_pair_can_be_renewed() {
    assert_renews(crate::identities::cluster(3));
}

#[test]
fn a_leaving_node_cannot_be_renewed() {
    let mut cluster = Cluster::lab(2, &Config::lan());
    let before = cluster.identity(2);
    cluster.with(2, |node, now| node.leave(now));
    assert_eq!(cluster.with(2, |node, now| node.renew(now)), Err(CommandError::Leaving));
    assert_eq!(cluster.identity(2), before);
}
