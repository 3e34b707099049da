//! Broadcast coverage: a sender learns how far its message has spread, and is notified promptly if no member has it.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::{BroadcastError, Coverage, Delivery, MessageId, SendOptions, Survey};
use gossip_core::internal::wire::{section_sizes, tag};
use gossip_core::{Config, Event, Identity, Instant, Node};

use crate::cluster::{Cluster, id, is_lost};

fn linked(count: u64) -> Cluster {
    let mut cluster = Cluster::joined(count, &Config::lan());
    cluster
        .until(60, "all have neighbours", |cluster| cluster.nodes.values().all(|node| node.neighbours().count() > 0));
    cluster.run(5);
    cluster
}

fn send(cluster: &mut Cluster) -> MessageId {
    let now = cluster.now;
    cluster.node(1).broadcasts_mut(now).send(b"t", b"x").unwrap()
}

fn survey(cluster: &mut Cluster, id: MessageId, survey: Survey) {
    let now = cluster.now;
    cluster.node(1).broadcasts_mut(now).survey(id, survey).unwrap();
}

fn delivery(cluster: &Cluster, id: MessageId) -> Delivery {
    cluster.nodes[&1].broadcasts().delivery(id).expect("it is kept")
}

fn unacknowledged(cluster: &Cluster) -> usize {
    cluster.events[&1].iter().filter(|event| matches!(event, Event::Unacknowledged(_))).count()
}

fn ended(cluster: &Cluster, id: MessageId) -> Option<Coverage> {
    let of = |event: &Event<u64>| match event {
        Event::Coverage(of, coverage) if *of == id => Some(*coverage),
        _ => None,
    };
    cluster.events[&1].iter().find_map(of)
}

#[test]
fn who_acknowledged_a_message_is_known_soon_and_for_as_long_as_it_is_kept() {
    let mut cluster = linked(8);
    let id = send(&mut cluster);
    let at_first = delivery(&cluster, id);
    assert!(at_first.pushed > 0 && at_first.acknowledged == 0, "{at_first:?}");
    cluster.run(1);
    let soon = delivery(&cluster, id);
    assert_eq!(soon.acknowledged, soon.pushed);
    cluster.run(60);
    assert_eq!(delivery(&cluster, id), soon);
    assert_eq!(unacknowledged(&cluster), 0);
    cluster.run(160);
    assert_eq!(cluster.nodes[&1].broadcasts().delivery(id), None);
}

#[test]
fn that_nobody_acknowledged_is_told_once_and_within_a_second() {
    let mut cluster = linked(8);
    cluster.cut = |a, b| a == 1 || b == 1;
    let id = send(&mut cluster);
    cluster.run(1);
    assert_eq!(unacknowledged(&cluster), 1);
    assert_eq!(delivery(&cluster, id).acknowledged, 0);
    cluster.run(3);
    assert_eq!(unacknowledged(&cluster), 1);
}

