//! Message bursts: every accepted message is either delivered or reported to the receiver as a gap.

#![cfg(feature = "broadcast")]

use core::time::Duration;
use std::collections::BTreeSet;

use gossip_core::broadcast::{BroadcastError, MessageId, SendOptions};
use gossip_core::{Config, Event};

use crate::cluster::{Cluster, id, is_lost};

pub(crate) fn linked(count: u64, bulk_bytes: usize, change: impl Fn(&mut Config)) -> Cluster {
    let mut config = Config::lan();
    config.broadcast.bulk_bytes = bulk_bytes;
    change(&mut config);
    let mut cluster = Cluster::joined(count, &config);
    cluster.until(60, "neighbours", |cluster| cluster.nodes.values().all(|node| node.neighbours().count() > 0));
    cluster.run(2);
    cluster
}

/// Sends up to `most` messages, until the node refuses.
pub(crate) fn burst(cluster: &mut Cluster, from: u64, len: usize, most: usize) -> Vec<MessageId> {
    let (now, payload) = (cluster.now, vec![from as u8; len]);
    let send = |_| match cluster.node(from).broadcasts_mut(now).send(b"t", &payload) {
        Err(BroadcastError::Busy { .. }) => None,
        sent => Some(sent.unwrap()),
    };
    (0..most).map_while(send).collect()
}

/// Lets each sender send as much as it may, once a second.
fn flood(cluster: &mut Cluster, senders: &[u64], len: usize, seconds: u64) -> Vec<MessageId> {
    let mut accepted = Vec::new();
    for _ in 0..seconds {
        senders.iter().for_each(|from| accepted.extend(burst(cluster, *from, len, usize::MAX)));
        cluster.run(1);
    }
    accepted
}

/// Returns how many messages of others were not delivered at a node, and how many of those lie in no gap.
pub(crate) fn missing(cluster: &Cluster, at: u64, accepted: &[MessageId]) -> (usize, usize) {
    let (mut delivered, mut told) = (BTreeSet::new(), BTreeSet::new());
    for event in &cluster.events[&at] {
        match event {
            Event::Broadcast(message) => assert!(delivered.insert(message.id), "{:?} came twice", message.id),
            Event::Gap { origin, first, last } => told.extend((*first..=*last).map(|number| (origin.id, number))),
            _ => (),
        }
    }
    let me = id(at);
    let lost: Vec<_> = accepted.iter().filter(|one| one.origin != me && !delivered.contains(one)).collect();
    (lost.len(), lost.iter().filter(|one| !told.contains(&(one.origin, one.sequence))).count())
}

pub(crate) fn all_arrive(cluster: &mut Cluster, accepted: &[MessageId], seconds: u64) {
    let lost = |cluster: &Cluster| cluster.nodes.keys().map(|at| missing(cluster, *at, accepted).0).sum::<usize>();
    // Counting deliveries is much cheaper than matching their ids, so it comes first.
    let has_enough = |cluster: &Cluster, at: u64| {
        let me = id(at);
        let delivered = cluster.events[&at].iter().filter(|event| matches!(event, Event::Broadcast(_))).count();
        delivered >= accepted.iter().filter(|one| one.origin != me).count()
    };

    let end = cluster.now + Duration::from_secs(seconds);
    while !cluster.nodes.keys().all(|at| has_enough(cluster, *at)) || lost(cluster) > 0 {
        assert!(cluster.now < end, "{} deliveries of {} messages are missing", lost(cluster), accepted.len());
        cluster.run(1);
    }
    assert!(cluster.nodes.values().all(|node| node.stats().broadcast_gaps == 0));
}

#[test]
fn bursts_of_all_members_that_fill_every_store_arrive() {
    for (len, bulk_bytes) in [(1300, 100_000), (20_000, 200_000), (100_000, 200_000)] {
        let mut cluster = linked(3, bulk_bytes, |_| ());
        let accepted = flood(&mut cluster, &[1, 2, 3], len, 20);
        assert!(accepted.len() * len > 3 * bulk_bytes, "senders get room again: {} of {len}", accepted.len());
        all_arrive(&mut cluster, &accepted, 30);
    }
}

#[test]
fn a_burst_of_more_payloads_than_are_fetched_at_a_time_arrives_although_packets_are_lost() {
    let mut cluster = linked(3, 64 << 20, |_| ());
    cluster.lost = |number| is_lost(number, 50);
    let accepted = burst(&mut cluster, 1, 2000, 1200);
    assert_eq!(accepted.len(), 1200);
    all_arrive(&mut cluster, &accepted, 20);
}

