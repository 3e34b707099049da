//! Ordered messages are delivered after their predecessors, and messages that never arrive are reported.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::{BroadcastError, Message, MessageId, SendOptions};
use gossip_core::internal::wire::broadcast::{Body, Class, Content, Order, ShortId};
use gossip_core::internal::wire::{self, ClusterKey, Writer, tag};
use gossip_core::{BroadcastMode, Config, Event, Identity, Lane};

use crate::cluster::{Cluster, id, is_lost};

fn linked(count: u64, config: &Config) -> Cluster {
    let mut cluster = Cluster::joined(count, config);
    cluster
        .until(60, "all have neighbours", |cluster| cluster.nodes.values().all(|node| node.neighbours().count() > 0));
    cluster.run(5);
    cluster
}

fn delivered(cluster: &Cluster, at: u64) -> Vec<&Message> {
    let messages = cluster.events[&at].iter().filter_map(|event| match event {
        Event::Broadcast(message) => Some(message),
        _ => None,
    });
    messages.collect()
}

fn numbers(cluster: &Cluster, at: u64) -> Vec<u64> {
    delivered(cluster, at).iter().map(|message| message.id.sequence).collect()
}

fn gaps(cluster: &Cluster, at: u64) -> Vec<(u64, u64)> {
    let gaps = cluster.events[&at].iter().filter_map(|event| match event {
        Event::Gap { origin, first, last } if origin.id == id(1) => Some((*first, *last)),
        _ => None,
    });
    gaps.collect()
}

fn send(cluster: &mut Cluster, at: u64, options: SendOptions<'_>) -> MessageId {
    let now = cluster.now;
    cluster.node(at).broadcasts_mut(now).send_with(options, b"t", b"x").unwrap()
}

#[test]
fn ordered_messages_arrive_in_order_despite_packet_loss() {
    let mut cluster = linked(8, &Config::lan());
    cluster.lost = |packet| is_lost(packet, 200);
    for number in 0..200 {
        let options = SendOptions::new();
        send(&mut cluster, 1, if number % 5 == 0 { options } else { options.ordered() });
        cluster.run_for(Duration::from_millis(5));
    }
    cluster.until(30, "all have all", |cluster| (2..=8).all(|at| delivered(cluster, at).len() == 200));
    let mut held_back = 0;
    for at in 2..=8 {
        let ordered: Vec<u64> = numbers(&cluster, at).into_iter().filter(|number| (number - 1) % 5 != 0).collect();
        assert!(ordered.is_sorted(), "at {at}: {ordered:?}");
        assert_eq!(gaps(&cluster, at), []);
        held_back += cluster.nodes[&at].queues().broadcast.ordered_bytes.peak;
    }
    assert!(held_back > 0, "some came before their turn");
}

#[test]
fn an_outage_does_not_count_towards_the_wait() {
    let mut cluster = linked(3, &Config::lan());
    send(&mut cluster, 1, SendOptions::new().ordered());
    cluster.run(1);
    // Node 2 misses the second message, and hears nothing of it.
    cluster.cut = |a, b| a == 2 || b == 2;
    send(&mut cluster, 1, SendOptions::new().ordered());
    cluster.run(1);
    let third = send(&mut cluster, 1, SendOptions::new().ordered());
    inject(&mut cluster, Identity::new(third.origin, third.generation), 3, ordered(1));

    cluster.run(60);
    cluster.cut = |_, _| false;
    cluster.run(20);
    assert_eq!((numbers(&cluster, 2), gaps(&cluster, 2)), (vec![1, 2, 3], vec![]));
}

#[test]
fn what_does_not_come_in_time_is_given_up_and_told_and_not_delivered_late() {
    let mut cluster = linked(4, &Config::lan());
    let origin = cluster.nodes[&1].identity();
    inject(&mut cluster, origin, 1, ordered(0));
    inject(&mut cluster, origin, 3, ordered(1));
    cluster.run(4);
    assert_eq!((numbers(&cluster, 2), gaps(&cluster, 2)), (vec![1], vec![]));
    cluster.run(2);
    assert_eq!((numbers(&cluster, 2), gaps(&cluster, 2)), (vec![1, 3], vec![(2, 2)]));

    inject(&mut cluster, origin, 2, ordered(1));
    cluster.run(1);
    assert_eq!(cluster.nodes[&2].stats().broadcast_late, 1);
    assert_eq!(numbers(&cluster, 2), [1, 3]);
}

