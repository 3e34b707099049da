//! The health of the stream lane to a member, and nodes without relays.

#![cfg(all(feature = "direct", feature = "kv"))]

use gossip_core::aggregate::Contribution;
use gossip_core::internal::{NodeDirectExt as _, NodeExt as _, StreamHealth};
use gossip_core::kv::Scope;
use gossip_core::{Config, Identity, Node};

use crate::cluster::{Cluster, id};

fn with_stream() -> Config {
    let mut config = Config::lan();
    config.transport.stream = Some(16 << 10);
    config
}

fn pair() -> Cluster {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.node(2).set_inbox_room(1, usize::MAX);
    cluster
}

fn health(cluster: &Cluster) -> StreamHealth {
    cluster.nodes[&1].stream_health(cluster.now, id(2))
}

fn send(cluster: &mut Cluster, len: usize) {
    let now = cluster.now;
    cluster.node(1).send_to(now, id(2), 1, &vec![0; len]).unwrap();
}

#[test]
fn only_the_fate_of_frames_changes_the_health_of_the_stream() {
    let mut cluster = pair();
    send(&mut cluster, 10);
    cluster.run(2);
    assert_eq!(health(&cluster), StreamHealth::Untested);

    send(&mut cluster, 5000);
    assert_eq!(health(&cluster), StreamHealth::Testing);
    cluster.run(5);
    assert_eq!(health(&cluster), StreamHealth::Working);

    cluster.lost_frame = |_| true;
    send(&mut cluster, 5000);
    send(&mut cluster, 10);
    assert_eq!(health(&cluster), StreamHealth::Working);
    cluster.run(1);
    assert_eq!(health(&cluster), StreamHealth::Stalled);
    cluster.until(60, "the frame is given up", |cluster| health(cluster) == StreamHealth::Failed);
    cluster.run(29);
    assert_eq!(health(&cluster), StreamHealth::Failed);
    cluster.run(1);
    assert_eq!(health(&cluster), StreamHealth::Untested);
}

#[test]
fn a_late_acknowledgement_ends_a_stall() {
    let mut cluster = pair();
    cluster.lost_frame = |_| true;
    send(&mut cluster, 5000);
    cluster.run(2);
    assert_eq!(health(&cluster), StreamHealth::Stalled);
    cluster.lost_frame = |_| false;
    cluster.run(3);
    assert_eq!(health(&cluster), StreamHealth::Working);
}

#[test]
fn each_generation_of_a_member_has_its_own_stream() {
    let mut cluster = pair();
    send(&mut cluster, 5000);
    cluster.run(1);
    for (generation, config, expected) in
        [(2, with_stream(), StreamHealth::Untested), (3, Config::lan(), StreamHealth::Absent)]
    {
        cluster.start(2, generation, config);
        let now = cluster.now;
        cluster.node(2).join(now, 1).unwrap();
        cluster.run(5);
        assert_eq!(health(&cluster), expected);
    }
    assert_eq!(cluster.nodes[&1].max_direct_len(id(2)), cluster.nodes[&1].directs().max_len());
}

/// Adds a minimal node, which joins through node 1.
fn add_minimal(cluster: &mut Cluster, at: u64, config: Config) {
    let mut node = Node::minimal(Identity::new(id(at), 1), at, config, [at as u8; 32], cluster.now).unwrap();
    node.handle_wall_clock(cluster.now, cluster.nodes[&1].wall_clock(cluster.now));
    node.join(cluster.now, 1).unwrap();
    cluster.nodes.insert(at, node);
    cluster.until(20, "all know all", |cluster| cluster.nodes.values().all(|node| node.members().live() as u64 == at));
}

#[test]
fn a_minimal_node_is_no_relay_and_is_passed_over() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    add_minimal(&mut cluster, 4, Config::lan());
    cluster.nodes.values_mut().for_each(|node| node.set_relay_limit(1 << 20));
    cluster.node(2).set_inbox_room(1, usize::MAX);
    cluster.cut = |from, to| from + to == 3;
    send(&mut cluster, 10);
    let now = cluster.now;
    cluster.node(4).test_direct_path(now, id(1));
    cluster.node(4).kv_mut(now).set(Scope::Shared, b"k", b"v").unwrap();
    cluster.run(60);

    assert_eq!(cluster.nodes[&1].route(id(2)).and_then(|route| route.via), Some(id(3)));
    assert!(cluster.is_same() && cluster.nodes.values().all(|node| node.members().live() == 4));
    assert!(cluster.nodes[&4].poll_timeout() >= Some(cluster.now));
}

#[test]
fn a_minimal_node_averages_once_it_contributes() {
    let mut config = Config::lan();
    config.kv.exact_aggregates = 6;
    let mut cluster = Cluster::joined(11, &config);
    add_minimal(&mut cluster, 12, config);
    for load in [1.0, 2.0] {
        let now = cluster.now;
        for node in cluster.nodes.values_mut() {
            node.aggregates_mut(now).contribute("load", &Contribution::Number(load)).unwrap();
        }
        cluster.run(2);
    }
    let is_averaged = |node: &Node<u64>| node.aggregates().get("load").unwrap().quality.quantile_error > 0.0;
    for _ in 0..120 {
        cluster.run(1);
        if is_averaged(&cluster.nodes[&12]) {
            return;
        }
    }
    panic!("the minimal node has no average");
}
