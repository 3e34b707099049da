//! Tombstones and expired entries do not count against the store's limits.

use gossip_core::internal::NodeKeysExt as _;
use gossip_core::kv::{KvError, Quorum};
use gossip_core::reserved::key::{COMMITTEE, WORK};

use super::*;
use crate::cluster::id;

const MEMORY: Option<usize> = Some(500_000);

/// Writes keys until one is refused, and returns their number.
fn fill(cluster: &mut Cluster, at: u64) -> usize {
    (0..).take_while(|number| cluster.kv(at).set(SHARED, format!("k{number}").as_bytes(), b"v").is_ok()).count()
}

fn with_few_entries() -> Cluster {
    let mut config = config();
    config.kv.max_entries = 16;
    Cluster::joined(2, &config)
}

/// Node 2 has a budget that the keys of node 1 exceed.
fn with_full_member(prepare: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = cluster_of(1, None);
    cluster.put(1, "first");
    cluster.put(1, "second");
    (0..400)
        .for_each(|number| cluster.kv(1).set(SHARED, format!("k{number}").as_bytes(), &[0; 300]).map(drop).unwrap());
    prepare(&mut cluster);
    cluster.run(1);
    cluster.boot(2, config(), MEMORY);
    cluster.join(2, 1);
    cluster.run(5);
    assert_eq!(cluster.each(Node::has_refused_keys), [false, true]);
    cluster
}

#[test]
fn deletes_free_space_while_a_member_is_down() {
    let mut cluster = cluster_of(3, MEMORY);
    cluster.put(1, "session/0");
    cluster.run(1);
    cluster.cut = |a, b| a == 3 || b == 3;
    for number in 0..1000 {
        cluster.put(1, &format!("session/{}", number + 1));
        cluster.delete(1, &format!("session/{number}"));
        cluster.run_for(cluster.tick);
    }
    assert!((100..500).contains(&cluster.nodes[&1].kv().tombstones()));
    assert!(cluster.nodes[&1].memory_of_keys().unwrap().0 < 2000);
    cluster.heal();
    assert_eq!(cluster.each(|node| node.kv().len()), [1; 3]);
}

#[test]
fn a_full_store_fits_at_its_twin_and_can_be_emptied() {
    let mut cluster = cluster_of(2, MEMORY);
    let keys = fill(&mut cluster, 1);
    cluster.heal();
    (0..keys).for_each(|number| _ = cluster.delete(1, &format!("k{number}")));
    cluster.heal();
    assert!(fill(&mut cluster, 1) >= keys - 1);
}

#[test]
fn a_store_that_is_fuller_than_its_own_writes_may_make_it_takes_deletions() {
    let mut cluster = cluster_of(2, MEMORY);
    // The entries of a ledger grow when they are deleted.
    cluster.retire_jobs(1, 20);
    cluster.heal();
    cluster.cut = |_, _| true;
    let keys = fill(&mut cluster, 1);
    (0..keys / 20).for_each(|number| cluster.put(2, &format!("m{number}")));
    cluster.heal();
    assert_eq!(cluster.kv(1).delete(SHARED, b"count").err(), None);
}

#[test]
fn a_tombstone_stays_until_it_is_sent() {
    let mut cluster = with_few_entries();
    assert_eq!(fill(&mut cluster, 1), 16);
    cluster.heal();
    cluster.delete(1, "k0");
    assert_eq!(cluster.kv(1).set(SHARED, b"new", b"v"), Err(KvError::Full { max: 16 }));
    cluster.run_for(Duration::from_millis(20));
    assert!(!cluster.has(2, "k0"));
    cluster.put(1, "new");
}

#[test]
fn a_tombstone_stays_while_its_acks_are_awaited() {
    let mut cluster = with_few_entries();
    fill(&mut cluster, 1);
    cluster.heal();
    cluster.cut = |_, _| true;
    let awaited = cluster.delete(1, "k0");
    cluster.kv(1).await_acks(awaited, Quorum::All).unwrap();
    cluster.delete(1, "k1");
    cluster.run(1);
    cluster.put(1, "new");
    assert_eq!(cluster.nodes[&1].kv().versions(SHARED, b"k0"), [awaited]);
}

#[test]
fn a_tombstone_keeps_its_age_in_a_snapshot_and_at_a_new_member() {
    let mut cluster = cluster_of(1, None);
    cluster.put(1, "key");
    cluster.delete(1, "key");
    cluster.run(40);
    cluster.reboot(1);
    cluster.boot(2, config(), None);
    cluster.join(2, 1);
    cluster.run(15);
    assert_eq!(cluster.each(|node| node.kv().tombstones()), [1; 2]);
    cluster.run(20);
    assert_eq!(cluster.each(|node| node.kv().tombstones()), [0; 2]);
}

#[test]
fn a_tombstone_keeps_its_age_in_the_journal() {
    let mut cluster = cluster_of(1, None);
    let mut records: Vec<Vec<u8>> = Vec::new();
    for expected in [1, 1, 0] {
        cluster.boot(1, config(), None);
        let now = cluster.now;
        let mut recovery = cluster.node(1).recover(now);
        records.iter().for_each(|record| _ = recovery.record(record).unwrap());
        recovery.finish();
        if records.is_empty() {
            cluster.put(1, "key");
            cluster.delete(1, "key");
        }
        cluster.run(25);
        assert_eq!(cluster.nodes[&1].kv().tombstones(), expected);
        records.push(cluster.node(1).take_changes(now));
    }
}

