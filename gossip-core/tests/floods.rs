//! Publishers of many small messages are subject to backpressure from the slowest member or reader, unless it stalls.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::{MessageId, SendOptions};
use gossip_core::{Config, Event};

use crate::bursts::{all_arrive, linked, missing};
use crate::cluster::{Cluster, id, is_lost};

/// Members whose histories hold about 1 300 of the messages.
fn members(count: u64) -> Cluster {
    linked(count, 1 << 20, |config| {
        config.broadcast.history_bytes = 256 << 10;
        config.broadcast.ordered_bytes = 64 << 10;
        config.max_events = 256;
    })
}

/// Lets each sender offer ten messages a millisecond, until `total` are accepted. `fault` gets each millisecond.
fn flood(
    cluster: &mut Cluster,
    senders: &[u64],
    options: SendOptions<'_>,
    total: usize,
    fault: impl Fn(&mut Cluster, u64),
) -> Vec<MessageId> {
    let mut accepted = Vec::new();
    for millisecond in 0..40_000 {
        fault(cluster, millisecond);
        let now = cluster.now;
        for from in senders {
            let send = |_| cluster.node(*from).broadcasts_mut(now).send_with(options, b"t", &[7; 100]).ok();
            accepted.extend((0..10).map_while(send));
        }
        cluster.run_for(Duration::from_millis(1));
        if accepted.len() >= total {
            cluster.cut = |_, _| false;
            cluster.unpolled.clear();
            return accepted;
        }
    }
    panic!("only {} messages were accepted", accepted.len());
}

fn cut_off(cluster: &mut Cluster, is_cut: bool) {
    cluster.cut = if is_cut { |from, to| from == 3 || to == 3 } else { |_, _| false };
}

fn short_cut(cluster: &mut Cluster, millisecond: u64) {
    cut_off(cluster, (100..1600).contains(&millisecond));
}

fn count(cluster: &Cluster, at: u64, is_it: impl Fn(&Event<u64>) -> bool) -> usize {
    cluster.events[&at].iter().filter(|event| is_it(event)).count()
}

#[track_caller]
fn sender_is_told_once(cluster: &Cluster, lost: usize) {
    assert_eq!(count(cluster, 1, |event| *event == Event::LeftBehind(id(3))), 1);
    let laggards: Vec<_> = cluster.nodes[&1].broadcasts().laggards().collect();
    assert!(laggards.len() == 1 && laggards[0].missed.abs_diff(lost as u64) < 1500, "{laggards:?}, {lost} lost");
}

#[test]
fn a_member_that_is_cut_off_for_a_moment_misses_nothing_of_a_distant_sender() {
    let mut cluster = members(crate::size(16, 100));
    let is_distant = |at: &u64| cluster.nodes[at].neighbours().all(|neighbour| *neighbour != 3);
    let sender = (4..).find(is_distant).unwrap();
    let accepted = flood(&mut cluster, &[sender], SendOptions::new(), 5000, short_cut);
    all_arrive(&mut cluster, &accepted, 10);
}

#[test]
fn backpressure_prevents_loss_with_concurrent_publishers() {
    let mut cluster = members(6);
    cluster.lost = |number| is_lost(number, 20);
    let accepted = flood(&mut cluster, &[1, 2, 4, 5], SendOptions::new(), 15_000, short_cut);
    all_arrive(&mut cluster, &accepted, 10);
}

#[test]
fn single_message_survives_a_flood_from_other_senders() {
    let mut cluster = members(5);
    flood(&mut cluster, &[1, 2], SendOptions::new(), 10_000, |cluster, millisecond| {
        short_cut(cluster, millisecond);
        crate::bursts::burst(cluster, 4, 1, usize::from(millisecond == 101));
    });
    all_arrive(&mut cluster, &[MessageId { origin: id(4), generation: 1, sequence: 1 }], 10);
}

#[test]
fn an_ordered_flood_loses_nothing_behind_a_hole() {
    let mut cluster = members(5);
    cluster.lost = |number| is_lost(number, 20);
    let accepted = flood(&mut cluster, &[1, 2], SendOptions::new().ordered(), 10_000, short_cut);
    all_arrive(&mut cluster, &accepted, 10);
}

#[test]
fn ordered_messages_wait_for_as_long_as_their_sender_repairs_the_hole() {
    let mut cluster = linked(5, 1 << 20, |config| {
        config.broadcast.ordered_wait = Duration::from_secs(2);
        config.broadcast.catch_up_bytes_per_second = 200_000;
    });
    let accepted = flood(&mut cluster, &[1, 2], SendOptions::new().ordered(), 26_000, short_cut);
    all_arrive(&mut cluster, &accepted, 60);
}

#[test]
fn slow_subscriber_applies_backpressure() {
    let mut cluster = members(4);
    cluster.unpolled.insert(3);
    let accepted = flood(&mut cluster, &[1, 2], SendOptions::new(), 28_000, |cluster, _| {
        let event = cluster.node(3).poll_event();
        cluster.events.entry(3).or_default().extend(event);
    });
    all_arrive(&mut cluster, &accepted, 10);
}

#[test]
fn stuck_subscriber_is_skipped_and_notified_once() {
    let mut cluster = members(3);
    let accepted = flood(&mut cluster, &[1], SendOptions::new(), 10_000, |cluster, millisecond| {
        cluster.unpolled.extend((millisecond == 100).then_some(3));
    });
    cluster.run(2);
    let (lost, _) = missing(&cluster, 3, &accepted);
    assert_eq!(count(&cluster, 3, |event| *event == Event::Lagged(lost as u64)), 1);
    assert_eq!(missing(&cluster, 2, &accepted), (0, 0));
    sender_is_told_once(&cluster, lost);
}

#[test]
fn a_member_that_returns_into_a_flood_is_told_once_what_it_has_missed() {
    for cut_at in [0, 100] {
        let mut cluster = members(3);
        let fault = |cluster: &mut Cluster, millisecond| cut_off(cluster, millisecond >= cut_at);
        let mut accepted = flood(&mut cluster, &[1], SendOptions::new(), 20_000, fault);
        accepted.extend(flood(&mut cluster, &[1], SendOptions::new(), 50_000, |_, _| ()));
        cluster.run(30);
        let (lost, untold) = missing(&cluster, 3, &accepted);
        assert_eq!((count(&cluster, 3, |event| matches!(event, Event::Gap { .. })), untold), (1, 0));
        assert_eq!(cluster.nodes[&3].stats().broadcast_missed, lost as u64);
        sender_is_told_once(&cluster, lost);
    }
}

#[test]
fn members_that_answer_but_get_no_messages_do_not_stop_a_sender_for_good() {
    let mut cluster = members(3);
    cluster.mtu = 110;
    flood(&mut cluster, &[1], SendOptions::new(), 4000, |_, _| ());
}

#[test]
fn a_member_without_broadcast_does_not_delay_a_sender() {
    let mut cluster = members(2);
    let mut config = Config::lan();
    config.broadcast.enabled = false;
    cluster.start(3, 1, config);
    let now = cluster.now;
    cluster.node(3).join(now, 1).unwrap();
    cluster.run(2);
    flood(&mut cluster, &[1], SendOptions::new(), 5000, |_, millisecond| assert!(millisecond < 500));
}
