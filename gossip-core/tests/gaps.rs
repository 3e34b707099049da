//! Lost messages are reported even if they leave no hole in the received sequence numbers.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use core::time::Duration;

use gossip_core::broadcast::SendOptions;
use gossip_core::internal::NodeJournalExt as _;
use gossip_core::kv::Scope;
use gossip_core::{Config, Event};

use crate::cluster::Cluster;

const SENDER: u64 = 1;
const WITNESS: u64 = 2;
const ABSENT: u64 = 3;
/// Seconds after which a message has left all histories.
const FORGOTTEN: u64 = 30;
/// Seconds in which members compare their heads a few times.
const COMPARED: u64 = 150;

fn config() -> Config {
    let mut config = Config::lan();
    config.broadcast.history = Duration::from_secs(20);
    config
}

fn started(count: u64) -> Cluster {
    let mut cluster = Cluster::joined(count, &config());
    cluster.tick = Duration::from_millis(20);
    cluster.run(3);
    cluster
}

fn send_with(cluster: &mut Cluster, options: SendOptions<'_>, topic: &[u8]) {
    let now = cluster.now;
    cluster.node(SENDER).broadcasts_mut(now).send_with(options, topic, b"x").unwrap();
    cluster.run(1);
}

fn send(cluster: &mut Cluster, count: usize) {
    (0..count).for_each(|_| send_with(cluster, SendOptions::new(), b"t"));
}

fn set_key(cluster: &mut Cluster) {
    let now = cluster.now;
    cluster.node(SENDER).kv_mut(now).set(Scope::Shared, b"k", b"v").unwrap();
    cluster.run(1);
}

fn during_long_cut(cluster: &mut Cluster, act: impl FnOnce(&mut Cluster)) {
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    act(cluster);
    cluster.run(FORGOTTEN);
    cluster.cut = |_, _| false;
}

/// Stops a member, and returns its record.
fn stop(cluster: &mut Cluster, at: u64) -> Vec<u8> {
    let now = cluster.now;
    let record = cluster.node(at).member_record(now);
    cluster.crash(at);
    record
}

fn start(cluster: &mut Cluster, at: u64, generation: u64, record: Option<&[u8]>, contact: u64) {
    let now = cluster.now;
    let date = cluster.node(contact).wall_clock(now);
    cluster.start(at, generation, config());
    let node = cluster.node(at);
    node.handle_wall_clock(now, date);
    if let Some(record) = record {
        let mut recovery = node.recover(now);
        recovery.record(record).unwrap();
        recovery.finish();
    }
    node.join(now, contact).unwrap();
}

/// Runs until all losses are known, and returns those of the absent member. No other member may have one.
fn gaps(cluster: &mut Cluster) -> Vec<(u64, u64)> {
    cluster.run(COMPARED);
    let mut gaps = Vec::new();
    for (at, events) in &cluster.events {
        for event in events {
            if let Event::Gap { first, last, .. } = event {
                assert_eq!(*at, ABSENT, "{event:?}");
                gaps.push((*first, *last));
            }
        }
    }
    gaps
}

#[test]
fn tail_loss_from_a_crashed_sender_is_reported_after_a_partition() {
    let mut cluster = started(3);
    send(&mut cluster, 2);
    during_long_cut(&mut cluster, |cluster| {
        send(cluster, 3);
        cluster.crash(SENDER);
    });
    assert_eq!(gaps(&mut cluster), [(3, 5)]);
}

#[test]
fn the_first_messages_of_a_sender_are_reported_after_a_long_partition() {
    let mut cluster = started(3);
    during_long_cut(&mut cluster, |cluster| send(cluster, 3));
    send(&mut cluster, 10);
    assert_eq!(gaps(&mut cluster), [(1, 3)]);
}

