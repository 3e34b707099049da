//! A write stays *in doubt* (seen, but not known to be superseded) only for as long as necessary.

use super::*;

/// Node 2 has forgotten a cart that node 1 has renewed behind a cut.
fn renewed_behind_a_cut(prepare: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = cluster_of(2, None);
    prepare(&mut cluster);
    cluster.insert(1, "cart", "apples", ttl(5));
    cluster.run(1);
    cluster.cut = |a, b| a == 1 || b == 1;
    cluster.insert(1, "cart", "milk", LASTING);
    cluster.run(100);
    cluster
}

/// Node 2 has replaced a value that node 1 holds behind a cut. It has crashed before node 3 got the new one.
fn with_half_done_copy() -> Cluster {
    let mut cluster = cluster_of(2, None);
    cluster.put(2, "config");
    (0..1000).for_each(|number| cluster.put(2, &format!("filler/{number}")));
    cluster.run(5);
    cluster.cut = |a, b| a == 1 || b == 1;
    cluster.put(2, "config");
    cluster.run(10);

    cluster.boot(3, config(), None);
    cluster.join(3, 2);
    cluster.until(10, "the copy has begun", |cluster| !cluster.nodes[&3].kv().is_empty());
    cluster.crash(2);
    cluster.run(1);
    assert!(!cluster.has(3, "config"));
    cluster
}

#[test]
fn lost_write_does_not_lose_earlier_write() {
    let mut cluster = with_half_done_copy();
    cluster.heal();
    assert!(cluster.has(1, "config") && cluster.has(3, "config"));
}

#[test]
fn two_members_with_the_same_doubt_do_not_make_each_other_sure() {
    let mut cluster = with_half_done_copy();
    cluster.boot(4, config(), None);
    cluster.join(4, 3);
    cluster.run(60);
    cluster.heal();
    assert!([1, 3, 4].into_iter().all(|at| cluster.has(at, "config")));
}

/// The only member that was sure crashes during the copy. The state of the key is then the only proof.
#[test]
fn a_skipped_write_stays_gone_if_its_replacement_has_arrived() {
    for is_deleted in [false, true] {
        let mut cluster = cluster_of(1, None);
        cluster.put(1, "key");
        let stale = cluster.save(1);
        cluster.reboot(1);
        if is_deleted {
            cluster.delete(1, "key");
        } else {
            cluster.put(1, "key");
        }
        (0..1000).for_each(|number| cluster.put(1, &format!("filler/{number}")));

        cluster.boot(2, config(), None);
        cluster.join(2, 1);
        cluster.until(10, "the copy has begun", |cluster| cluster.has(2, "filler/0"));
        cluster.crash(1);
        cluster.tick = Duration::from_secs(10);
        cluster.run(4 * 24 * 3600);
        assert_eq!(cluster.nodes[&2].kv().tombstones(), 0);

        cluster.load(2, &stale);
        assert_eq!(cluster.nodes[&2].kv().siblings(SHARED, b"key").len(), usize::from(!is_deleted));
    }
}

#[test]
fn doubts_are_in_the_snapshot() {
    let mut cluster = renewed_behind_a_cut(|_| ());
    cluster.reboot(2);
    cluster.heal();
    assert_eq!(cluster.sizes("cart"), [2; 2]);
}

#[test]
fn doubts_are_in_the_journal() {
    let mut cluster = renewed_behind_a_cut(|cluster| {
        let now = cluster.now;
        cluster.node(2).recover(now).finish();
    });
    let now = cluster.now;
    let record = cluster.node(2).take_changes(now);
    cluster.boot(2, config(), None);
    let mut recovery = cluster.node(2).recover(now);
    recovery.record(&record).unwrap();
    recovery.finish();
    cluster.heal();
    assert_eq!(cluster.sizes("cart"), [2; 2]);
}

#[test]
fn a_new_member_inherits_the_doubts_of_its_contact() {
    let mut cluster = renewed_behind_a_cut(|_| ());
    cluster.boot(3, config(), None);
    cluster.join(3, 2);
    cluster.run(30);
    cluster.crash(2);
    cluster.heal();
    assert_eq!(cluster.sizes("cart"), [2; 2]);
}

#[test]
fn all_keys_of_a_large_store_can_expire_at_once() {
    let mut cluster = cluster_of(1, None);
    // A list of the minimum capacity holds two halves of 16 384 doubts each.
    let carts = || (0..crate::sized(34_000, 40_000)).map(|number| format!("{number:05}"));
    for cart in carts() {
        cluster.insert(1, &cart, "apples", ttl(5));
        cluster.put(1, "gap");
    }
    let stale = cluster.save(1);
    cluster.insert(1, "00000", "milk", LASTING);
    cluster.run(6);
    let renewed = cluster.save(1);

    cluster.boot(2, config(), None);
    cluster.load(2, &stale);
    cluster.load(2, &renewed);
    assert_eq!(cluster.sizes("00000"), [2; 2]);
}

/// Both members write at each step, so their fingerprints are never equal. With 100 more writers a page lists only a part.
#[test]
fn a_new_member_becomes_sure_of_a_deletion_under_constant_writes() {
    for former_writers in [0, 100] {
        let mut cluster = cluster_of(1, None);
        for writer in 0..former_writers {
            cluster.put(1, &format!("of/{writer}"));
            cluster.reboot(1);
        }
        cluster.put(1, "deleted");
        let stale = cluster.save(1);
        cluster.delete(1, "deleted");
        cluster.run(70);
        assert_eq!(cluster.nodes[&1].kv().tombstones(), 0);

        cluster.boot(2, config(), None);
        cluster.join(2, 1);
        cluster.copies = |_| &[30];
        for _ in 0..500 + 30 * former_writers {
            for (at, key) in [(1, "a"), (1, "a"), (2, "b"), (2, "b")] {
                cluster.put(at, key);
            }
            cluster.run_for(cluster.tick);
            assert!(!cluster.is_same());
        }
        cluster.load(2, &stale);
        assert!(!cluster.has(2, "deleted"), "with {former_writers} former writers");
    }
}