#[test]
fn who_is_alone_is_told_at_once_and_covers_everybody() {
    let mut node = Node::new(Identity::new(id(1), 1), 1_u64, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    let id = node.broadcasts_mut(Instant::ZERO).send(b"t", b"x").unwrap();
    assert_eq!(node.poll_event(), Some(Event::Unacknowledged(id)));
    node.broadcasts_mut(Instant::ZERO).survey(id, Survey::default()).unwrap();
    node.handle_timeout(Instant::ZERO + Duration::from_millis(1));
    let coverage = Coverage::default();
    assert_eq!(node.poll_event(), Some(Event::Coverage(id, coverage)));
    assert_eq!((coverage.estimate(), coverage.members), (1.0, 0));
}

#[cfg(feature = "kv")]
#[test]
fn of_what_keys_are_spread_by_the_application_is_told_nothing() {
    let mut node = Node::new(Identity::new(id(1), 1), 1_u64, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    let mut now = Instant::ZERO;
    let mut events = Vec::new();
    for number in 0..10_u8 {
        node.kv_mut(now).set(gossip_core::kv::Scope::Shared, [number], b"v").unwrap();
        now += Duration::from_millis(100);
        node.handle_timeout(now);
        while node.poll_transmit(now, gossip_core::Lane::Datagram, &mut [0; 1200]).is_some() {}
        events.extend(std::iter::from_fn(|| node.poll_event()));
    }
    assert_eq!(events.len(), 10, "{events:?}");
    assert!(events.iter().all(|event| matches!(event, Event::Kv(_))), "{events:?}");
}

#[test]
fn a_message_to_random_members_is_asked_for_and_acknowledged_or_told() {
    for reached in [true, false] {
        let mut cluster = Cluster::joined(6, &Config::lan());
        let mut lone = Node::new(Identity::new(id(7), 1), 7_u64, Config::lan(), [7; 32], cluster.now).unwrap();
        let others: Vec<_> = (2..=6).map(|at| (Identity::new(id(at), 1), at)).collect();
        lone.assume(cluster.now, others.into_iter());
        for at in 2..=6 {
            cluster.node(at).assume(Instant::ZERO, core::iter::once((Identity::new(id(7), 1), 7)));
        }
        let sent = lone.broadcasts_mut(cluster.now).send(b"t", b"x").unwrap();
        cluster.nodes.insert(7, lone);
        // Without packets about links, the node gets no neighbours.
        cluster.diverted =
            |_, from, to, packet| (from == 7 || to == 7) && section_sizes(packet).any(|(kind, _)| kind == tag::LINK);
        if !reached {
            cluster.cut = |from, to| from == 7 || to == 7;
        }
        cluster.run(3);

        let lone = &cluster.nodes[&7];
        let events = &cluster.events[&7];
        assert_eq!(lone.neighbours().count(), 0);
        let delivery = lone.broadcasts().delivery(sent).unwrap();
        assert_eq!(delivery.pushed, 4);
        assert_eq!((delivery.acknowledged > 0, events.contains(&Event::Unacknowledged(sent))), (reached, !reached));
    }
}

#[test]
fn a_survey_of_a_message_that_all_have_says_so() {
    let mut cluster = linked(12);
    let id = send(&mut cluster);
    survey(&mut cluster, id, Survey::default());
    cluster.run(2);
    let coverage = ended(&cluster, id).expect("it has ended");
    assert_eq!(coverage, Coverage { have: 11, asked: 11, members: 11 });
    assert_eq!((coverage.estimate(), coverage.at_least()), (1.0, 1.0));
    assert_eq!(delivery(&cluster, id).coverage, Some(coverage));
}

#[test]
fn a_survey_asks_again_on_a_network_that_loses() {
    let mut cluster = linked(12);
    cluster.lost = |packet| is_lost(packet, 300);
    let id = send(&mut cluster);
    survey(&mut cluster, id, Survey::until(1.0));
    cluster.until(10, "all have it, as far as 1 knows", |cluster| ended(cluster, id).is_some());
    assert_eq!(ended(&cluster, id).map(|coverage| coverage.estimate()), Some(1.0));
}

#[test]
fn a_survey_counts_who_has_it_not_and_ends_in_time() {
    let mut cluster = linked(12);
    cluster.cut = |a, b| (a > 9) != (b > 9);
    let id = send(&mut cluster);
    survey(&mut cluster, id, Survey::until(1.0).within(Duration::from_secs(2)));
    cluster.run(1);
    let meanwhile = delivery(&cluster, id).coverage.unwrap();
    assert_eq!((meanwhile.have, meanwhile.asked), (8, 11));
    assert_eq!(ended(&cluster, id), None);
    cluster.run(2);
    assert_eq!(ended(&cluster, id), Some(meanwhile));
    assert!(meanwhile.estimate() < 0.73);
}

#[test]
fn a_survey_ends_once_the_share_is_reached() {
    let mut cluster = linked(12);
    cluster.cut = |a, b| (a > 11) != (b > 11);
    let id = send(&mut cluster);
    survey(&mut cluster, id, Survey::until(0.9));
    cluster.run(2);
    let coverage = ended(&cluster, id).expect("it has ended");
    assert!(coverage.at_least() >= 0.9 && coverage.have < 11, "{coverage:?}");
}

#[test]
fn a_message_that_is_not_kept_cannot_be_surveyed_and_surveys_are_bounded() {
    let mut cluster = linked(40);
    let id = send(&mut cluster);
    let now = cluster.now;
    let mut broadcasts = cluster.node(1).broadcasts_mut(now);
    let never = MessageId { sequence: 99, ..id };
    assert_eq!(broadcasts.survey(never, Survey::default()), Err(BroadcastError::Gone));
    let taken = (0..1000).take_while(|_| broadcasts.survey(id, Survey::default()).is_ok()).count();
    assert_eq!(taken, 64);
    cluster.run(12);
    survey(&mut cluster, id, Survey::default());
}

#[test]
fn probes_sample_how_many_members_have_the_messages_of_all() {
    let mut cluster = linked(12);
    assert_eq!(cluster.nodes[&1].broadcasts().coverage(), None);
    for _ in 0..60 {
        send(&mut cluster);
        cluster.run(1);
    }
    for node in cluster.nodes.values() {
        let coverage = node.broadcasts().coverage().unwrap();
        assert!(coverage.asked >= 5 && coverage.have == coverage.asked && coverage.members == 11, "{coverage:?}");
    }
    cluster.run(310);
    assert_eq!(cluster.nodes[&1].broadcasts().coverage(), None, "that is long ago");
}

#[test]
fn members_that_are_down_count_only_in_a_minority() {
    let majority: fn(u64, u64) -> bool = |a, b| (a <= 3) != (b <= 3);
    let minority: fn(u64, u64) -> bool = |a, b| (a <= 2) != (b <= 2);
    for (cut, expected) in [(majority, (2, 2)), (minority, (1, 4))] {
        let mut cluster = linked(5);
        cluster.cut = cut;
        // The first survey starts before the partition is detected, and the second one afterwards.
        for _ in 0..2 {
            let id = send(&mut cluster);
            survey(&mut cluster, id, Survey::until(1.0).within(Duration::from_secs(60)));
            cluster.until(60, "the survey has ended", |cluster| ended(cluster, id).is_some());
            let (have, members) = expected;
            assert_eq!(ended(&cluster, id), Some(Coverage { have, asked: members, members }));
        }
    }
}

#[test]
fn a_member_that_joins_during_a_survey_does_not_count() {
    let mut cluster = linked(3);
    cluster.paused.insert(3);
    let id = send(&mut cluster);
    survey(&mut cluster, id, Survey::until(1.0));
    cluster.start(4, 1, Config::lan());
    cluster.with(4, |node, now| node.join(now, 1)).unwrap();
    cluster.until(1, "it has joined", |cluster| cluster.nodes[&1].members().live() == 4);
    cluster.paused.clear();
    cluster.run(2);
    assert_eq!(ended(&cluster, id), Some(Coverage { have: 2, asked: 2, members: 2 }));
}

#[test]
fn a_message_that_expires_is_covered_only_where_it_arrived_in_time() {
    for (is_cut, have) in [(false, 1), (true, 0)] {
        let mut cluster = linked(2);
        if is_cut {
            cluster.cut = |_, _| true;
        }
        let options = SendOptions::default().expires(Duration::from_millis(500));
        let id = cluster.with(1, |node, now| node.broadcasts_mut(now).send_with(options, b"t", b"x")).unwrap();
        survey(&mut cluster, id, Survey::until(1.0));
        cluster.run(1);

        cluster.cut = |_, _| false;
        cluster.until(20, "the survey has ended", |cluster| ended(cluster, id).is_some());
        assert_eq!(ended(&cluster, id).map(|coverage| coverage.have), Some(have));
        assert_eq!(has_received(&cluster, 2), !is_cut);
    }
}

/// Publishes a payload that is sent in parts, and starts a survey of it.
fn survey_large(cluster: &mut Cluster, options: Survey) -> MessageId {
    let id = cluster.with(1, |node, now| node.broadcasts_mut(now).send(b"t", &vec![7; 200_000])).unwrap();
    survey(cluster, id, options);
    id
}

fn has_received(cluster: &Cluster, at: u64) -> bool {
    cluster.events[&at].iter().any(|event| matches!(event, Event::Broadcast(_)))
}

/// Lets node 3 receive manifests, but no parts.
fn withhold_parts(cluster: &mut Cluster) {
    cluster.diverted = |_, _, to, packet| {
        to == 3 && section_sizes(packet).any(|(kind, _)| kind == tag::BODY_PART || kind == tag::BODY_SPAN)
    };
}

#[test]
fn a_large_message_is_covered_only_once_its_payload_has_arrived() {
    // In the larger cluster, most members are not neighbours of the publisher.
    for count in [3, 16] {
        let mut cluster = linked(count);
        withhold_parts(&mut cluster);
        let id = survey_large(&mut cluster, Survey::until(1.0));
        cluster.run(5);
        let meanwhile = delivery(&cluster, id).coverage.unwrap();
        assert_eq!((meanwhile.have as u64, ended(&cluster, id)), (count - 2, None));

        cluster.diverted = |_, _, _, _| false;
        cluster.until(60, "the survey has ended", |cluster| ended(cluster, id).is_some());
        assert_eq!(ended(&cluster, id).map(|coverage| coverage.estimate()), Some(1.0));
        assert!((2..=count).all(|at| has_received(&cluster, at)));
    }
}

#[test]
fn only_the_default_timeout_is_extended_while_a_member_is_downloading() {
    for (options, has_ended) in [(Survey::default(), false), (Survey::default().within(Duration::from_secs(10)), true)]
    {
        let mut cluster = linked(3);
        withhold_parts(&mut cluster);
        let id = survey_large(&mut cluster, options);
        cluster.run(20);
        assert_eq!(ended(&cluster, id).is_some(), has_ended);

        cluster.tick = Duration::from_millis(10);
        cluster.until(140, "the survey has ended", |cluster| ended(cluster, id).is_some());
        assert_eq!(ended(&cluster, id).map(|coverage| coverage.have), Some(1));
    }
}

#[test]
fn a_member_that_filters_the_topic_needs_no_payload() {
    let mut cluster = linked(4);
    cluster.with(3, |node, now| node.broadcasts_mut(now).subscribe(b"other")).unwrap();
    cluster.run(5);
    let id = survey_large(&mut cluster, Survey::until(1.0));
    cluster.run(3);
    assert_eq!(ended(&cluster, id), Some(Coverage { have: 3, asked: 3, members: 3 }));
    assert!(!has_received(&cluster, 3));
}

#[test]
fn a_member_that_rejects_the_payload_does_not_count() {
    let mut cluster = linked(2);
    let mut small = Config::lan();
    small.broadcast.bulk_bytes = 256 << 10;
    cluster.start(3, 1, small);
    cluster.with(3, |node, now| node.join(now, 1)).unwrap();
    cluster.run(5);
    let id = survey_large(&mut cluster, Survey::until(1.0));
    cluster.until(20, "the survey has ended", |cluster| ended(cluster, id).is_some());
    assert_eq!(ended(&cluster, id), Some(Coverage { have: 1, asked: 2, members: 2 }));
    assert!(!has_received(&cluster, 3));
}