/// The body of an ordered message, whose predecessor is this many numbers before it. With 0 it has none.
fn ordered(previous: u64) -> Body<'static> {
    let order = Some(Order { previous, after: &[] });
    Body::Content(Content { order, hops: 1, topic: b"t", payload: b"x", ..Content::default() })
}

/// Gives node 2 a message in a packet from node 1.
fn inject(cluster: &mut Cluster, origin: Identity, sequence: u64, body: Body<'_>) {
    let sender = cluster.nodes[&1].identity();
    let message = wire::broadcast::Message { origin, sequence, class: Class::Normal, age: 0, body };
    let mut buf = [0; 200];
    let mut ids = Vec::new();
    let mut writer = Writer::new(&mut buf, &mut ids, &ClusterKey::new(""), sender, true).unwrap();
    writer.section(tag::MESSAGES, |w| w.item(&message)).unwrap();
    let len = writer.finish(&ClusterKey::new(""));

    let now = cluster.now;
    cluster.node(2).handle_packet(now, Lane::Datagram, &1, &mut buf[..len]).unwrap();
}

#[test]
fn a_backlog_is_delivered_without_the_messages_that_no_peer_has() {
    let mut small = Config::lan();
    small.broadcast.ordered_bytes = 1 << 20;
    let mut cluster = Cluster::joined(1, &small);
    // Node 2 has no peer from which to fetch a message again, so it needs space for all of them.
    cluster.start(2, 1, Config::lan());
    cluster.with(2, |node, now| node.join(now, 1)).unwrap();
    cluster.run(5);
    let origin = Identity::new(id(9), 1);
    let stored: Vec<u64> = (101..=200).chain(301..=10_000).collect();
    for sequence in &stored {
        inject(&mut cluster, origin, *sequence, ordered(1));
    }

    // Node 1 waits for each of the two holes. The messages behind them exceed its buffer.
    cluster.run(24);
    assert_eq!(numbers(&cluster, 1), stored);
}

#[test]
fn each_hole_is_awaited_for_the_configured_time_after_its_last_progress() {
    let mut cluster = linked(4, &Config::lan());
    let origin = Identity::new(id(9), 1);
    inject(&mut cluster, origin, 1, ordered(0));
    inject(&mut cluster, origin, 9, ordered(1));
    inject(&mut cluster, origin, 6, ordered(1));
    inject(&mut cluster, origin, 4, ordered(1));
    cluster.run(1);
    inject(&mut cluster, origin, 2, ordered(1));
    cluster.run(2);
    inject(&mut cluster, origin, 8, ordered(1));

    cluster.run_for(Duration::from_millis(2900));
    assert_eq!(numbers(&cluster, 2), [1, 2]);
    cluster.run_for(Duration::from_millis(200));
    assert_eq!(numbers(&cluster, 2), [1, 2, 4, 6]);
    cluster.run_for(Duration::from_millis(1800));
    assert_eq!(numbers(&cluster, 2), [1, 2, 4, 6]);
    cluster.run_for(Duration::from_millis(200));
    assert_eq!(numbers(&cluster, 2), [1, 2, 4, 6, 8, 9]);
}

#[test]
fn the_wait_ends_in_every_broadcast_mode() {
    use BroadcastMode::{EagerPushPull, MedianCounter, Pull, Push, PushPull, Rumour, Tree};

    for mode in [Tree, Push, Pull, PushPull, EagerPushPull, Rumour, MedianCounter] {
        let mut config = Config::lan();
        config.broadcast.mode = mode;
        let mut cluster = Cluster::joined(4, &config);
        inject(&mut cluster, Identity::new(id(9), 1), 1, ordered(0));
        inject(&mut cluster, Identity::new(id(9), 1), 3, ordered(1));
        cluster.run(8);
        assert_eq!(numbers(&cluster, 2), [1, 3], "{mode:?}");
    }
}

/// Injects the first message of an origin, which depends on a message of another one.
fn inject_reply(cluster: &mut Cluster, origin: u64, (other, sequence): (u64, u64)) {
    let after = ShortId::of(ClusterKey::new("").short(Identity::new(id(other), 1)), sequence).0.to_be_bytes();
    let order = Some(Order { previous: 0, after: &after });
    let content = Content { order, hops: 1, topic: b"t", payload: b"x", ..Content::default() };
    inject(cluster, Identity::new(id(origin), 1), 1, Body::Content(content));
}

