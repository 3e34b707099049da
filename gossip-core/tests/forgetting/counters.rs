//! Deleting a counter frees its space, and the deleted count is never resurrected.

use gossip_core::internal::wire::{section_sizes, tag};

use super::*;

fn deleted_counters(cluster: &Cluster) -> Vec<usize> {
    cluster.each(|node| node.kv().deleted_counters())
}

#[test]
fn a_deleted_counter_becomes_a_tombstone_and_its_writers_keep_their_ids() {
    let mut cluster = cluster_of(3, None);
    let first = cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.delete(2, "count");
    cluster.run(1);
    assert_eq!(deleted_counters(&cluster), [1; 3]);
    cluster.run(12);
    assert_eq!(deleted_counters(&cluster), [0; 3]);

    assert_eq!(cluster.add(1, 1, LASTING).life, first.life);
    cluster.run(1);
    assert_eq!(cluster.counts(), [1; 3]);
}

#[test]
fn partitioned_writer_does_not_resurrect_deleted_count() {
    let mut config = config();
    config.kv.max_entries = 16;
    config.membership.forget_after = Duration::from_secs(60);
    let mut cluster = Cluster::joined(2, &config);
    cluster.tick = Duration::from_millis(10);
    cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.cut = |_, _| true;
    cluster.delete(2, "count");
    cluster.run(200);
    cluster.add(1, 1, LASTING);
    cluster.heal();
    assert_eq!(cluster.counts(), [1; 2]);
}

#[test]
fn any_member_may_hold_the_last_total_of_a_writer_that_has_ended() {
    let mut config = config();
    config.kv.max_entries = 16;
    let mut cluster = Cluster::joined(3, &config);
    cluster.tick = Duration::from_millis(10);
    cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.cut = |a, b| a == 2 || b == 2;
    cluster.delete(2, "count");
    cluster.add(1, 1, LASTING);
    cluster.run(3);

    cluster.cut = |a, b| a == 3 || b == 3;
    cluster.boot(1, config, None);
    cluster.join(1, 2);
    cluster.run(100);
    cluster.heal();
    assert_eq!(cluster.counts(), [1; 3]);
}

#[test]
fn a_deletion_beside_an_expiry_leaves_the_new_count() {
    for seconds in [4, 100] {
        let mut cluster = cluster_of(2, None);
        cluster.add(1, 1000, ttl(3));
        cluster.run(1);
        cluster.cut = |_, _| true;
        cluster.delete(2, "count");
        cluster.run(seconds);
        cluster.add(1, 1, LASTING);
        cluster.heal();
        assert_eq!(cluster.counts(), [1; 2]);
    }
}

#[test]
fn counters_and_fields_come_and_go_while_a_reader_is_down() {
    let mut cluster = cluster_of(3, Some(1_000_000));
    cluster.crash(3);
    for number in 0..500 {
        let name = format!("client/{number}");
        let field = Blob::from(name.as_bytes());
        cluster.kv(1).update(SHARED, name.as_bytes(), |it, pen| it.counter().add(pen, 1)).unwrap();
        let counted = cluster.kv(1).update(SHARED, b"map", |content, pen| {
            content.map().update(pen, field.clone(), |it, pen| it.counter().add(pen, 1));
        });
        counted.unwrap();
        cluster.until(5, "both have them", Cluster::is_same);

        cluster.delete(2, &name);
        cluster.kv(2).update(SHARED, b"map", |it, pen| it.map().remove(pen, &field)).unwrap();
        cluster.run_for(Duration::from_millis(50));
    }
    cluster.heal();
    assert_eq!(cluster.each(|node| node.kv().len()), [0; 2]);
}

#[test]
fn the_record_of_a_forgotten_writer_goes_after_the_horizon_despite_restarts() {
    let mut cluster = cluster_of(1, None);
    cluster.boot(2, config(), None);
    cluster.add(2, 1000, LASTING);
    let counted = cluster.save(2);
    cluster.crash(2);
    cluster.load(1, &counted);
    cluster.delete(1, "count");

    cluster.tick = Duration::from_secs(3600);
    for day in 1..=33 {
        cluster.run(24 * 3600);
        cluster.reboot(1);
        assert!(day >= 30 || deleted_counters(&cluster) == [1], "day {day}");
    }
    assert_eq!(deleted_counters(&cluster), [0]);
}

#[test]
fn an_older_deletion_is_not_subtracted_after_a_later_one_has_expired() {
    // After the longer time node 3 has forgotten the hidden key.
    for seconds in [100, 5] {
        let mut cluster = cluster_of(3, None);
        cluster.add(1, 1000, ttl(3));
        cluster.run(1);
        cluster.cut = |a, b| a == 2 || b == 2;
        cluster.delete(2, "count");
        cluster.run(4);
        cluster.add(1, 100, LASTING);
        cluster.run(1);

        cluster.cut = |_, _| true;
        cluster.delete(3, "count");
        cluster.add(3, 5, ttl(3));
        cluster.add(1, 10, LASTING);
        cluster.run(seconds);
        cluster.add(3, 1, LASTING);
        cluster.heal();
        assert!([[11; 3], [111; 3]].contains(&cluster.counts().try_into().unwrap()), "{:?}", cluster.counts());
    }
}

