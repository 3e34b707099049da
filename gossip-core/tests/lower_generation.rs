//! Members that restart with a generation that is not higher than before, as devices without a real-time clock do.

#![cfg(all(feature = "kv", feature = "sealed"))]

use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Identity, Keyring, Node, Status};

use crate::cluster::{Cluster, id};

const FIRST_GENERATION: u64 = 1000;

fn keyring() -> Keyring {
    Keyring::parse(&Keyring::line(&[1; 32])).unwrap()
}

/// Starts an encrypted node with the id of member `of`, and a random seed that differs from all earlier ones.
fn start_as(cluster: &mut Cluster, of: u64, at: u64, generation: u64, contact: Option<u64>) {
    let mut seed = [at as u8; 32];
    seed[..8].copy_from_slice(&cluster.now.as_micros().to_le_bytes());
    let mut node = Node::new(Identity::new(id(of), generation), at, Config::lan(), seed, cluster.now).unwrap();
    node.set_keyring(cluster.now, keyring());
    if let Some(contact) = contact {
        node.join(cluster.now, contact).unwrap();
    }
    cluster.nodes.insert(at, node);
}

/// Adds nodes 1 to 3 to a cluster. Node 1 is the seed node, and has no contact.
fn form(mut cluster: Cluster) -> Cluster {
    for at in 1..=3 {
        start_as(&mut cluster, at, at, FIRST_GENERATION, (at > 1).then_some(1));
    }
    cluster.run(8);
    cluster
}

fn live(cluster: &Cluster) -> Vec<usize> {
    cluster.nodes.values().map(|node| node.members().live()).collect()
}

fn write(cluster: &mut Cluster, at: u64, value: &[u8]) {
    let scope = Scope::Own(cluster.identity(at).id);
    cluster.with(at, |node, now| node.kv_mut(now).set(scope, b"k", value)).unwrap();
}

fn reads(node: &Node<u64>, owner: u64, value: &[u8]) -> bool {
    node.kv().get(Scope::Own(id(owner)), b"k").is_some_and(|entry| *entry.value == *value)
}

#[test]
fn an_own_key_written_before_the_join_replaces_the_value_of_the_previous_run() {
    // With an equal generation, the random bits of the two runs decide which value wins at first.
    for (generation, downtime) in [(500, 0), (500, 15), (1000, 0), (1000, 1), (1000, 2), (1000, 15)] {
        let mut cluster = form(Cluster::empty());
        write(&mut cluster, 3, b"old");
        cluster.run(2);
        cluster.crash(3);
        cluster.run(downtime);

        start_as(&mut cluster, 3, 3, generation, Some(1));
        write(&mut cluster, 3, b"new");
        cluster.run(20);
        assert!(cluster.nodes.values().all(|node| reads(node, 3, b"new")), "{generation} after {downtime} s");
    }
}

#[test]
fn namesakes_that_cannot_reach_each_other_do_not_keep_overwriting_a_key() {
    for generation in [500, 1000, 2000] {
        let mut cluster = form(Cluster::empty());
        write(&mut cluster, 3, b"first");
        cluster.cut = |a, b| (a.min(b), a.max(b)) == (3, 4);
        start_as(&mut cluster, 3, 4, generation, Some(2));
        write(&mut cluster, 4, b"second");
        cluster.run(60);
        let changes = cluster.events[&1].iter().filter(|event| matches!(event, Event::Kv(_))).count();
        assert!((1..=6).contains(&changes), "{changes} changes with generation {generation}");
    }
}

#[test]
fn an_encrypted_seed_node_rejoins_after_a_crash_or_a_leave() {
    for (generation, leaves) in [(500, false), (500, true), (1000, false), (1000, true)] {
        let mut cluster = form(Cluster::empty());
        // The first run uses up many packet numbers.
        cluster.run(300);
        // Reorder the packets.
        cluster.copies = |number| [&[20], &[0], &[9]][number as usize % 3];
        if leaves {
            cluster.with(1, Node::leave);
            cluster.run(5);
        }
        cluster.crash(1);
        cluster.run(15);

        start_as(&mut cluster, 1, 1, generation, None);
        let what = format!("generation {generation} rejoins, left: {leaves}");
        cluster.until(30, &what, |cluster| live(cluster) == [3; 3]);
    }
}

