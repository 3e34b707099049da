//! Deletion and expiry of keys that hold the totals of retired writers.

use gossip_core::Lane;
use gossip_core::internal::wire::kv::{Entry, State};
use gossip_core::internal::wire::tag;

use super::*;
use crate::cluster::lab::packet;

#[test]
fn a_deletion_also_takes_the_count_in_the_ledger() {
    let mut cluster = cluster_of(1, None);
    cluster.retire_jobs(1, 10);
    cluster.delete(1, "count");
    cluster.add(1, 1, LASTING);
    assert_eq!(cluster.counts(), [1]);
}

#[test]
fn a_deleted_count_does_not_return_in_a_concurrent_ledger() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.cut = |_, _| true;
    cluster.delete(1, "count");
    cluster.retire_jobs(2, 10);
    cluster.run(100);
    cluster.heal();
    assert_eq!(cluster.counts(), [10; 2]);
}

#[test]
fn a_retirement_keeps_the_expiry() {
    let mut config = config();
    config.kv.max_value = 256;
    let mut cluster = cluster_of(1, None);
    for _ in 0..20 {
        cluster.reboot(1);
        cluster.add(1, 1, ttl(100));
    }
    let snapshot = cluster.save(1);
    cluster.boot(1, config, None);
    cluster.load(1, &snapshot);
    cluster.until(10, "there is a ledger", |cluster| cluster.nodes[&1].writers().ledger_bytes > 0);
    assert_eq!(cluster.counts(), [20]);
    cluster.run(101);
    assert_eq!(cluster.counts(), [0]);
}

#[test]
fn a_writer_that_finds_itself_in_a_ledger_takes_a_new_id() {
    let mut cluster = cluster_of(2, None);
    cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.retire_jobs(2, 10);
    let concurrent = cluster.add(1, 100, LASTING);
    cluster.heal();
    assert_ne!(cluster.add(1, 1, LASTING).life, concurrent.life);
    cluster.heal();
    assert_eq!(cluster.counts(), [1111; 2]);
}

#[test]
fn a_writer_that_loses_its_total_before_the_ledger_arrives_does_not_replace_it() {
    let mut cluster = cluster_of(2, None);
    let total = cluster.add(1, 1000, LASTING);
    cluster.run(1);
    cluster.retire_jobs(2, 10);

    let writer = Identity::new(total.node, total.life);
    let gone = Entry { writer, counter: total.counter, own: false, expires: None, key: b"count", state: State::Gone };
    let mut bytes = packet(cluster.node(2).identity(), true, |packet| {
        packet.section(tag::KV_STATES, |body| body.u8(0).and_then(|()| body.item(&gone))).unwrap();
    });
    let now = cluster.now;
    cluster.node(1).handle_packet(now, Lane::Datagram, &2, &mut bytes).unwrap();
    cluster.add(1, 1, LASTING);
    assert_eq!(cluster.counts(), [1, 1010]);
    cluster.heal();
    assert_eq!(cluster.counts(), [1011; 2]);
}

#[test]
fn retired_totals_stay_at_a_member_that_cannot_take_their_ledger() {
    let mut cluster = cluster_of(1, None);
    cluster.add(1, 1000, LASTING);
    let before = cluster.save(1);
    cluster.reboot(1);
    cluster.retire_jobs(1, 400);
    // The expiry of a tombstone makes all writes stable. The next write then forgets which total the ledger replaced.
    cluster.put(1, "other");
    cluster.delete(1, "other");
    cluster.run(70);
    cluster.add(1, 1, LASTING);

    cluster.boot(2, config(), Some(128_000));
    cluster.load(2, &before);
    cluster.join(2, 1);
    cluster.run(600);
    assert!(cluster.nodes[&2].stats().kv_comparisons > 0);
    assert_eq!(cluster.counts(), [1401, 1000]);
}