#[test]
fn a_counter_that_many_members_delete_at_once_frees_its_room() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, LASTING);
    let counted = cluster.save(1);
    for at in 10..80 {
        cluster.boot(at, config(), None);
        cluster.load(at, &counted);
        cluster.delete(at, "count");
        let deleted = cluster.save(at);
        cluster.crash(at);
        cluster.load(1, &deleted);
    }
    cluster.until(120, "it is purged", |cluster| deleted_counters(cluster) == [0; 2]);
}

/// Node 1 has counted, and room is short. Questions to witnesses are faster than the repair of a lost write.
fn with_slow_repairs() -> Cluster {
    let mut config = config();
    config.kv.max_entries = 16;
    config.kv.sync_interval = Duration::from_secs(20);
    let mut cluster = Cluster::joined(2, &config);
    cluster.add(1, 1000, LASTING);
    cluster.run(3);
    cluster
}

#[test]
fn a_record_stays_while_its_writer_lacks_the_last_total_of_a_witness() {
    let mut cluster = with_slow_repairs();
    // The key becomes too long for the path, and the answer of the witness is short.
    cluster.mtu = 300;
    cluster.lost_frame = |_| true;
    cluster.insert(1, "count", &"x".repeat(5000), LASTING);
    cluster.add(1, 1, LASTING);
    cluster.delete(2, "count");
    cluster.run(30);
    assert_eq!(cluster.counts(), [1, 0]);
}

#[test]
fn a_record_stays_while_a_witness_lacks_the_deletion() {
    let mut cluster = with_slow_repairs();
    cluster.cut = |_, _| true;
    cluster.delete(2, "count");
    cluster.run(1);

    cluster.cut = |_, _| false;
    cluster.until(120, "the record is purged", |cluster| deleted_counters(cluster)[1] == 0);
    cluster.add(1, 1, LASTING);
    cluster.heal();
    assert_eq!(cluster.counts(), [1; 2]);
}

/// Node 1 counts, and stays away until the others have forgotten it. They delete the key, write it and delete it again.
/// Their state then still records the total of node 1, but no longer covers its writes.
fn with_forgotten_total(count: fn(&mut Cluster, u64)) -> Cluster {
    let mut config = config();
    config.membership.forget_after = Duration::from_secs(60);
    let mut cluster = Cluster::joined(3, &config);
    cluster.tick = Duration::from_millis(10);
    count(&mut cluster, 1);
    cluster.run(1);

    cluster.cut = |a, b| a == 1 || b == 1;
    cluster.delete(2, "count");
    cluster.run(120);
    count(&mut cluster, 2);
    cluster.delete(2, "count");
    cluster.run(1);
    cluster
}

fn count_with_ttl(cluster: &mut Cluster, at: u64) {
    cluster.add(at, 1000, ttl(86_400));
}

fn count_in_map(cluster: &mut Cluster, at: u64) {
    let written = cluster.kv(at).update_with(SHARED, b"count", &ttl(86_400), |content, pen| {
        content.map().update(pen, Blob::from(&b"field"[..]), |it, pen| it.counter().add(pen, 1000));
    });
    written.unwrap();
}

#[test]
fn a_deleted_count_does_not_return_if_its_record_is_purged_before_the_keys_are_compared() {
    for count in [count_with_ttl, count_in_map] {
        let mut cluster = with_forgotten_total(count);
        cluster.diverted = |_, _, _, packet| section_sizes(packet).any(|(kind, _)| kind == tag::KV_QUESTION);
        cluster.cut = |_, _| false;
        cluster.join(1, 2);
        cluster.until(30, "node 1 has the deletion", |cluster| !cluster.has(1, "count"));
        cluster.until(120, "the record is purged", |cluster| deleted_counters(cluster)[1] == 0);
        cluster.run(2);
        assert!(!cluster.has(1, "count"));

        // The writer starts from zero, instead of continuing its deleted total.
        cluster.add(1, 1, LASTING);
        cluster.diverted = |_, _, _, _| false;
        cluster.heal();
        assert_eq!(cluster.counts(), [1; 3]);
    }
}

#[test]
fn a_returning_writer_keeps_what_it_has_added_after_the_recorded_total() {
    let mut cluster = with_forgotten_total(count_with_ttl);
    cluster.add(1, 1, LASTING);
    cluster.heal();
    assert_eq!(cluster.counts(), [1; 3]);
}
