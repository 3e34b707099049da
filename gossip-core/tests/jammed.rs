//! Stores in which version 0.1.4 rejected all further writes become writable again.
//!
//! Each file in `jammed/` is a snapshot of node 1 in its first generation, with the limits of its test. That node set the
//! key `kept`, and then repeated the steps that the test names until one was refused. Only 0.1.4 can write these files.

#![cfg(feature = "values")]

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use gossip_core::kv::{Blob, KvError, Scope};
use gossip_core::{Config, Instant, Node};

use crate::cluster::Cluster;

const SHARED: Scope = Scope::Shared;
/// The time that a store gets for its recovery, far below `kv.tombstone_ttl`.
const RECOVERY_SECONDS: u64 = 120;
/// Number of keys or fields that each member writes afterwards.
const NEW_WRITES: usize = 20;

#[derive(Clone, Copy)]
enum Limit {
    Memory,
    Entries,
    ValueSize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum SecondMember {
    Absent,
    Empty,
    Jammed,
}

fn file(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "jammed", &format!("{name}.snapshot")].iter().collect()
}

fn start(cluster: &mut Cluster, at: u64, generation: u64, limit: Limit) {
    let mut config = Config::lan();
    match limit {
        Limit::Memory => config.memory = Some(1_000_000),
        Limit::Entries => config.kv.max_entries = 200,
        Limit::ValueSize => config.kv.max_value = 4096,
    }
    cluster.start(at, generation, config);
}

fn reopen(name: &str, limit: Limit, second: SecondMember) -> Cluster {
    let snapshot = fs::read(file(name)).unwrap();
    let mut cluster = Cluster::empty();
    cluster.tick = Duration::from_millis(10);
    start(&mut cluster, 1, 2, limit);
    cluster.node(1).restore(Instant::ZERO, &snapshot).unwrap();

    if second != SecondMember::Absent {
        start(&mut cluster, 2, 2, limit);
        if second == SecondMember::Jammed {
            cluster.node(2).restore(Instant::ZERO, &snapshot).unwrap();
        }
        cluster.node(2).join(Instant::ZERO, 1).unwrap();
    }
    cluster.run(RECOVERY_SECONDS);
    cluster
}

fn set_key(node: &mut Node<u64>, now: Instant, key: &[u8]) -> Result<(), KvError> {
    node.kv_mut(now).set(SHARED, key, &[7; 100]).map(drop)
}

fn count_in_field(node: &mut Node<u64>, now: Instant, field: &[u8]) -> Result<(), KvError> {
    let written = node.kv_mut(now).update(SHARED, b"map", |content, pen| {
        content.map().update(pen, Blob::from(field), |inner, pen| inner.counter().add(pen, 1));
    });
    written.map(drop)
}

/// The sorted names of all keys. The key `map` stands for its fields.
fn names(node: &Node<u64>) -> Vec<Vec<u8>> {
    let mut map = node.kv().content(SHARED, b"map").unwrap_or_default();
    let keys = node.kv().keys(None, b"").map(|held| held.key().to_vec()).filter(|key| key != b"map");
    let mut names: Vec<_> = keys.chain(map.map().iter().map(|(field, _)| field.to_vec())).collect();
    names.sort();
    names
}

/// Writes at each member. All members must then have these writes and `kept`, and nothing that was deleted.
fn assert_writable(cluster: &mut Cluster, limit: Limit, second: SecondMember) {
    let write = if matches!(limit, Limit::ValueSize) { count_in_field } else { set_key };
    let mut expected = vec![b"kept".to_vec()];
    for (at, node) in &mut cluster.nodes {
        for number in 0..NEW_WRITES {
            let name = format!("new/{at}/{number:02}");
            assert_eq!(write(node, cluster.now, name.as_bytes()), Ok(()), "{name}, second member: {second:?}");
            expected.push(name.into_bytes());
        }
    }
    let what = format!("all have just the new writes, second member: {second:?}");
    cluster.until(60, &what, |cluster| cluster.nodes.values().all(|node| names(node) == expected));
}

fn assert_recovers(name: &str, limit: Limit) {
    for second in [SecondMember::Absent, SecondMember::Empty, SecondMember::Jammed] {
        assert_writable(&mut reopen(name, limit, second), limit, second);
    }
}

/// Steps: count in a new key, and delete it.
#[test]
fn a_budget_that_is_full_of_deleted_counters_recovers() {
    assert_recovers("counters-memory", Limit::Memory);
}

/// Steps: count in a new key, and delete it.
#[test]
fn a_store_whose_entries_are_all_deleted_counters_recovers() {
    assert_recovers("counters-entries", Limit::Entries);
}

/// Steps: set a new key, and delete it. Node 3 was down, and does not return.
#[test]
fn a_budget_that_is_full_of_tombstones_recovers() {
    assert_recovers("tombstones-memory", Limit::Memory);
}

/// Steps: set a new key, and delete it.
#[test]
fn a_store_whose_entries_are_all_tombstones_recovers() {
    assert_recovers("tombstones-entries", Limit::Entries);
}

/// Steps: count in a new field of `map`, and remove that field.
#[test]
fn a_map_that_is_full_of_deleted_counters_recovers() {
    assert_recovers("counter-fields", Limit::ValueSize);
}

/// Steps: set a new key beside node 2. After the first refusal, delete one of these keys.
#[test]
fn a_budget_that_refused_deletions_can_be_emptied() {
    let mut unlimited = Cluster::joined(1, &Config::lan());
    unlimited.node(1).restore(Instant::ZERO, &fs::read(file("deletions-memory")).unwrap()).unwrap();
    let saved = names(unlimited.node(1));

    for second in [SecondMember::Absent, SecondMember::Empty, SecondMember::Jammed] {
        let mut cluster = reopen("deletions-memory", Limit::Memory, second);
        assert_eq!(names(cluster.node(1)).len(), saved.len(), "second member: {second:?}");
        let now = cluster.now;
        for key in saved.iter().filter(|key| *key != b"kept") {
            assert_eq!(cluster.node(1).kv_mut(now).delete(SHARED, key).err(), None, "second member: {second:?}");
        }
        cluster.run(RECOVERY_SECONDS);
        assert_writable(&mut cluster, Limit::Memory, second);
    }
}