#[test]
fn a_seed_node_that_has_left_is_retried_if_it_crashes_while_rejoining() {
    let mut cluster = form(Cluster::empty());
    cluster.crash(3);
    cluster.with(1, Node::leave);
    cluster.run(10);

    start_as(&mut cluster, 1, 1, FIRST_GENERATION, None);
    cluster.until(10, "the seed node is joined", |cluster| cluster.status(2, 1).is_some());
    cluster.step();
    cluster.crash(1);
    cluster.run(1);
    start_as(&mut cluster, 1, 1, FIRST_GENERATION, None);
    cluster.until(30, "it rejoins", |cluster| live(cluster) == [2; 2]);
}

/// Like [`start_as`], for a node with the key pair of member `of`.
#[cfg(feature = "identities")]
fn start_signed(cluster: &mut Cluster, of: u64, at: u64, generation: u64, contact: Option<u64>) {
    let key = gossip_core::KeyPair::new(&[of as u8; 32]);
    let seed = [at as u8 + cluster.now.as_micros().min(100) as u8; 32];
    let mut node = Node::new(Identity::new(key.id(), generation), at, Config::lan(), seed, cluster.now).unwrap();
    node.set_keyring(cluster.now, keyring());
    node.set_key_pair(cluster.now, key, gossip_core::Roster::default()).unwrap();
    if let Some(contact) = contact {
        node.join(cluster.now, contact).unwrap();
    }
    cluster.nodes.insert(at, node);
}

#[cfg(feature = "identities")]
#[test]
fn replayed_pings_of_a_signed_member_that_has_left_revive_no_member_and_merge_no_cluster() {
    let mut lab = Cluster::lab_of(Vec::new());
    for at in 1..=3 {
        start_signed(&mut lab, at, at, FIRST_GENERATION, (at > 1).then_some(1));
    }
    lab.run(8);

    // Unanswered pings switch to the cluster key, which has no replay protection.
    lab.heard.clear();
    lab.cut = |_, to| to == 3;
    lab.run(3);
    lab.cut = |_, _| false;
    let recorded: Vec<_> = lab.heard.drain(..).filter(|(from, ..)| *from == 3).collect();
    lab.run(10);
    lab.with(3, Node::leave);
    lab.run(5);

    // Another cluster with the same keyring takes over the address.
    start_signed(&mut lab, 8, 3, FIRST_GENERATION, None);
    start_signed(&mut lab, 9, 9, FIRST_GENERATION, Some(3));
    assert_replays_keep_clusters_apart(&mut lab, &recorded);
}

#[cfg(feature = "identities")]
#[test]
fn a_member_with_a_key_pair_rejoins_after_a_leave() {
    let start = |cluster: &mut Cluster, at: u64, generation: u64| {
        start_signed(cluster, at, at, generation, (at > 1).then_some(1));
    };
    for (at, generation) in [(1, 500), (1, 1000), (2, 500), (2, 1000)] {
        let mut cluster = Cluster::empty();
        start(&mut cluster, 1, FIRST_GENERATION);
        start(&mut cluster, 2, FIRST_GENERATION);
        cluster.run(8);
        cluster.with(at, Node::leave);
        cluster.run(5);

        start(&mut cluster, at, generation);
        cluster.until(10, &format!("node {at} rejoins as {generation}"), |cluster| live(cluster) == [2; 2]);
    }
}

#[test]
fn replays_of_a_restarted_member_revive_no_member_and_merge_no_cluster() {
    assert_replays_are_harmless(500);
    assert_replays_are_harmless(FIRST_GENERATION);
}

fn assert_replays_are_harmless(generation: u64) {
    let mut lab = form(Cluster::lab_of(Vec::new()));
    lab.crash(1);
    lab.run(15);
    lab.heard.clear();
    start_as(&mut lab, 1, 1, generation, None);
    lab.run(15);
    assert_eq!(live(&lab), [3; 3]);
    let recorded: Vec<_> = lab.heard.drain(..).filter(|(from, ..)| *from == 1).take(12).collect();
    lab.with(1, Node::leave);
    lab.run(5);

    // Another cluster with the same keyring takes over the address.
    start_as(&mut lab, 8, 1, FIRST_GENERATION, None);
    start_as(&mut lab, 9, 9, FIRST_GENERATION, Some(1));
    assert_replays_keep_clusters_apart(&mut lab, &recorded);
    assert_eq!([2, 3].map(|at| lab.status(1, at)), [Some(Status::Left); 2]);
}

/// Replays packets for 30 s, and checks that both clusters keep their two live members.
fn assert_replays_keep_clusters_apart(lab: &mut Cluster, recorded: &[(u64, u64, Vec<u8>)]) {
    for _ in 0..30 {
        for (from, to, packet) in recorded {
            _ = lab.forge(*from, *to, packet);
            lab.settle();
        }
        lab.run(1);
        assert_eq!(live(lab), [2; 4]);
    }
}
