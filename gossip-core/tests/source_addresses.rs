//! A transport that sends from another address than the one at which it receives.

use std::time::Duration;

use gossip_core::lifecycle::{ContactFault, Contacts};
use gossip_core::{Config, Identity, Instant, Lane, Node};

use crate::cluster::{Cluster, id};

/// The node at address `a` sends from `a + CLIENT_OFFSET`, and receives at both addresses.
pub(crate) const CLIENT_OFFSET: u64 = 100;

fn node(at: u64) -> Node<u64> {
    Node::new(Identity::new(id(at), 1), at, Config::lan(), [at as u8; 32], Instant::ZERO).unwrap()
}

/// Lets node 2 join node 1 for some seconds. `source` maps a sender's advertised address to the one that the driver
/// passes to the receiver.
pub(crate) fn join_through_client_endpoints(
    seconds: u64,
    prepare: impl Fn(&mut Node<u64>),
    source: fn(u64) -> u64,
) -> [Node<u64>; 2] {
    let mut nodes = [node(1), node(2)];
    nodes.iter_mut().for_each(prepare);
    nodes[1].join(Instant::ZERO, 1).unwrap();

    let mut buf = [0; 1200];
    for step in 0..seconds * 20 {
        let now = Instant::ZERO + Duration::from_millis(step * 50);
        for from in 0..2 {
            nodes[from].handle_timeout(now);
            while let Some(sent) = nodes[from].poll_transmit(now, Lane::Datagram, &mut buf) {
                let receiver = &mut nodes[(sent.to % CLIENT_OFFSET) as usize - 1];
                _ = receiver.handle_packet(now, Lane::Datagram, &source(from as u64 + 1), &mut buf[..sent.len]);
            }
        }
    }
    nodes
}

fn assert_only_the_advertised_source_joins(prepare: fn(&mut Node<u64>)) {
    let [_, joiner] = join_through_client_endpoints(5, prepare, |advertised| advertised + CLIENT_OFFSET);
    assert_eq!(joiner.members().live(), 1);
    assert!(joiner.stats().unexpected_replies > 0, "{:?}", joiner.stats());

    for node in join_through_client_endpoints(5, prepare, |advertised| advertised) {
        assert_eq!((node.members().live(), node.stats().unexpected_replies), (2, 0));
    }
}

#[test]
fn a_reply_from_another_address_is_counted_and_ignored() {
    assert_only_the_advertised_source_joins(|_| ());
}

#[cfg(feature = "sealed")]
#[test]
fn an_encrypted_reply_from_another_address_is_counted_and_ignored() {
    assert_only_the_advertised_source_joins(|node| {
        node.set_keyring(Instant::ZERO, gossip_core::Keyring::from_keys([Some(&[7; 32])]).unwrap());
    });
}

#[test]
fn the_contact_is_reported_with_the_cause() {
    let [_, mut joiner] = join_through_client_endpoints(15, |_| (), |advertised| advertised + CLIENT_OFFSET);
    let now = Instant::ZERO + Duration::from_secs(15);
    let mut contacts = Contacts::new(vec!["seed".into()], Instant::ZERO);
    contacts.handle_resolved(&mut joiner, now, "seed", Ok(vec![1]));

    let troubles = contacts.troubles(&joiner, now + joiner.config().membership.join_timeout);
    assert_eq!(troubles[0].reason, ContactFault::UnexpectedAddress);
}

#[test]
fn late_and_duplicate_replies_of_a_contact_are_not_counted() {
    let mut cluster = Cluster::empty();
    cluster.copies = |_| &[0, 0, 3000];
    for at in 1..=3 {
        cluster.start(at, 1, Config::lan());
        cluster.node(at).join(Instant::ZERO, 1).unwrap();
    }
    cluster.run(10);
    for node in cluster.nodes.values() {
        assert_eq!((node.members().live(), node.stats().unexpected_replies), (3, 0));
    }
}
