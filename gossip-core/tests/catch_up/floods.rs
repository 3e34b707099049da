//! A member catches up while the senders publish more ordered messages than its reorder buffer holds.

use core::time::Duration;

use gossip_core::Config;

use super::{publish, resume_after};
use crate::cluster::Cluster;
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps};

/// Publishes 2 000 messages per second, from each sender in turn. The history holds about 4 000 of them.
fn flood(cluster: &mut Cluster, senders: &[u64], count: usize) {
    for _ in 0..count / 10 {
        senders.iter().cycle().take(10).for_each(|sender| publish(cluster, *sender, &[b'x'; 900]));
        cluster.run_for(Duration::from_millis(5));
    }
}

#[test]
fn new_messages_do_not_displace_the_backlog() {
    for case in 0..6 {
        let mut cluster = Cluster::joined(3 + case % 2, &Config::lan());
        cluster.run(3 + case);
        resume_after(&mut cluster, |cluster| {
            cluster.run(10 * (case / 2));
            flood(cluster, &[SENDER, 2], 1000);
            cluster.run(1);
        });

        flood(&mut cluster, &[SENDER, 2], 2500);
        cluster.run(10);
        assert_eq!(gaps(&cluster, ABSENT), [], "case {case}");
        assert_eq!(delivered(&cluster, ABSENT).len(), 3500, "case {case}");
    }
}

#[test]
fn a_member_does_not_wait_for_messages_that_the_flood_has_evicted() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(3);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    cluster.run(20);
    flood(&mut cluster, &[SENDER], 6000);

    cluster.cut = |_, _| false;
    let healed_at = cluster.now;
    flood(&mut cluster, &[SENDER], 8000);
    assert!(cluster.now.since(healed_at) < Duration::from_secs(5), "the member stalled the sender");
    cluster.run(1);
    assert!(gaps(&cluster, ABSENT).iter().all(|(_, _, last)| *last <= 6000), "{:?}", gaps(&cluster, ABSENT));
    assert!(delivered(&cluster, ABSENT).len() >= 8000);
}

#[test]
fn a_peer_that_merely_lacks_the_start_of_the_backlog_does_not_end_the_wait() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let mut small = Config::lan();
    small.broadcast.history_bytes = 1 << 20;
    cluster.start(2, 1, small);
    cluster.with(2, |node, now| node.join(now, SENDER)).unwrap();
    cluster.run(5);
    flood(&mut cluster, &[SENDER], 2000);
    cluster.run(10);

    cluster.cut = |a, b| matches!((a, b), (SENDER, ABSENT) | (ABSENT, SENDER));
    cluster.start(ABSENT, 1, Config::lan());
    cluster.with(ABSENT, |node, now| node.join(now, 2)).unwrap();
    cluster.until(10, "its buffer is crowded", |cluster| {
        cluster.nodes[&ABSENT].queues().broadcast.ordered_bytes.peak > 250 << 10
    });
    cluster.run(1);

    cluster.cut = |_, _| false;
    cluster.run(15);
    assert_eq!(delivered(&cluster, ABSENT).len(), 2000);
}
