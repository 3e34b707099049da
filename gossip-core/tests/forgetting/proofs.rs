//! A member discards its record of a write if and only if it has proof that the write is obsolete.

use super::*;
use crate::cluster::id;

/// Only the owner may write an own key, so the other members have to drop the record without a purge.
#[test]
fn a_deleted_own_counter_is_collected_after_its_owner_leaves() {
    let mut cluster = cluster_of(3, None);
    let scope = Scope::Own(id(3));
    cluster.kv(3).update(scope, b"count", |it, pen| it.counter().add(pen, 1000)).unwrap();
    cluster.run(1);
    cluster.kv(3).delete(scope, b"count").unwrap();
    cluster.with(3, |node, now| node.leave(now));
    cluster.run(2);
    cluster.crash(3);
    let deleted_counters = |cluster: &Cluster| cluster.each(|node| node.kv().deleted_counters());
    assert_eq!(deleted_counters(&cluster), [1; 2]);

    cluster.until(180, "the record is collected", |cluster| deleted_counters(cluster) == [0; 2]);
    cluster.heal();
    assert_eq!(deleted_counters(&cluster), [0; 2]);
}

/// Node 1 reports that the first value was overwritten, but node 2 cannot download the second one. When that is lost,
/// node 2 must still accept the first value.
#[test]
fn a_skipped_write_stays_doubted_until_its_replacement_arrives() {
    // Without broadcast, a value that is overwritten before the next push is never sent.
    let mut config = config();
    config.broadcast.enabled = false;
    let mut cluster = Cluster::joined(2, &config);
    cluster.tick = Duration::from_millis(10);
    cluster.run(3);

    cluster.mtu = 300;
    cluster.lost_frame = |_| true;
    cluster.put(1, "config");
    let backup = cluster.save(1);
    cluster.put(1, "other");
    cluster.kv(1).set(SHARED, b"config", &[7; 5000]).unwrap();
    cluster.run(30);
    assert!(cluster.has(2, "other") && !cluster.has(2, "config"));

    cluster.boot(1, config, None);
    cluster.load(1, &backup);
    cluster.mtu = usize::MAX;
    cluster.heal();
    assert!(cluster.has(1, "config") && cluster.has(2, "config"));
}

/// Node 2 restarts with a wall clock that is ahead, but not far enough for the key to expire during the restore.
#[test]
fn a_ttl_shortened_by_a_wrong_wall_clock_deletes_nothing() {
    let mut cluster = cluster_of(2, None);
    cluster.kv(1).set_with(SHARED, b"session", b"value", &ttl(1000)).unwrap();
    cluster.run(1);
    let snapshot = cluster.save(2);

    cluster.cut = |_, _| true;
    cluster.boot(2, config(), None);
    cluster.with(2, |node, now| node.handle_wall_clock(now, START_UNIX_MS + 990_000));
    cluster.load(2, &snapshot);
    assert!(cluster.has(2, "session"));
    cluster.run(20);
    assert!(!cluster.has(2, "session"));

    cluster.heal();
    assert!(cluster.has(1, "session") && cluster.has(2, "session"));
}
