//! A key that expires on one member's clock is not deleted on other members.

use super::*;

#[test]
fn missed_ttl_renewal_on_a_reader_loses_no_data() {
    // After the longer cut the reader has forgotten the hidden keys, too.
    for seconds in [15, 200] {
        let mut cluster = cluster_of(3, None);
        cluster.add(2, 1000, ttl(10));
        cluster.insert(2, "cart", "apples", ttl(10));
        cluster.run(1);
        cluster.cut = |a, b| a == 3 || b == 3;
        cluster.add(1, 37, LASTING);
        cluster.insert(1, "cart", "milk", ttl(1000));
        cluster.run(seconds);
        assert_eq!(cluster.counts(), [1037, 1037, 0]);

        cluster.heal();
        assert_eq!(cluster.counts(), [1037; 3]);
        assert_eq!(cluster.sizes("cart"), [2; 3]);
    }
}

#[test]
fn a_total_stays_although_its_successor_has_expired_at_its_writer() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, ttl(10));
    cluster.run(1);
    cluster.cut = |_, _| true;
    let expired = cluster.add(1, 100, ttl(10));
    cluster.add(2, 10, LASTING);
    cluster.run(15);
    cluster.heal();
    assert_eq!(cluster.counts(), [1010; 2]);
    assert_ne!(cluster.add(1, 1, LASTING).life, expired.life, "its next total would contradict the expired one");
}

#[test]
fn an_expired_key_is_absent_for_readers_and_writers() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, ttl(2));
    cluster.run(3);
    let kv = cluster.nodes[&2].kv();
    assert_eq!((kv.len(), kv.tombstones(), kv.expires_in(SHARED, b"count")), (0, 0, None));
    assert_eq!(kv.versions(SHARED, b"count"), []);

    cluster.add(2, 1, WriteOptions { expect: Some(gossip_core::kv::Expect::Absent), ..LASTING });
    cluster.run(1);
    assert_eq!(cluster.counts(), [1; 2]);
}

#[test]
fn a_count_starts_at_zero_although_a_slower_clock_still_shows_the_old_one() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, ttl(10));
    cluster.run(1);
    let now = cluster.now;
    cluster.node(2).handle_sleep(now, Duration::from_secs(10));
    cluster.add(2, 1, ttl(100));
    cluster.add(1, 10, ttl(100));
    cluster.heal();
    assert_eq!(cluster.counts(), [11; 2]);
}

#[test]
fn expired_content_does_not_flow_into_a_key_that_was_written_anew() {
    let mut cluster = cluster_of(2, None);
    cluster.cut = |_, _| true;
    cluster.insert(1, "cart", "old", ttl(2));
    cluster.run(20);
    cluster.insert(2, "cart", "new", LASTING);
    cluster.heal();
    assert_eq!(cluster.sizes("cart"), [1; 2]);
}

#[test]
fn a_deletion_has_no_say_in_the_expiry() {
    let mut cluster = cluster_of(2, None);
    cluster.kv(1).set_with(SHARED, b"session", b"old", &ttl(10)).unwrap();
    cluster.run(1);
    cluster.delete(2, "session");
    cluster.kv(1).set_with(SHARED, b"session", b"renewed", &ttl(10)).unwrap();
    cluster.run(5);
    assert!(cluster.has(1, "session") && cluster.has(2, "session"));
    cluster.run(6);
    assert!(!cluster.has(1, "session") && !cluster.has(2, "session"));
}

#[test]
fn an_update_renews_a_plain_value_that_it_keeps() {
    let mut cluster = cluster_of(2, None);
    cluster.kv(1).set_with(SHARED, b"session", b"v", &ttl(5)).unwrap();
    cluster.run(1);
    cluster.cut = |_, _| true;
    cluster.kv(1).update_with(SHARED, b"session", &LASTING, |_, _| ()).unwrap();
    cluster.run(10);
    cluster.heal();
    assert!(cluster.has(1, "session") && cluster.has(2, "session"));
}

#[test]
fn a_restored_node_counts_the_time_for_which_it_was_off() {
    let mut cluster = cluster_of(1, None);
    cluster.kv(1).set_with(SHARED, b"short", b"v", &ttl(5)).unwrap();
    cluster.add(1, 1, ttl(100));
    let snapshot = cluster.save(1);
    cluster.run(10);

    cluster.boot(1, config(), None);
    cluster.load(1, &snapshot);
    assert!(!cluster.has(1, "short"));
    assert_eq!(cluster.nodes[&1].kv().expires_in(SHARED, b"count"), Some(Duration::from_secs(90)));
}