#[test]
fn a_reply_waits_for_as_long_as_its_dependency_is_buffered() {
    let mut cluster = linked(2, &Config::lan());
    inject_reply(&mut cluster, 8, (9, 3));
    cluster.run(2);
    inject(&mut cluster, Identity::new(id(9), 1), 3, ordered(1));
    cluster.run(6);
    assert_eq!(numbers(&cluster, 2), [3, 1]);
}

#[test]
fn a_reply_waits_for_a_buffered_dependency_that_has_left_the_history() {
    let mut config = Config::lan();
    config.broadcast.history_bytes = 64 << 10;
    let mut cluster = linked(2, &config);
    inject_reply(&mut cluster, 8, (9, 3));
    cluster.run(2);
    inject(&mut cluster, Identity::new(id(9), 1), 3, ordered(1));
    let filler = Body::Content(Content { hops: 1, topic: b"t", payload: b"x", ..Content::default() });
    (10..1000).for_each(|sequence| inject(&mut cluster, Identity::new(id(7), 1), sequence, filler));
    cluster.run(6);
    assert!(numbers(&cluster, 2).ends_with(&[3, 1]));
}

#[test]
fn messages_that_depend_on_each_other_do_not_wait_for_ever() {
    let mut cluster = linked(2, &Config::lan());
    inject_reply(&mut cluster, 8, (9, 1));
    inject_reply(&mut cluster, 9, (8, 1));
    cluster.run(4);
    assert_eq!(numbers(&cluster, 2), [0; 0]);
    cluster.run(2);
    assert_eq!(numbers(&cluster, 2), [1, 1]);
}

#[test]
fn a_message_behind_a_withdrawn_one_does_not_overtake_those_that_wait() {
    let mut cluster = linked(2, &Config::lan());
    let origin = Identity::new(id(9), 1);
    inject(&mut cluster, origin, 1, ordered(0));
    inject(&mut cluster, origin, 3, ordered(1));
    inject(&mut cluster, origin, 4, Body::Withdrawn { back: 0 });
    inject(&mut cluster, origin, 5, ordered(1));
    cluster.run(1);
    assert_eq!(numbers(&cluster, 2), [1]);

    inject(&mut cluster, origin, 2, ordered(1));
    cluster.run(1);
    assert_eq!(numbers(&cluster, 2), [1, 2, 3, 5]);
}

#[test]
fn a_message_of_a_restarted_sender_does_not_overtake_those_that_wait() {
    let mut cluster = linked(4, &Config::lan());
    let former = Identity::new(id(9), 1);
    inject(&mut cluster, former, 1, ordered(0));
    inject(&mut cluster, former, 3, ordered(1));
    cluster.run(1);
    inject(&mut cluster, Identity::new(id(9), 2), 1, ordered(0));

    cluster.run(6);
    let messages = delivered(&cluster, 2);
    let order: Vec<_> = messages.iter().map(|message| (message.id.generation, message.id.sequence)).collect();
    assert_eq!(order, [(1, 1), (1, 3), (2, 1)]);
}

#[test]
fn a_message_waits_for_those_of_others_that_its_sender_knew() {
    let mut cluster = linked(6, &Config::lan());
    cluster.lost = |packet| is_lost(packet, 300);
    let mut last = send(&mut cluster, 1, SendOptions::new());
    let mut chain = vec![last];
    for turn in 0..60 {
        let at = 1 + turn % 2;
        // The next member answers as soon as it has the last message.
        cluster.until(10, "the other has it", |cluster| {
            last.origin == id(at) || delivered(cluster, at).iter().any(|message| message.id == last)
        });
        last = send(&mut cluster, at, SendOptions::new().after(&[last]));
        chain.push(last);
    }
    cluster.until(30, "all have all", |cluster| (3..=6).all(|at| delivered(cluster, at).len() == chain.len()));
    for at in 3..=6 {
        let got: Vec<MessageId> = delivered(&cluster, at).iter().map(|message| message.id).collect();
        assert_eq!(got, chain, "at {at}");
    }
}

#[test]
fn what_waits_is_bounded_in_bytes() {
    let mut config = Config::lan();
    config.broadcast.ordered_bytes = 16 << 10;
    let mut cluster = linked(3, &config);
    cluster.lost = |packet| is_lost(packet, 600);
    for _ in 0..300 {
        send(&mut cluster, 1, SendOptions::new().ordered());
        cluster.run_for(Duration::from_millis(1));
    }
    cluster.run(20);
    for at in 2..=3 {
        let fill = cluster.nodes[&at].queues().broadcast.ordered_bytes;
        assert!(fill.peak > 0 && fill.peak <= fill.limit, "{fill:?}");
        assert!(numbers(&cluster, at).is_sorted());
    }
}