#[test]
fn a_full_member_fetches_reserved_keys_and_can_write() {
    let mut cluster = with_full_member(|cluster| {
        cluster.kv(1).set(SHARED, COMMITTEE, &[0; 600]).unwrap();
        cluster.kv(1).set(Scope::Own(id(1)), WORK, &[0; 600]).unwrap();
    });
    let kv = cluster.nodes[&2].kv();
    assert!(kv.get(SHARED, COMMITTEE).is_some() && kv.get(Scope::Own(id(1)), WORK).is_some());
    cluster.put(2, "mine");
}

#[test]
fn a_partial_view_ends_when_the_refused_keys_are_deleted() {
    let mut cluster = with_full_member(|_| ());
    (0..400).for_each(|number| _ = cluster.delete(1, &format!("k{number}")));
    cluster.heal();
    assert_eq!(cluster.each(Node::has_refused_keys), [false; 2]);
}

#[test]
fn forgotten_deletions_pass_to_and_from_a_full_member() {
    let mut cluster = with_full_member(|_| ());
    cluster.cut = |_, _| true;
    cluster.delete(1, "first");
    cluster.delete(2, "second");
    cluster.run(30);
    let now = cluster.now;
    cluster.node(1).force_leave(now, id(2)).unwrap();
    cluster.node(2).force_leave(now, id(1)).unwrap();
    cluster.run(60);
    assert_eq!(cluster.each(|node| node.kv().tombstones()), [0; 2]);

    cluster.cut = |_, _| false;
    cluster.join(2, 1);
    cluster.until(1200, "both are gone", |cluster| !cluster.has(2, "first") && !cluster.has(1, "second"));
}

#[test]
fn a_full_member_drops_a_count_that_was_deleted_twice() {
    let mut cluster = cluster_of(1, None);
    cluster.add(1, 1, LASTING);
    for number in 0..400 {
        cluster.kv(1).set(SHARED, format!("k{number}").as_bytes(), &[0; 300]).unwrap();
    }
    cluster.boot(2, config(), MEMORY);
    cluster.join(2, 1);
    cluster.run(5);
    // Growing values also use up the margin for existing keys.
    for number in 0..400 {
        cluster.kv(1).set(SHARED, format!("k{number}").as_bytes(), &[0; 400]).unwrap();
    }
    cluster.run(5);
    assert_eq!(cluster.counts(), [1; 2]);

    let snapshot = cluster.stop(2, true);
    cluster.delete(1, "count");
    cluster.run(100);
    assert_eq!(cluster.nodes[&1].kv().deleted_counters(), 0);

    // The record of the second deletion does not mention the first count, and the full member has no space for both.
    for _ in 0..5 {
        cluster.reboot(1);
        cluster.add(1, 1, LASTING);
    }
    cluster.delete(1, "count");
    cluster.boot(2, config(), MEMORY);
    cluster.load(2, &snapshot);
    cluster.join(2, 1);
    cluster.until(1200, "the count is gone", |cluster| !cluster.has(2, "count"));
}

#[test]
fn a_reserved_key_takes_no_place_from_a_concurrent_write() {
    let mut cluster = with_few_entries();
    fill(&mut cluster, 1);
    cluster.kv(2).set(Scope::Own(id(2)), WORK, b"skills").unwrap();
    cluster.heal();
    assert_eq!(cluster.each(|node| node.kv().len()), [17; 2]);
}

#[test]
fn another_member_can_overwrite_all_keys_of_a_full_store() {
    let mut cluster = cluster_of(2, MEMORY);
    cluster.add(1, 1, ttl(100));
    let keys = fill(&mut cluster, 1);
    cluster.heal();
    for number in 0..keys {
        cluster.kv(2).set(SHARED, format!("k{number}").as_bytes(), b"w").unwrap();
    }
    cluster.add(2, 1, ttl(100));
    cluster.heal();
    assert!(cluster.nodes[&1].kv().iter().all(|entry| entry.value == b"w"));
}

#[test]
fn a_partial_view_outlasts_a_restart() {
    let mut cluster = with_full_member(|_| ());
    cluster.crash(1);
    let now = cluster.now;
    let record = cluster.node(2).take_changes(now);
    cluster.reboot(2);
    cluster.run(60);
    assert!(cluster.node(2).has_refused_keys());

    cluster.boot(2, config(), None);
    let mut recovery = cluster.node(2).recover(now);
    recovery.record(&record).unwrap();
    recovery.finish();
    assert!(cluster.node(2).has_refused_keys());
}

#[test]
fn a_member_that_returns_full_of_deleted_keys_soon_has_the_new_ones() {
    let mut cluster = cluster_of(2, MEMORY);
    let keys = fill(&mut cluster, 1);
    cluster.heal();
    cluster.cut = |_, _| true;
    (0..keys).for_each(|number| _ = cluster.delete(1, &format!("k{number}")));
    cluster.run(5);
    (0..keys * 9 / 10).for_each(|number| cluster.put(1, &format!("m{number}")));
    cluster.run(5);

    cluster.heal();
    assert!(!cluster.has(2, "k0") && cluster.has(2, "m0"));
}