#[test]
fn a_wrong_date_deletes_nothing_and_its_member_gets_the_keys_back() {
    let mut cluster = cluster_of(2, None);
    cluster.kv(2).set_with(SHARED, b"plain", b"v", &ttl(1000)).unwrap();
    cluster.add(2, 5, ttl(1000));
    cluster.run(1);
    let snapshot = cluster.save(2);
    cluster.boot(2, config(), None);
    let now = cluster.now;
    cluster.node(2).handle_wall_clock(now, 2 * START_UNIX_MS);
    cluster.load(2, &snapshot);
    assert!(cluster.nodes[&2].kv().is_empty());
    cluster.heal();
    assert_eq!(cluster.each(|node| node.kv().len()), [2; 2]);
}

#[test]
fn a_deleted_write_does_not_prolong_a_key_that_was_written_anew() {
    let mut cluster = cluster_of(2, None);
    cluster.insert(2, "cart", "old", LASTING);
    cluster.run(1);
    cluster.cut = |_, _| true;
    cluster.delete(1, "cart");
    cluster.run(30);
    let now = cluster.now;
    cluster.node(1).force_leave(now, crate::cluster::id(2)).unwrap();
    cluster.run(60);
    cluster.insert(1, "cart", "new", ttl(100));
    cluster.heal();
    assert_eq!(cluster.each(|node| node.kv().expires_in(SHARED, b"cart").is_some()), [true; 2]);
}

/// Member `stale` holds a set without a TTL. The other member has deleted it, has forgotten both the deletion and
/// `stale`, and has written the key again with a TTL of 20 s. Returns just after they have begun to reconnect.
fn reconnecting_with_a_deleted_set(stale: u64, restarts_writer: bool) -> Cluster {
    let writer = 3 - stale;
    let mut cluster = cluster_of(2, None);
    cluster.insert(stale, "cart", "old", LASTING);
    cluster.run(1);
    cluster.cut = |_, _| true;
    cluster.delete(writer, "cart");
    cluster.run(30);
    let now = cluster.now;
    cluster.node(writer).force_leave(now, crate::cluster::id(stale)).unwrap();
    cluster.run(60);
    cluster.insert(writer, "cart", "new", ttl(20));
    if restarts_writer {
        let snapshot = cluster.stop(writer, false);
        cluster.run(1);
        cluster.boot(writer, config(), None);
        cluster.load(writer, &snapshot);
    }
    cluster.cut = |_, _| false;
    cluster.join(stale, writer);
    cluster
}

#[test]
fn a_deleted_write_does_not_prolong_the_key_of_a_restarted_member() {
    for stale in [1, 2] {
        let mut cluster = reconnecting_with_a_deleted_set(stale, true);
        cluster.run(15);
        assert_eq!(cluster.sizes("cart"), [1; 2]);
        cluster.run(10);
        assert_eq!(cluster.sizes("cart"), [0; 2]);
    }
}

#[test]
fn a_deleted_write_does_not_revive_a_key_that_expires_during_the_repair() {
    for stale in [1, 2] {
        let mut cluster = reconnecting_with_a_deleted_set(stale, false);
        cluster.until(10, "the sets are merged", |cluster| cluster.sizes("cart").contains(&2));
        cluster.cut = |_, _| true;
        cluster.run(22);
        cluster.heal();
        assert_eq!(cluster.sizes("cart"), [0; 2]);
    }
}

#[test]
fn a_deleted_write_does_not_hide_a_later_ttl_that_has_expired() {
    for stale in [1, 2] {
        let mut cluster = reconnecting_with_a_deleted_set(stale, false);
        cluster.until(10, "the sets are merged", |cluster| cluster.sizes("cart").contains(&2));
        cluster.cut = |_, _| true;
        cluster.insert(3 - stale, "cart", "last", ttl(2));
        cluster.run(3);
        cluster.heal();
        cluster.run(30);
        assert_eq!(cluster.sizes("cart"), [0; 2]);
    }
}

