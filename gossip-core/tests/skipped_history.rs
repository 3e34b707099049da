//! A node that skips the messages from before its start.

#![cfg(feature = "broadcast")]

use gossip_core::{Config, Event};

use crate::cluster::Cluster;

fn publish(cluster: &mut Cluster, payload: &[u8]) {
    cluster.with(1, |node, now| node.broadcasts_mut(now).send(b"topic", payload)).unwrap();
}

/// Returns the first byte of each message that a node has delivered, in ascending order.
fn delivered(cluster: &Cluster, at: u64) -> Vec<u8> {
    let first_byte = |event: &Event<u64>| match event {
        Event::Broadcast(message) => Some(message.payload()[0]),
        Event::Gap { .. } => panic!("a skipped message is not lost"),
        _ => None,
    };
    let mut bytes: Vec<_> = cluster.events[&at].iter().filter_map(first_byte).collect();
    bytes.sort_unstable();
    bytes
}

#[test]
fn only_messages_from_before_the_call_are_skipped() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    for payload in [&[1][..], &[2], &[3; 20_000]] {
        publish(&mut cluster, payload);
    }
    cluster.run(2);

    cluster.start(3, 1, Config::lan());
    cluster.start(4, 1, Config::lan());
    cluster.with(3, |node, now| node.skip_history(now));
    // This message reaches the node through the history too, but it is new.
    publish(&mut cluster, &[4]);
    cluster.run(2);
    for at in [3, 4] {
        cluster.with(at, |node, now| node.join(now, 1)).unwrap();
    }
    cluster.run(10);
    publish(&mut cluster, &[5]);
    cluster.run(2);

    assert_eq!(delivered(&cluster, 3), [4, 5]);
    assert_eq!(delivered(&cluster, 4), [1, 2, 3, 4, 5]);
}
