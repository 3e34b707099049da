//! Members that filter topics store only the ids of other messages, so a subscriber has to search for the content.

use core::time::Duration;

use gossip_core::Config;

use super::publish;
use crate::cluster::Cluster;
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps};

/// Lets the absent member miss 100 messages, and return once their sender is gone. Node 2 is the only other subscriber.
fn return_among_filtering_members(has_subscriber: bool, phase: u64) -> Cluster {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let mut filtering = Config::lan();
    filtering.broadcast.topics = vec!["other".into()];
    for at in 4..=10 {
        cluster.start(at, 1, filtering.clone());
        cluster.with(at, |node, now| node.join(now, SENDER)).unwrap();
    }
    cluster.run_for(Duration::from_millis(10_000 + phase * 370));

    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    if !has_subscriber {
        cluster.crash(2);
    }
    cluster.run(20);
    (0..100).for_each(|_| publish(&mut cluster, SENDER, b"x"));
    cluster.run(3);
    cluster.crash(SENDER);
    cluster.cut = |_, _| false;
    cluster.run(30);
    cluster
}

#[test]
fn the_only_member_that_has_the_content_is_found() {
    for phase in 0..4 {
        let cluster = return_among_filtering_members(true, phase);
        assert_eq!(delivered(&cluster, ABSENT).len(), 100);
    }
}

#[test]
fn content_that_no_member_has_is_reported_as_a_gap() {
    let cluster = return_among_filtering_members(false, 0);
    assert_eq!(delivered(&cluster, ABSENT), [""; 0]);
    assert_eq!(gaps(&cluster, ABSENT).len(), 100);
}