#[test]
fn a_sender_keeps_the_payloads_that_a_slow_receiver_lacks() {
    let mut cluster = linked(2, 400_000, |_| ());
    let mut small = Config::lan();
    small.broadcast.bulk_bytes = 64 << 10;
    small.broadcast.topics = vec!["t".into()];
    cluster.start(3, 1, small);
    let now = cluster.now;
    cluster.node(3).join(now, 1).unwrap();
    cluster.run(5);
    // No part reaches anybody for longer than an unused payload is kept.
    cluster.mtu = 1000;
    let mut accepted = flood(&mut cluster, &[1], 20_000, 25);
    assert!(accepted.len() <= 20, "the sender is refused: {}", accepted.len());
    cluster.mtu = usize::MAX;
    accepted.extend(flood(&mut cluster, &[1], 20_000, 25));
    assert!(accepted.len() > 20);
    all_arrive(&mut cluster, &accepted, 30);
}

#[test]
fn a_sender_keeps_its_payloads_for_a_member_that_has_no_neighbours_yet() {
    let mut cluster = linked(3, 100_000, |_| ());
    cluster.start(4, 1, cluster.nodes[&1].config().clone());
    let now = cluster.now;
    cluster.node(4).join(now, 1).unwrap();
    cluster.until(5, "the join", |cluster| cluster.status(1, 4).is_some() && cluster.status(4, 1).is_some());
    cluster.cut = |from, to| from == 4 || to == 4;
    assert!(cluster.nodes.values().all(|node| node.neighbours().all(|neighbour| *neighbour != 4)));

    let mut accepted = flood(&mut cluster, &[1], 5000, 2);
    cluster.cut = |_, _| false;
    accepted.extend(flood(&mut cluster, &[1], 5000, 5));
    assert!(accepted.len() * 5000 > 2 * 100_000, "the sender gets room again: {}", accepted.len());
    all_arrive(&mut cluster, &accepted, 30);
}

#[test]
fn members_that_are_no_neighbours_of_a_sender_do_not_hold_it_up() {
    let mut cluster = linked(14, 100_000, |_| ());
    assert!(cluster.nodes[&1].neighbours().count() < 13);
    let accepted = flood(&mut cluster, &[1], 20_000, 4);
    assert!(accepted.len() * 20_000 > 3 * 100_000, "{}", accepted.len());
    all_arrive(&mut cluster, &accepted, 30);
}

#[test]
fn a_hand_over_waits_for_a_member_that_answers_and_lacks_a_payload() {
    let mut cluster = linked(3, 1 << 20, |_| ());
    cluster.cut = |_, to| to == 3;
    let accepted = burst(&mut cluster, 1, 5000, 1);
    cluster.until(2, "one receiver", |cluster| missing(cluster, 2, &accepted).0 == 0);
    // Questions and answers pass, but no parts.
    cluster.cut = |_, _| false;
    cluster.mtu = 1000;
    let now = cluster.now;
    cluster.node(1).hand_over(now);
    cluster.run(3);
    assert!(cluster.nodes[&1].is_handing_over());
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 1);

    cluster.mtu = usize::MAX;
    cluster.until(20, "the end of the hand-over", |cluster| !cluster.nodes[&1].is_handing_over());
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 0);
    assert_eq!(missing(&cluster, 3, &accepted), (0, 0));
}

#[test]
fn a_hand_over_does_not_wait_for_a_member_that_does_not_want_a_payload() {
    let mut cluster = linked(14, 1 << 20, |config| config.broadcast.topics = vec!["other".into()]);
    let now = cluster.now;
    cluster.node(2).broadcasts_mut(now).subscribe(b"t").unwrap();
    cluster.run(2);
    let accepted = burst(&mut cluster, 1, 50_000, 1);
    let now = cluster.now;
    cluster.node(1).hand_over(now);
    cluster.until(1, "the end of the hand-over", |cluster| !cluster.nodes[&1].is_handing_over());
    assert_eq!(cluster.nodes[&1].unconfirmed().messages, 0);
    assert_eq!(missing(&cluster, 2, &accepted), (0, 0));
}

#[test]
fn payloads_that_are_gone_are_a_gap_for_a_paused_member_and_none_for_a_new_one() {
    let mut cluster = linked(3, 100_000, |_| ());
    cluster.paused.insert(3);
    cluster.cut = |_, to| to == 3;
    let accepted = flood(&mut cluster, &[1], 5000, 25);
    cluster.paused.clear();
    cluster.cut = |_, _| false;
    cluster.start(4, 1, cluster.nodes[&1].config().clone());
    let now = cluster.now;
    cluster.node(4).join(now, 1).unwrap();
    cluster.run(25);
    let (lost, untold) = missing(&cluster, 3, &accepted);
    assert!(lost > 0 && lost < accepted.len() && untold == 0, "{lost} of {}, {untold} untold", accepted.len());
    let gaps = [2, 3, 4].map(|at| cluster.nodes[&at].stats().broadcast_gaps > 0);
    assert_eq!(gaps, [false, true, false]);
}

