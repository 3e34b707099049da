//! Requests do not wait for members that run only the membership protocol, but they do wait for silent full members.
#![cfg(all(feature = "broadcast", feature = "reports", feature = "values"))]

use std::time::Duration;

use gossip_core::broadcast::{Coverage, Survey};
use gossip_core::internal::wire::{section_sizes, tag};
use gossip_core::kv::{KvError, Quorum, Scope, Version};
use gossip_core::{Config, Event};

use crate::cluster::{Cluster, id};

/// Most of these members never probe the first one, so it does not know in advance what they run.
const MINIMAL: u64 = 20;

/// Starts full members at 1 and up, followed by the minimal ones.
fn mixed_cluster(full: u64, minimal: u64) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.tick = Duration::from_millis(10);
    for at in 1..=full + minimal {
        let mut config = Config::lan();
        config.broadcast.enabled = at <= full;
        config.direct.enabled = at <= full;
        config.kv.enabled = at <= full;
        cluster.start(at, at, config);
        if at > 1 {
            cluster.with(at, |node, now| node.join(now, at - 1)).unwrap();
        }
        cluster.run_for(Duration::from_millis(50));
    }
    cluster.until(20, "all have joined", |cluster| {
        cluster.nodes.values().all(|node| node.members().live() as u64 == full + minimal)
    });
    cluster.run(3);
    cluster
}

fn write_and_await(cluster: &mut Cluster, quorum: Quorum) -> Version {
    cluster.with(1, |node, now| {
        let version = node.kv_mut(now).set(Scope::Shared, b"k", b"v").unwrap();
        node.kv_mut(now).await_acks(version, quorum).unwrap();
        version
    })
}

fn count_acknowledgements(cluster: &Cluster, version: Version) -> usize {
    cluster.events[&1].iter().filter(|event| matches!(event, Event::Acknowledged(it) if *it == version)).count()
}

#[test]
fn a_quorum_counts_only_the_members_with_a_store() {
    for (quorum, wanted) in [(Quorum::All, 2), (Quorum::Majority, 1)] {
        let mut cluster = mixed_cluster(3, MINIMAL);
        let version = write_and_await(&mut cluster, quorum);
        cluster.run(2);
        assert_eq!(count_acknowledgements(&cluster, version), 1, "{quorum:?}");
        assert!(cluster.nodes[&1].kv().acks(version).unwrap().have().count() >= wanted);
    }
}

#[test]
fn a_quorum_still_waits_for_a_store_that_does_not_respond() {
    let mut cluster = mixed_cluster(3, MINIMAL);
    cluster.paused.insert(3);
    let all = write_and_await(&mut cluster, Quorum::All);
    let two = write_and_await(&mut cluster, Quorum::Count(2));
    cluster.run(2);
    assert_eq!([all, two].map(|version| count_acknowledgements(&cluster, version)), [0, 0]);
    assert_eq!(Vec::from_iter(cluster.nodes[&1].kv().acks(all).unwrap().missing()), [id(3)]);

    cluster.paused.clear();
    cluster.run(10);
    assert_eq!([all, two].map(|version| count_acknowledgements(&cluster, version)), [1, 1]);
}

#[test]
fn members_without_a_store_do_not_make_up_a_majority() {
    let mut cluster = mixed_cluster(3, MINIMAL);
    cluster.crash(2);
    cluster.crash(3);
    cluster.until(60, "both are down", |cluster| cluster.nodes[&1].members().live() as u64 == 1 + MINIMAL);
    // The node finds out only during this wait that the remaining members have no store.
    let version = write_and_await(&mut cluster, Quorum::All);
    cluster.run(3);
    assert_eq!(count_acknowledgements(&cluster, version), 0);
    let refusal = cluster.with(1, |node, now| node.kv_mut(now).check_await(Quorum::All));
    assert_eq!(refusal, Err(KvError::TooFewMembers { others: 0 }));
}

