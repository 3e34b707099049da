//! A large payload is transferred into each zone only once, and arrives even if the zone's gateway is slow or fails.

#![cfg(feature = "broadcast")]

use std::time::Duration;

use gossip_core::internal::BroadcastsMutExt as _;
use gossip_core::{Config, Event};

use crate::cluster::Cluster;

const LEN: u64 = 300_000;
const EAST: [u64; 4] = [3, 4, 5, 6];

/// Nodes 1 and 2 are in the west, and the others in the east. Their metadata names the zones.
fn zones() -> Cluster {
    let mut cluster = Cluster::joined(6, &Config::lan());
    for (at, node) in &mut cluster.nodes {
        node.broadcasts_mut(cluster.now).set_zone_reader(|metadata| String::from_utf8(metadata.to_vec()).ok());
        node.set_metadata(cluster.now, if EAST.contains(at) { b"east" } else { b"west" }).unwrap();
    }
    cluster.run(5);
    cluster
}

fn send(cluster: &mut Cluster) {
    cluster.bytes.clear();
    cluster.events.clear();
    let now = cluster.now;
    cluster.node(1).broadcasts_mut(now).send(b"t", &vec![7; LEN as usize]).unwrap();
}

fn has_it(cluster: &Cluster, at: u64) -> bool {
    cluster.events.get(&at).is_some_and(|events| events.iter().any(|event| matches!(event, Event::Broadcast(_))))
}

/// Returns the bytes that a node got from the other zone.
fn imported(cluster: &Cluster, at: u64) -> u64 {
    let others = (1..=6).filter(|from| EAST.contains(from) != EAST.contains(&at));
    others.filter_map(|from| cluster.bytes.get(&(from, at))).sum()
}

/// Sends a payload, and returns the gateway of the east as soon as it has some parts.
fn begin(cluster: &mut Cluster) -> u64 {
    send(cluster);
    let gateway = |cluster: &Cluster| EAST.into_iter().find(|at| imported(cluster, *at) > LEN / 20);
    cluster.until(1, "parts cross", |cluster| gateway(cluster).is_some());
    gateway(cluster).unwrap()
}

#[test]
fn one_copy_enters_the_other_zone_and_none_comes_back() {
    let mut cluster = zones();
    send(&mut cluster);
    cluster.until(1, "all have it", |cluster| (2..=6).all(|at| has_it(cluster, at)));
    let crossed: u64 = (1..=6).map(|at| imported(&cluster, at)).sum();
    assert!(crossed < LEN * 11 / 10, "{crossed} bytes");
}

#[test]
fn the_next_member_takes_over_before_a_dead_gateway_is_declared_down() {
    let mut cluster = zones();
    let gateway = begin(&mut cluster);
    cluster.crash(gateway);
    cluster.until(2, "the others have it", |cluster| EAST.iter().all(|at| *at == gateway || has_it(cluster, *at)));
    let crossed: u64 = (1..=6).map(|at| imported(&cluster, at)).sum();
    assert!(crossed < LEN * 3 / 2, "{crossed} bytes");
}

#[test]
fn a_slow_gateway_does_not_set_the_pace_of_its_zone() {
    let mut cluster = zones();
    let gateway = begin(&mut cluster);
    // The next member takes over in turn 9. Parts that were requested from the gateway before take up to 7 more turns.
    // The gateway passes on 10 kB in a turn, so it would need 30.
    for _ in 0..18 {
        cluster.paused.insert(gateway);
        cluster.run_for(Duration::from_millis(300));
        cluster.paused.clear();
        cluster.run_for(Duration::from_millis(2));
    }
    assert!(EAST.iter().all(|at| *at == gateway || has_it(&cluster, *at)));
}