#[test]
fn a_write_that_is_concurrent_with_an_expired_one_keeps_its_ttl() {
    let mut cluster = cluster_of(2, None);
    cluster.cut = |_, _| true;
    cluster.insert(1, "cart", "brief", ttl(2));
    cluster.insert(2, "cart", "lasting", ttl(1000));
    cluster.run(5);
    cluster.heal();
    let time_left = cluster.each(|node| node.kv().expires_in(SHARED, b"cart"));
    assert!(time_left.iter().all(|it| *it > Some(Duration::from_secs(900))), "{time_left:?}");
}

#[test]
fn a_value_that_arrives_without_time_left_is_never_visible() {
    let mut cluster = cluster_of(2, None);
    let options = WriteOptions { expires: Some(Duration::from_micros(500)), expect: None };
    cluster.kv(1).set_with(SHARED, b"brief", b"v", &options).unwrap();
    for _ in 0..100 {
        cluster.step();
        assert!(!cluster.has(2, "brief"));
    }
}

/// Member 3 has renewed a large counter and has then received a concurrent delete, but has not broadcast its renewal
/// yet. Member 2 is cut off, and has missed the delete.
fn with_unsent_renewal_of_a_deleted_counter() -> Cluster {
    let mut cluster = cluster_of(2, None);
    let mut batching = config();
    batching.kv.push_interval = Duration::from_millis(200);
    cluster.boot(3, batching, None);
    cluster.join(3, 1);
    // With this many totals, a write is broadcast as a change instead of the whole key.
    for _ in 0..10 {
        cluster.reboot(1);
        cluster.join(1, 2);
        cluster.add(1, 1, ttl(20));
        cluster.run(1);
    }
    assert_eq!(cluster.counts(), [10; 3]);
    // Member 2 learns to get broadcasts directly from member 3.
    cluster.cut = |a, b| a + b == 3;
    cluster.put(3, "other");
    cluster.run(1);

    // A burst of writes delays the broadcast of the renewal.
    for _ in 0..5 {
        cluster.put(3, "other");
        cluster.step();
    }
    cluster.cut = |a, b| a == 2 || b == 2;
    cluster.delete(1, "count");
    cluster.kv(3).update_with(SHARED, b"count", &ttl(20), |_, _| ()).unwrap();
    cluster.until(1, "the delete arrives", |cluster| !cluster.has(3, "count"));
    cluster
}

#[test]
fn a_renewal_that_is_deleted_before_its_broadcast_does_not_clear_the_ttl() {
    // If member 2 returns just before the broadcast, it gets the renewal before the delete.
    for ticks in 0..20 {
        let mut cluster = with_unsent_renewal_of_a_deleted_counter();
        cluster.run_for(cluster.tick * ticks);
        cluster.cut = |a, b| a == 1 || b == 1;
        for _ in 0..300 {
            cluster.step();
            let has_ttl = cluster.nodes[&2].kv().expires_in(SHARED, b"count").is_some();
            assert_eq!(cluster.has(2, "count"), has_ttl, "after {ticks} ticks");
        }
        assert_eq!(cluster.counts(), [0; 3]);
    }
}

/// Member 2 sets a value that member 1 misses, and crashes. Member 3 sets one with a TTL, and crashes as soon as member 1
/// has it. Returns after that value has expired and member 2 is back.
fn after_a_missed_value(is_concurrent: bool) -> Cluster {
    let mut cluster = cluster_of(3, None);
    cluster.cut = if is_concurrent { |_, _| true } else { |a, b| a == 1 || b == 1 };
    cluster.put(2, "lease");
    cluster.run(7);
    let snapshot = cluster.stop(2, false);
    cluster.kv(3).set_with(SHARED, b"lease", b"new", &ttl(10)).unwrap();
    cluster.cut = |_, _| false;
    cluster.join(1, 3);
    cluster.until(5, "member 1 has the new value", |cluster| cluster.has(1, "lease"));
    cluster.crash(3);
    cluster.run(11);
    assert!(!cluster.has(1, "lease"));

    cluster.boot(2, config(), None);
    cluster.load(2, &snapshot);
    cluster.heal();
    cluster
}

#[test]
fn an_expired_value_does_not_revert_to_one_that_a_member_never_saw() {
    let cluster = after_a_missed_value(false);
    assert!(!cluster.has(1, "lease") && !cluster.has(2, "lease"));
}

#[test]
fn an_expired_value_does_not_remove_a_concurrent_one() {
    let cluster = after_a_missed_value(true);
    assert!(cluster.has(1, "lease") && cluster.has(2, "lease"));
}