#[test]
fn a_message_that_waits_and_is_taken_back_is_not_delivered() {
    let mut cluster = linked(3, &Config::lan());
    send(&mut cluster, 1, SendOptions::new().ordered());
    cluster.run(1);
    cluster.cut = |a, b| a == 2 || b == 2;
    send(&mut cluster, 1, SendOptions::new().ordered());
    let third = send(&mut cluster, 1, SendOptions::new().ordered());
    inject(&mut cluster, Identity::new(third.origin, third.generation), 3, ordered(1));
    let now = cluster.now;
    cluster.node(1).broadcasts_mut(now).cancel(third).unwrap();
    cluster.run(1);
    cluster.cut = |_, _| false;
    cluster.run(20);
    assert_eq!(numbers(&cluster, 2), [1, 2]);
}

#[test]
fn a_message_that_waits_keeps_its_ttl_after_it_has_left_the_history() {
    for (expires, is_delivered) in [(1000, false), (60_000, true)] {
        let mut config = Config::lan();
        config.broadcast.history_bytes = 64 << 10;
        let mut cluster = linked(3, &config);
        cluster.cut = |a, b| a == 2 || b == 2;
        let origin = cluster.nodes[&1].identity();
        let content = Content { hops: 1, topic: b"t", payload: b"x", ..Content::default() };
        let order = Some(Order { previous: 1, after: &[] });

        inject(&mut cluster, origin, 2, Body::Content(Content { order, expires, ..content }));
        (3..1000).for_each(|sequence| inject(&mut cluster, origin, sequence, Body::Content(content)));
        cluster.run(6);
        assert_eq!(numbers(&cluster, 2).contains(&2), is_delivered, "with a TTL of {expires} ms");
    }
}

#[test]
fn a_message_that_waits_is_replaced_by_a_later_generation_with_the_same_key() {
    for (key, expected) in [(b"k", &[1][..]), (b"l", &[1, 2])] {
        let mut cluster = linked(2, &Config::lan());
        let content = Content { hops: 1, topic: b"t", payload: b"x", key: b"k", ..Content::default() };
        let order = Some(Order { previous: 1, after: &[] });

        inject(&mut cluster, Identity::new(id(9), 1), 2, Body::Content(Content { order, ..content }));
        inject(&mut cluster, Identity::new(id(9), 2), 1, Body::Content(Content { key, ..content }));
        cluster.run(30);
        assert_eq!(numbers(&cluster, 2), expected);
    }
}

#[test]
fn lost_messages_are_reported_as_a_gap_except_to_late_joiners() {
    let mut config = Config::lan();
    config.broadcast.history = Duration::from_secs(30);
    let mut cluster = linked(5, &config);
    send(&mut cluster, 1, SendOptions::new());
    cluster.run(2);
    cluster.cut = |a, b| (a == 5) != (b == 5);
    for _ in 0..20 {
        send(&mut cluster, 1, SendOptions::new());
    }
    cluster.run(60);
    cluster.cut = |_, _| false;
    cluster.start(6, 1, config);
    let now = cluster.now;
    cluster.node(6).join(now, 2).unwrap();
    for _ in 0..80 {
        send(&mut cluster, 1, SendOptions::new());
        cluster.run(1);
    }
    assert_eq!(gaps(&cluster, 5), [(2, 21)]);
    assert_eq!(cluster.nodes[&5].stats().broadcast_gaps, 1);
    for at in [2, 3, 4, 6] {
        assert_eq!(gaps(&cluster, at), [], "at {at}");
    }
}

#[test]
fn a_message_comes_after_8_others_at_most() {
    let mut cluster = linked(2, &Config::lan());
    let after = vec![send(&mut cluster, 1, SendOptions::new()); 9];
    let now = cluster.now;
    let mut broadcasts = cluster.node(1).broadcasts_mut(now);
    let refused = broadcasts.send_with(SendOptions::new().after(&after), b"t", b"x");
    assert_eq!(refused, Err(BroadcastError::TooManyBefore));
    let parts = broadcasts.send_with(SendOptions::new().ordered(), b"t", &[0; 5000]);
    assert!(matches!(parts, Err(BroadcastError::TooLarge { .. })));
}
