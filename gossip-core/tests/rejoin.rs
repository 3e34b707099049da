//! `Node::rejoin`, which merges two clusters only if there is evidence that they belong together.

use gossip_core::internal::NodeExt as _;
use gossip_core::{Config, Event, Node};

use crate::cluster::Cluster;

/// Starts two separate clusters: nodes 1 and 2, and nodes 3 and 4.
fn two_clusters(prepare: fn(&mut Node<u64>)) -> Cluster {
    let mut cluster = Cluster::lab_of(Vec::new());
    for at in 1..=4 {
        cluster.start(at, 1, Config::lan());
        prepare(cluster.node(at));
    }
    cluster.with(2, |node, now| node.join(now, 1)).unwrap();
    cluster.with(4, |node, now| node.join(now, 3)).unwrap();
    cluster.run(5);
    assert_ne!(cluster.nodes[&1].cluster_id(), cluster.nodes[&3].cluster_id());
    cluster
}

fn is_merged(cluster: &Cluster) -> bool {
    cluster.nodes[&3].members().get(cluster.identity(1).id).is_some()
}

#[test]
fn rejoin_does_not_merge_with_an_unknown_cluster() {
    let mut cluster = two_clusters(|_| ());
    cluster.with(1, |node, now| node.rejoin(now, &3));
    cluster.run(5);

    assert!(!is_merged(&cluster));
    assert!(std::iter::from_fn(|| cluster.node(3).poll_event()).any(|event| matches!(event, Event::Stranger { .. })));
}

#[test]
fn rejoin_merges_with_the_cluster_of_a_known_member() {
    for (join, merges) in [(Node::retry_join as fn(&mut Node<u64>, _, &u64), false), (Node::rejoin, true)] {
        let mut cluster = two_clusters(|_| ());
        // Node 1 remembers an earlier run of node 3, at an address where nothing listens any more.
        let earlier_run = gossip_core::Identity::new(cluster.identity(3).id, 0);
        cluster.with(1, |node, now| node.assume(now, [(earlier_run, 33)].into_iter()));
        cluster.with(1, |node, now| join(node, now, &3));
        cluster.run(5);
        assert_eq!(is_merged(&cluster), merges);
    }
}

#[cfg(feature = "sealed")]
#[test]
fn rejoin_merges_with_a_cluster_that_has_the_same_keyring() {
    use gossip_core::{Instant, Keyring};

    for (join, merges) in [(Node::retry_join as fn(&mut Node<u64>, _, &u64), false), (Node::rejoin, true)] {
        let mut cluster =
            two_clusters(|node| node.set_keyring(Instant::ZERO, Keyring::parse(&Keyring::line(&[1; 32])).unwrap()));
        cluster.with(1, |node, now| join(node, now, &3));
        cluster.run(5);
        assert_eq!(is_merged(&cluster), merges);
    }
}
