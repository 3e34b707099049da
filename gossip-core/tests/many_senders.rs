//! Anti-entropy recovers all missed messages, regardless of the number of publishers. `GOSSIP_LONG=1` uses 1 000.

#![cfg(feature = "broadcast")]

use core::ops::RangeInclusive;
use core::time::Duration;

use gossip_core::{Config, Event};

use crate::cluster::{Cluster, is_lost};

const ABSENT: u64 = 1;

fn started(history: u64) -> (Cluster, u64) {
    // The senders must outnumber the 64 messages of one pull response.
    let count = crate::size(crate::sized(72, 150), 1000);
    let mut config = Config::lan();
    config.broadcast.history = Duration::from_secs(history);
    // Short datagrams make many pages.
    config.transport.datagram_mtu = if count < 1000 { 508 } else { config.transport.datagram_mtu };
    let mut cluster = Cluster::joined(count, &config);
    cluster.tick = Duration::from_millis(10);
    cluster.run(5);
    (cluster, count)
}

fn publish(cluster: &mut Cluster, senders: RangeInclusive<u64>) {
    let now = cluster.now;
    senders.for_each(|at| _ = cluster.node(at).broadcasts_mut(now).send(b"t", b"x").unwrap());
}

/// Returns when the absent member is back.
fn publish_during_cut(cluster: &mut Cluster, senders: RangeInclusive<u64>, seconds: u64) {
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    publish(cluster, senders);
    cluster.run(seconds);
    cluster.cut = |_, _| false;
    cluster.until(30, "all are back", |it| it.nodes.values().all(|node| node.members().live() == it.nodes.len()));
}

fn messages(cluster: &Cluster, at: u64) -> u64 {
    cluster.events[&at].iter().filter(|event| matches!(event, Event::Broadcast(_))).count() as u64
}

fn gaps(cluster: &Cluster, at: u64) -> u64 {
    cluster.events[&at].iter().filter(|event| matches!(event, Event::Gap { .. })).count() as u64
}

fn bytes_in(cluster: &mut Cluster, seconds: u64) -> u64 {
    cluster.bytes.clear();
    cluster.run(seconds);
    cluster.bytes.values().sum()
}

#[test]
fn a_returning_member_exchanges_all_missed_messages_at_once() {
    let (mut cluster, count) = started(150);
    let all_have = |each: u64| move |it: &Cluster| [ABSENT, count].map(|at| messages(it, at)) == [each; 2];
    publish_during_cut(&mut cluster, 1..=count, 10);
    cluster.until(3, "a message of each member", all_have(count - 1));

    cluster.run(30);
    publish_during_cut(&mut cluster, 2..=6, 10);
    cluster.until(3, "a few messages among many senders", all_have(count + 4));

    cluster.lost = |number| is_lost(number, 100);
    publish_during_cut(&mut cluster, 1..=count, 10);
    cluster.until(30, "a message of each member despite loss", all_have(2 * count + 3));
}

#[test]
fn each_sender_has_its_gap_and_adds_no_idle_traffic() {
    let (mut cluster, count) = started(20);
    cluster.tick = Duration::from_millis(50);
    cluster.run(60);
    let idle = bytes_in(&mut cluster, 60);

    publish_during_cut(&mut cluster, 2..=count, 30);
    cluster.until(200, "all losses are reported", |it| gaps(it, ABSENT) >= count - 1);
    cluster.run(60);
    let afterwards = bytes_in(&mut cluster, 60);
    assert_eq!((1..=count).map(|at| gaps(&cluster, at)).sum::<u64>(), count - 1);
    assert!(afterwards < idle + idle / 10, "{idle} bytes before, {afterwards} afterwards");
}
