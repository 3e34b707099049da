//! A large payload that cannot be downloaded does not block later ones, and arrives once it becomes available.

#![cfg(feature = "broadcast")]

use gossip_core::{Config, Event, Lane};

use crate::cluster::{Cluster, is_lost};

/// Returns a cluster with an RTT of 40 ms whose broadcast tree has formed.
fn cluster(count: u64) -> Cluster {
    let mut cluster = Cluster::joined(count, &Config::lan());
    cluster.copies = |_| &[15];
    cluster.run(8);
    send(&mut cluster, 1, 100);
    cluster.run(2);
    cluster
}

fn join(cluster: &mut Cluster, at: u64, datagram_mtu: usize) {
    let mut config = Config::lan();
    config.transport.datagram_mtu = datagram_mtu;
    cluster.start(at, 1, config);
    cluster.with(at, |node, now| node.join(now, 2)).unwrap();
    cluster.run(5);
}

/// Publishes a payload. The tests identify payloads by their lengths.
fn send(cluster: &mut Cluster, from: u64, len: usize) {
    cluster.with(from, |node, now| node.broadcasts_mut(now).send(b"t", &vec![7; len])).unwrap();
}

fn has(cluster: &Cluster, at: u64, len: usize) -> bool {
    cluster.events[&at].iter().any(|event| matches!(event, Event::Broadcast(it) if it.payload().len() == len))
}

fn assert_arrives(cluster: &mut Cluster, from: u64, len: usize, seconds: u64) {
    send(cluster, from, len);
    cluster.until(seconds, &format!("{len} bytes from node {from} arrive"), |cluster| {
        cluster.nodes.keys().all(|at| *at == from || has(cluster, *at, len))
    });
}

/// Crashes node 1 after the first datagrams of a payload that it pushes.
fn crash_while_pushing(cluster: &mut Cluster, datagrams: usize) {
    send(cluster, 1, 10_000);
    let mut buf = [0; 1200];
    for _ in 0..datagrams {
        let sent = cluster.with(1, |node, now| node.poll_transmit(now, Lane::Datagram, &mut buf)).unwrap();
        cluster.forge(1, sent.to, &buf[..sent.len]).unwrap();
    }
    cluster.crash(1);
    cluster.run(10);
}

#[test]
fn a_publisher_that_crashes_while_pushing_does_not_block_later_payloads() {
    for datagrams in 1..=9 {
        let mut cluster = cluster(3);
        crash_while_pushing(&mut cluster, datagrams);
        assert_arrives(&mut cluster, 2, 100_000, 2);
        assert_arrives(&mut cluster, 3, 100_001, 2);
    }
}

#[test]
fn a_stalled_download_leaves_partner_slots_for_a_new_publisher() {
    let mut cluster = cluster(16);
    send(&mut cluster, 1, 1_000_000);
    cluster.until(5, "some parts have spread", |cluster| cluster.nodes[&2].stats().bulk_parts > 50);
    cluster.crash(1);
    cluster.run(10);
    join(&mut cluster, 20, 1200);
    assert_arrives(&mut cluster, 20, 100_000, 3);
}

#[test]
fn parts_that_exceed_the_mtu_of_all_holders_do_not_block_later_payloads() {
    let mut cluster = cluster(2);
    join(&mut cluster, 5, 8000);
    for len in 50_000..50_020 {
        assert_arrives(&mut cluster, 5, len, 5);
    }
    cluster.crash(5);
    join(&mut cluster, 9, 1200);
    assert_arrives(&mut cluster, 1, 100_000, 3);
}

#[test]
fn a_partner_that_advertises_parts_that_never_arrive_still_supplies_other_payloads() {
    let mut cluster = cluster(2);
    cluster.diverted = |_, _, _, packet| packet.iter().filter(|byte| **byte == 0xee).count() > 400;
    cluster.with(1, |node, now| node.broadcasts_mut(now).send(b"t", &vec![0xee; 300_000])).unwrap();
    cluster.run(2);
    assert_arrives(&mut cluster, 1, 100_000, 3);
    assert!(!has(&cluster, 2, 300_000));

    cluster.diverted = |_, _, _, _| false;
    cluster.until(10, "the first payload arrives", |cluster| has(cluster, 2, 300_000));
}

#[test]
fn a_payload_arrives_after_an_outage_that_outlasts_its_upload_quota() {
    let mut cluster = cluster(2);
    cluster.mtu = 1000;
    send(&mut cluster, 1, 5000);
    cluster.run(120);
    cluster.mtu = usize::MAX;
    cluster.until(10, "it arrives", |cluster| has(cluster, 2, 5000));
}

#[test]
fn a_short_buffer_does_not_withdraw_a_payload() {
    let mut cluster = cluster(2);
    send(&mut cluster, 1, 5000);
    while let Some(sent) = cluster.with(1, |node, now| node.poll_transmit(now, Lane::Datagram, &mut [0; 600])) {
        assert_eq!(sent.to, 2);
    }
    assert!(cluster.nodes[&1].stats().bulk_unserved > 0);
    cluster.until(10, "it arrives", |cluster| has(cluster, 2, 5000));
}

#[test]
fn an_interrupted_download_does_not_starve_behind_newer_ones() {
    let mut cluster = cluster(2);
    cluster.lost = |number| is_lost(number, 200);
    send(&mut cluster, 1, 200_000);
    cluster.until(5, "it has begun", |cluster| cluster.nodes[&2].stats().bulk_parts > 10);
    cluster.mtu = 1000;
    cluster.run(2);

    cluster.mtu = usize::MAX;
    send(&mut cluster, 1, 10_000_000);
    cluster.until(20, "the older payload arrives", |cluster| has(cluster, 2, 200_000));
    assert!(cluster.nodes[&2].stats().bulk_parts < 2000, "it has waited for the newer one");
}