#[test]
fn a_reported_loss_is_not_reported_again_when_the_sender_goes_on() {
    let mut cluster = started(3);
    send(&mut cluster, 1);
    during_long_cut(&mut cluster, |cluster| send(cluster, 2));
    assert_eq!(gaps(&mut cluster), [(2, 3)]);
    send(&mut cluster, 2);
    assert_eq!(gaps(&mut cluster), [(2, 3)]);
}

#[test]
fn a_newcomer_is_told_only_of_losses_after_its_joining() {
    let mut cluster = started(2);
    send(&mut cluster, 2);
    set_key(&mut cluster);
    cluster.run(FORGOTTEN);
    start(&mut cluster, ABSENT, 1, None, WITNESS);
    assert_eq!(gaps(&mut cluster), []);
    during_long_cut(&mut cluster, |cluster| send(cluster, 2));
    send(&mut cluster, 5);
    assert_eq!(gaps(&mut cluster), [(4, 5)]);
}

#[test]
fn a_member_with_a_disk_is_told_of_the_messages_that_expired_while_it_was_off() {
    let mut cluster = started(3);
    send(&mut cluster, 2);
    let record = stop(&mut cluster, ABSENT);
    send(&mut cluster, 3);
    cluster.run(FORGOTTEN);
    send(&mut cluster, 1);
    start(&mut cluster, ABSENT, 2, Some(&record), WITNESS);
    assert_eq!(gaps(&mut cluster), [(3, 5)]);
}

#[test]
fn a_restart_does_not_hide_the_loss_of_a_senders_first_messages() {
    let mut cluster = started(3);
    during_long_cut(&mut cluster, |cluster| send(cluster, 2));
    cluster.until(30, "the partition heals", |cluster| cluster.nodes.values().all(|node| node.members().live() == 3));
    send(&mut cluster, 3);
    let record = stop(&mut cluster, ABSENT);
    cluster.run(FORGOTTEN);
    start(&mut cluster, ABSENT, 2, Some(&record), WITNESS);
    assert_eq!(gaps(&mut cluster), [(1, 2)]);
}

#[test]
fn a_restart_does_not_make_a_loss_of_the_messages_from_before_the_join() {
    let mut cluster = started(2);
    send(&mut cluster, 2);
    cluster.run(FORGOTTEN);
    start(&mut cluster, ABSENT, 1, None, WITNESS);
    cluster.run(2);
    send(&mut cluster, 1);
    let record = stop(&mut cluster, ABSENT);
    cluster.run(FORGOTTEN);
    start(&mut cluster, ABSENT, 2, Some(&record), WITNESS);
    assert_eq!(gaps(&mut cluster), []);
}

#[test]
fn missed_keys_and_queries_are_no_lost_messages() {
    let mut cluster = started(3);
    send(&mut cluster, 2);
    let record = stop(&mut cluster, ABSENT);
    set_key(&mut cluster);
    send_with(&mut cluster, SendOptions::new(), gossip_core::reserved::topic::QUERY);
    cluster.run(FORGOTTEN);
    start(&mut cluster, ABSENT, 2, Some(&record), WITNESS);
    cluster.run(COMPARED);
    send(&mut cluster, 1);
    assert_eq!(gaps(&mut cluster), []);
}

#[test]
fn one_disk_reveals_the_messages_that_stopped_with_all_their_holders() {
    let mut cluster = started(3);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    send(&mut cluster, 2);
    cluster.crash(SENDER);
    let record = stop(&mut cluster, WITNESS);
    cluster.cut = |_, _| false;
    start(&mut cluster, WITNESS, 2, Some(&record), ABSENT);
    assert_eq!(gaps(&mut cluster), [(1, 2)]);
}

#[test]
fn each_run_of_a_sender_has_its_gap_although_the_heads_fill_several_packets() {
    let mut cluster = started(3);
    during_long_cut(&mut cluster, |cluster| {
        for generation in 2..62 {
            start(cluster, SENDER, generation, None, WITNESS);
            cluster.run(1);
            send(cluster, 1);
        }
    });
    assert_eq!(gaps(&mut cluster), [(1, 1); 60]);
}