#[test]
fn a_payload_whose_sender_crashed_is_a_gap() {
    let mut cluster = linked(2, 1 << 20, |config| config.broadcast.history = Duration::from_secs(10));
    let accepted = burst(&mut cluster, 1, 100_000, 1);
    cluster.run_for(Duration::from_millis(8));
    cluster.crash(1);
    cluster.run(15);
    assert_eq!(missing(&cluster, 2, &accepted), (1, 0));
}

#[test]
fn a_gap_is_reported_although_its_sender_sends_nothing_more() {
    let mut cluster = linked(2, 1 << 20, |config| config.broadcast.history = Duration::from_secs(10));
    let mut accepted = burst(&mut cluster, 1, 10, 1);
    cluster.run(1);
    cluster.cut = |_, _| true;
    accepted.extend(burst(&mut cluster, 1, 10, 5));
    cluster.run(15);
    cluster.cut = |_, _| false;
    cluster.run(10);
    accepted.extend(burst(&mut cluster, 1, 10, 1));
    cluster.run(20);
    assert_eq!(missing(&cluster, 2, &accepted), (5, 0));
}

#[test]
fn the_first_ordered_message_of_a_sender_is_a_gap_if_it_comes_too_late() {
    let mut cluster = linked(2, 1 << 20, |config| config.broadcast.ordered_wait = Duration::from_millis(200));
    let mut accepted = Vec::new();
    cluster.mtu = 800;
    for len in [1000, 10] {
        let now = cluster.now;
        let mut broadcasts = cluster.node(1).broadcasts_mut(now);
        accepted.push(broadcasts.send_with(SendOptions::new().ordered(), b"t", &vec![7; len]).unwrap());
        cluster.run_for(Duration::from_millis(20));
    }
    cluster.until(30, "it stops waiting", |cluster| missing(cluster, 2, &accepted).0 == 1);
    cluster.mtu = usize::MAX;
    cluster.run(10);
    assert_eq!(missing(&cluster, 2, &accepted), (1, 0));
}

#[test]
fn messages_that_overflow_the_history_while_a_member_is_down_are_a_gap_soon() {
    for sent_before in [0, 1] {
        let mut cluster = linked(3, 1 << 20, |config| config.broadcast.history_bytes = 64 << 10);
        let mut accepted = burst(&mut cluster, 1, 10, sent_before);
        cluster.run(1);
        cluster.cut = |a, b| a == 3 || b == 3;
        cluster.until(30, "3 is down", |cluster| cluster.nodes[&1].members().live() == 2);
        for _ in 0..10 {
            accepted.extend(burst(&mut cluster, 1, 1000, 15));
            cluster.run_for(Duration::from_millis(100));
        }
        cluster.run(1);
        cluster.cut = |_, _| false;
        cluster.run(25);
        let (lost, untold) = missing(&cluster, 3, &accepted);
        assert!(lost > 0 && untold == 0, "{sent_before} before: {lost} lost, {untold} untold");
        assert_eq!(missing(&cluster, 2, &accepted), (0, 0));
    }
}

/// A sender without `broadcast.repair` has no flow control, as one up to version 0.1.3.
#[test]
fn gap_in_a_burst_without_flow_control_is_repaired() {
    let mut cluster = linked(3, 64 << 20, |config| config.broadcast.history_bytes = 1 << 20);
    let mut config = cluster.node(1).config().clone();
    config.broadcast.repair = false;
    cluster.start(4, 1, config);
    let now = cluster.now;
    cluster.node(4).join(now, 1).unwrap();
    cluster.run(10);

    let mut accepted = Vec::new();
    for millisecond in 0..1000 {
        cluster.cut = if (300..380).contains(&millisecond) { |_, to| to == 3 } else { |_, _| false };
        accepted.extend(burst(&mut cluster, 4, 100, 20));
        cluster.run_for(Duration::from_millis(1));
    }
    all_arrive(&mut cluster, &accepted, 2);
}

#[test]
fn a_hole_is_repaired_although_the_history_turns_over_before_members_compare_it() {
    // At 20 messages a millisecond this history lasts a quarter of a second.
    let mut cluster = linked(4, 64 << 20, |config| config.broadcast.history_bytes = 1 << 20);
    let mut accepted = Vec::new();
    for millisecond in 0..1500 {
        cluster.cut = if (300..380).contains(&millisecond) { |_, to| to == 3 } else { |_, _| false };
        accepted.extend(burst(&mut cluster, 1, 100, 20));
        cluster.run_for(Duration::from_millis(1));
    }
    assert!(accepted.len() > 15_000, "the sender was held back: {}", accepted.len());
    all_arrive(&mut cluster, &accepted, 2);
}
