//! Anti-entropy backs off when it cannot succeed, and resumes when space is freed or new writes arrive.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use core::time::Duration;

use gossip_core::Config;
use gossip_core::kv::{Scope, WriteOptions};

use crate::bursts::{all_arrive, burst, linked};
use crate::cluster::{Cluster, id};

/// The member with low limits.
const SMALL: u64 = 3;

fn with_small_member(limit: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::joined(2, &Config::lan());
    let mut config = Config::lan();
    config.broadcast.enabled = false;
    limit(&mut config);
    join(&mut cluster, SMALL, 1, config);
    cluster.run(3);
    cluster
}

fn join(cluster: &mut Cluster, at: u64, generation: u64, config: Config) {
    let now = cluster.now;
    cluster.start(at, generation, config);
    cluster.node(at).join(now, 1).unwrap();
}

fn set(cluster: &mut Cluster, at: u64, key: &str, len: usize) {
    let now = cluster.now;
    cluster.node(at).kv_mut(now).set(Scope::Shared, key.as_bytes(), &vec![7; len]).unwrap();
}

fn arrives(cluster: &mut Cluster, key: &str, len: usize, seconds: u64) {
    cluster.until(seconds, key, |cluster| {
        cluster.nodes[&SMALL].kv().get(Scope::Shared, key.as_bytes()).is_some_and(|entry| entry.value.len() == len)
    });
}

fn received(cluster: &Cluster) -> u64 {
    cluster.nodes[&SMALL].stats().bytes_received
}

#[track_caller]
fn gets_quiet(cluster: &mut Cluster) {
    cluster.run(60);
    let before = received(cluster);
    cluster.run(60);
    let rate = (received(cluster) - before) / 60;
    assert!(rate < 600, "{rate} bytes a second");
}

#[test]
fn a_value_that_is_too_long_is_fetched_once_and_its_successor_arrives() {
    let mut cluster = with_small_member(|config| config.kv.max_value = 256);
    set(&mut cluster, 1, "long", 50_000);
    for len in 1..=30 {
        set(&mut cluster, 2, "news", len);
        arrives(&mut cluster, "news", len, 5);
    }
    assert!(received(&cluster) < 100_000, "{} bytes", received(&cluster));
    gets_quiet(&mut cluster);
    set(&mut cluster, 1, "long", 200);
    arrives(&mut cluster, "long", 200, 3);
}

#[test]
fn full_store_backs_off_and_still_accepts_updates() {
    let mut cluster = with_small_member(|config| config.kv.max_entries = 16);
    set(&mut cluster, 1, "first", 1);
    arrives(&mut cluster, "first", 1, 5);
    (0..300).for_each(|key| set(&mut cluster, 1, &key.to_string(), 200));
    gets_quiet(&mut cluster);
    set(&mut cluster, 1, "first", 2);
    arrives(&mut cluster, "first", 2, 10);
}

#[test]
fn a_value_that_a_full_store_has_refused_arrives_when_there_is_room() {
    let mut cluster = with_small_member(|config| config.kv.max_entries = 16);
    (0..15).for_each(|key| set(&mut cluster, SMALL, &key.to_string(), 1));
    let now = cluster.now;
    let options = WriteOptions { expires: Some(Duration::from_secs(121)), ..WriteOptions::default() };
    cluster.node(SMALL).kv_mut(now).set_with(Scope::Shared, b"brief", b"v", &options).unwrap();
    set(&mut cluster, 1, "long", 20_000);
    gets_quiet(&mut cluster);
    arrives(&mut cluster, "long", 20_000, 5);
}

#[test]
fn a_member_without_room_for_more_writers_gets_quiet() {
    let mut cluster = with_small_member(|config| {
        config.kv.max_writers = 16;
        config.membership.max_members = 4;
    });
    for generation in 2..40 {
        join(&mut cluster, 2, generation, Config::lan());
        set(&mut cluster, 2, &generation.to_string(), if generation % 2 == 0 { 300 } else { 5000 });
        cluster.run(1);
    }
    gets_quiet(&mut cluster);
    assert!(cluster.nodes[&SMALL].kv().len() < cluster.nodes[&1].kv().len());
}

#[test]
fn a_member_without_room_for_some_messages_gets_quiet() {
    let mut cluster = with_small_member(|config| {
        config.broadcast.enabled = true;
        config.broadcast.bulk_bytes = 64 << 10;
        config.broadcast.history_bytes = 64 << 10;
    });
    burst(&mut cluster, 1, 200_000, 3);
    burst(&mut cluster, 1, 900, 300);
    gets_quiet(&mut cluster);
}

#[test]
fn a_repeated_request_for_messages_replaces_its_queued_answer() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let accepted = burst(&mut cluster, 1, 900, 60);
    cluster.run(10);
    cluster.copies = |_| &[0; 4];
    join(&mut cluster, 2, 1, Config::lan());
    cluster.run(1);
    all_arrive(&mut cluster, &accepted, 20);
    let sent = cluster.bytes[&(1, 2)];
    assert!(sent < 2 * 60 * 900, "{sent} bytes");
}

#[test]
fn the_search_for_a_link_to_a_member_that_never_answers_gets_quiet() {
    for count in 3..=7 {
        let mut cluster = Cluster::joined(count, &Config::lan());
        let mut config = Config::lan();
        config.broadcast.enabled = false;
        join(&mut cluster, count + 1, 1, config);
        cluster.run(30);
        let mut wakeups = 0;
        for _ in 0..10_000 {
            wakeups += cluster.nodes.values().filter(|node| node.poll_timeout() <= Some(cluster.now)).count();
            cluster.run_for(Duration::from_millis(1));
        }
        assert!(wakeups < 80 * cluster.nodes.len(), "{wakeups} wake-ups of {count} members");
    }
}

#[test]
fn payloads_that_nobody_has_any_more_leave_room_for_new_ones() {
    let mut cluster = linked(4, 256 << 10, |_| ());
    // The manifests pass, but no part does.
    cluster.mtu = 600;
    for _ in 0..8 {
        for from in [3, 4] {
            burst(&mut cluster, from, 20_000, 1);
        }
        cluster.run_for(Duration::from_millis(1));
    }
    cluster.run(1);
    cluster.crash(3);
    cluster.crash(4);
    cluster.mtu = usize::MAX;
    cluster.run(20);
    let accepted = burst(&mut cluster, 1, 100_000, 1);
    assert_eq!(accepted.len(), 1);
    all_arrive(&mut cluster, &accepted, 10);
}

#[test]
fn requests_for_metadata_that_nobody_supplies_get_rare_and_go_on() {
    const DEAF: u64 = 3;
    let [idle, asking] = [false, true].map(|has_metadata| {
        let mut config = Config::lan();
        config.membership.suspicion.patience = Duration::from_secs(60);
        let mut cluster = Cluster::joined(3, &config);
        cluster.cut = |_, to| to == DEAF;
        if has_metadata {
            let now = cluster.now;
            cluster.node(DEAF).set_metadata(now, b"new").unwrap();
        }
        cluster.run(5);
        let before = cluster.datagrams();
        cluster.run(20);
        let datagrams = cluster.datagrams() - before;

        cluster.cut = |_, _| false;
        cluster.until(5, "the metadata", |cluster| {
            cluster.nodes[&1].members().get(id(DEAF)).is_some_and(|member| member.metadata.is_empty() != has_metadata)
        });
        datagrams
    });
    assert!(asking < idle + 20 * 20, "{asking} datagrams, and {idle} without the requests");
}
