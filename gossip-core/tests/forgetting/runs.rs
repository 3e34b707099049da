//! Member-owned and ephemeral keys when their owner, node 2, stops or restarts.

use gossip_core::kv::KvError;

use super::*;
use crate::cluster::id;

const THIS_RUN: WriteOptions = WriteOptions { expires: Some(WriteOptions::THIS_RUN), expect: None };

fn announce(cluster: &mut Cluster, value: &str, options: WriteOptions) {
    cluster.kv(2).set_with(Scope::Own(id(2)), b"shard", value.as_bytes(), &options).unwrap();
}

/// Returns the values at each member, joined.
fn values(cluster: &Cluster) -> Vec<String> {
    let siblings = |node: &Node<u64>| node.kv().siblings(Scope::Own(id(2)), b"shard");
    cluster.each(|node| siblings(node).into_iter().map(|(_, value)| String::from_utf8(value).unwrap()).collect())
}

fn serving() -> Cluster {
    let mut cluster = cluster_of(2, None);
    announce(&mut cluster, "old", THIS_RUN);
    cluster.run(100);
    assert!(cluster.nodes[&1].kv().key(Scope::Own(id(2)), b"shard").unwrap().ends_with_run());
    cluster
}

#[test]
fn the_value_of_a_later_run_replaces_the_earlier_one_with_its_lifetime() {
    let mut cluster = cluster_of(2, None);
    announce(&mut cluster, "old", LASTING);
    cluster.run(1);
    cluster.boot(2, config(), None);
    announce(&mut cluster, "new", ttl(20));
    cluster.heal();
    assert_eq!(values(&cluster), ["new"; 2]);
    cluster.run(20);
    assert_eq!(values(&cluster), [""; 2]);
}

#[test]
fn a_key_of_a_run_ends_when_its_owner_leaves() {
    let mut cluster = serving();
    let now = cluster.now;
    cluster.node(2).leave(now);
    cluster.run(1);
    assert_eq!(values(&cluster), [""; 2]);
}

#[test]
fn a_key_of_a_run_ends_with_the_next_start() {
    for has_disk in [false, true] {
        let mut cluster = serving();
        if has_disk {
            cluster.reboot(2);
        } else {
            cluster.boot(2, config(), None);
        }
        cluster.heal();
        assert_eq!(values(&cluster), [""; 2]);
    }
}

#[test]
fn the_next_run_keeps_its_own_value_even_if_its_clock_is_behind() {
    for generation in [1, 1_000_000] {
        let mut cluster = cluster_of(2, None);
        cluster.reboot(2);
        announce(&mut cluster, "old", THIS_RUN);
        cluster.heal();
        cluster.start(2, generation, config());
        announce(&mut cluster, "new", THIS_RUN);
        cluster.heal();
        assert_eq!(values(&cluster), ["new"; 2], "generation {generation}");
    }
}

#[test]
fn a_key_of_a_run_goes_while_its_owner_is_down_and_returns_with_it() {
    let mut cluster = serving();
    cluster.cut = |_, _| true;
    cluster.run(50);
    assert_eq!(values(&cluster), ["old"; 2]);
    cluster.run(30);
    assert_eq!(values(&cluster), ["", "old"]);

    let written = cluster.nodes[&2].kv().siblings(Scope::Own(id(2)), b"shard");
    cluster.heal();
    assert_eq!(cluster.nodes[&1].kv().siblings(Scope::Own(id(2)), b"shard"), written);
    assert_eq!(values(&cluster), ["old"; 2]);
}

#[test]
fn new_members_do_not_keep_the_key_of_a_dead_owner_alive() {
    let mut cluster = serving();
    cluster.crash(2);
    cluster.run(40);
    cluster.boot(3, config(), None);
    cluster.join(3, 1);
    cluster.run(80);
    assert_eq!(values(&cluster), [""; 2]);
}

#[test]
fn a_shared_key_has_no_run() {
    assert_eq!(cluster_of(1, None).kv(1).set_with(SHARED, b"key", b"", &THIS_RUN), Err(KvError::NotOwnKey));
}

#[test]
fn a_key_of_a_run_goes_when_its_owner_is_removed() {
    let mut cluster = serving();
    cluster.crash(2);
    cluster.run(10);
    let now = cluster.now;
    cluster.node(1).force_leave(now, id(2)).unwrap();
    cluster.run(7);
    assert_eq!(values(&cluster), [""]);
}