#[test]
fn crashed_members_without_a_store_do_not_prevent_a_majority() {
    let mut cluster = mixed_cluster(2, 3);
    write_and_await(&mut cluster, Quorum::All);
    cluster.run(2);
    (3..=5).for_each(|at| cluster.crash(at));
    cluster.until(60, "all three are down", |cluster| cluster.nodes[&1].members().live() == 2);
    assert_eq!(cluster.with(1, |node, now| node.kv_mut(now).check_await(Quorum::Majority)), Ok(1));
}

#[test]
fn coverage_counts_only_the_members_that_take_part_in_broadcasts() {
    for (is_paused, have) in [(false, 2), (true, 1)] {
        let mut cluster = mixed_cluster(3, MINIMAL);
        cluster.paused.extend(is_paused.then_some(3));
        let message = cluster.with(1, |node, now| {
            let message = node.broadcasts_mut(now).send(b"t", b"hello").unwrap();
            node.broadcasts_mut(now).survey(message, Survey::default()).unwrap();
            message
        });
        cluster.run(2);
        let coverage = cluster.nodes[&1].broadcasts().delivery(message).unwrap().coverage;
        assert_eq!(coverage, Some(Coverage { have, asked: 2, members: 2 }));
    }
}

#[test]
fn a_publisher_does_not_wait_for_members_without_broadcast() {
    let count_sent = |minimal| {
        let mut cluster = mixed_cluster(2, minimal);
        // A member that is built without broadcast support cannot report its progress.
        cluster.diverted = |_, from, _, packet| from > 2 && section_sizes(packet).any(|(it, _)| it == tag::FLOW_REPORT);
        let mut sent = 0;
        for _ in 0..50 {
            cluster.with(1, |node, now| {
                sent += (0..200).take_while(|_| node.broadcasts_mut(now).send(b"t", &[7; 1000]).is_ok()).count();
            });
            cluster.run_for(Duration::from_millis(100));
        }
        sent
    };
    let (alone, mixed) = (count_sent(0), count_sent(2));
    assert!(mixed >= alone * 3 / 4, "{mixed} messages instead of {alone}");
}

/// Programs retry after `InboxFull`, so that error would make them wait for a member that never reads the message.
#[test]
#[cfg(feature = "direct")]
fn a_direct_message_to_a_minimal_member_fails_with_no_answer() {
    let mut cluster = mixed_cluster(1, 1);
    let sent = cluster.with(1, |node, now| node.send_to(now, id(2), 0, b"hello")).unwrap();
    cluster.run(2);
    let result = cluster.events[&1].iter().find_map(|event| match event {
        Event::Sent { id, result } if *id == sent => Some(*result),
        _ => None,
    });
    assert_eq!(result, Some(Err(gossip_core::direct::Undelivered::NoAnswer)));
}

#[test]
fn deleted_counters_are_purged() {
    let mut cluster = mixed_cluster(2, 4);
    let added = cluster.with(1, |node, now| {
        node.kv_mut(now).update(Scope::Shared, b"count", |content, pen| content.counter().add(pen, 5)).map(drop)
    });
    added.unwrap();
    cluster.run(1);
    cluster.with(2, |node, now| node.kv_mut(now).delete(Scope::Shared, b"count")).unwrap();
    assert_eq!(cluster.nodes[&2].kv().deleted_counters(), 1);
    cluster.until(60, "the counter is purged", |cluster| cluster.nodes[&2].kv().deleted_counters() == 0);
}

#[test]
fn only_another_store_can_make_reads_stale() {
    let mut cluster = mixed_cluster(1, 2);
    cluster.run(10);
    assert_eq!(cluster.nodes[&1].monitor().staleness(), Duration::ZERO);

    let mut cluster = mixed_cluster(2, 2);
    cluster.crash(2);
    cluster.run(10);
    assert!(cluster.nodes[&1].monitor().staleness() >= Duration::from_secs(9));
}
