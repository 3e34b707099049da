//! After a shortage of CPU time, large payloads are streamed again, including those that have been waiting.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::MessageId;

use crate::bursts::{all_arrive, burst, linked, missing};
use crate::cluster::{Cluster, is_lost};
use crate::streamed::{traffic, with_frames};

/// Runs only one node at a time, each for `slice`.
fn starve(cluster: &mut Cluster, slice: Duration, rounds: u32) {
    let nodes: Vec<u64> = cluster.nodes.keys().copied().collect();
    for _ in 0..rounds {
        for running in &nodes {
            cluster.paused = nodes.iter().copied().filter(|node| node != running).collect();
            cluster.run_for(slice);
        }
    }
    cluster.paused.clear();
}

fn streamed_bytes(cluster: &Cluster) -> usize {
    traffic(cluster).1
}

/// Publishes payloads, and runs `disturb`. Returns the percentage of their bytes that reach the others in frames.
fn streamed_percentage(cluster: &mut Cluster, len: usize, count: usize, disturb: impl Fn(&mut Cluster)) -> usize {
    let before = streamed_bytes(cluster);
    let accepted = burst(cluster, 1, len, count);
    assert_eq!(accepted.len(), count);

    disturb(cluster);
    all_arrive(cluster, &accepted, 5);
    100 * (streamed_bytes(cluster) - before) / (count * len * (cluster.nodes.len() - 1))
}

/// Starts nodes that have streamed enough to open their windows, and that do not declare a stalled member down.
fn streaming(count: u64) -> Cluster {
    let mut cluster = linked(count, 64 << 20, |config| {
        with_frames(config);
        config.membership.suspicion.patience = Duration::from_secs(60);
    });
    assert!(streamed_percentage(&mut cluster, 1_000_000, 1, |_| ()) >= 100);
    cluster
}

#[test]
fn late_acks_of_pings_do_not_stop_streaming() {
    for millis in [80, 200] {
        let mut cluster = streaming(3);
        starve(&mut cluster, Duration::from_millis(millis), 5000 / millis as u32);
        cluster.run(1);

        let streamed = streamed_percentage(&mut cluster, 100_000, 1, |_| ());
        assert!(streamed >= 100, "{streamed} % after slices of {millis} ms");
    }
}

#[test]
fn lost_pings_stop_streaming() {
    let mut cluster = streaming(3);
    cluster.lost = |number| is_lost(number, 250);
    cluster.run(30);
    cluster.lost = |_| false;

    assert_eq!(streamed_percentage(&mut cluster, 100_000, 1, |_| ()), 0);
}

#[test]
fn a_backlog_is_streamed_once_its_stalled_supplier_resumes() {
    let streamed = streamed_percentage(&mut streaming(2), 15_000, 1500, |cluster| {
        cluster.run_for(Duration::from_millis(100));
        cluster.paused.insert(1);
        cluster.run_for(Duration::from_millis(2500));
        cluster.paused.clear();
    });
    assert!(streamed >= 80, "{streamed} %");
}

#[test]
fn a_backlog_of_old_payloads_is_streamed() {
    let streamed = streamed_percentage(&mut streaming(2), 2000, 2000, |cluster| {
        cluster.paused.insert(2);
        cluster.cut = |_, to| to == 2;
        cluster.run(11);
        cluster.paused.clear();
        cluster.cut = |_, _| false;
    });
    assert!(streamed >= 60, "{streamed} %");
}

#[test]
fn a_backlog_comes_in_datagrams_if_frames_no_longer_arrive() {
    streamed_percentage(&mut streaming(2), 2000, 1000, |cluster| cluster.lost_frame = |_| true);
}

/// Starts three nodes with small stores. Node 1 fills its store while it is cut off for long enough to lose its links.
fn publisher_that_lost_its_links() -> (Cluster, Vec<MessageId>) {
    let mut cluster = linked(3, 300_000, |config| {
        with_frames(config);
        config.membership.suspicion.patience = Duration::from_secs(60);
    });
    cluster.run(10);
    cluster.cut = |from, to| from == 1 || to == 1;
    let accepted = burst(&mut cluster, 1, 20_000, usize::MAX);
    cluster.until(20, "the links fail", |cluster| cluster.nodes[&1].neighbours().count() == 0);
    (cluster, accepted)
}

/// Tries to publish every 20 ms, and returns whether that succeeds in time.
fn can_publish_within(cluster: &mut Cluster, seconds: u64) -> bool {
    (0..50 * seconds).any(|_| {
        cluster.run_for(Duration::from_millis(20));
        !burst(cluster, 1, 20_000, 1).is_empty()
    })
}

#[test]
fn a_publisher_resumes_once_all_members_have_the_payloads_that_its_links_did_not_confirm() {
    let (mut cluster, accepted) = publisher_that_lost_its_links();
    cluster.cut = |_, _| false;
    all_arrive(&mut cluster, &accepted, 20);
    assert!(can_publish_within(&mut cluster, 2));
}

#[test]
fn a_publisher_keeps_unconfirmed_payloads_for_a_member_that_does_not_answer() {
    let (mut cluster, accepted) = publisher_that_lost_its_links();
    cluster.cut = |from, to| from == 3 || to == 3;
    cluster.until(20, "node 2 has them", |cluster| missing(cluster, 2, &accepted).0 == 0);
    assert!(!can_publish_within(&mut cluster, 5));
}
