//! A member catches up while the senders overflow the history, or a small reorder buffer, with ordered messages.

use core::time::Duration;

use gossip_core::{Config, Event};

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

fn small_buffer() -> Config {
    let mut config = Config::lan();
    config.broadcast.ordered_bytes = 1 << 20;
    config
}

#[test]
fn a_backlog_is_fetched_while_the_member_waits_for_older_messages() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(3);
    // The peers evict these messages, which the member has had before, just as it returns.
    flood(&mut cluster, &[SENDER, 2], 500);
    cluster.run(1);
    resume_after(&mut cluster, |cluster| flood(cluster, &[SENDER, 2], 3000));

    flood(&mut cluster, &[SENDER, 2], 3000);
    cluster.run(15);
    let is_new = |event: &&Event<u64>| matches!(event, Event::Broadcast(message) if message.id.sequence > 250);
    assert_eq!(cluster.events[&ABSENT].iter().filter(is_new).count(), 6000);
}

#[test]
fn new_messages_do_not_displace_the_backlog() {
    for case in 0..6 {
        let mut cluster = Cluster::joined(3 + case % 2, &small_buffer());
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

/// Ends a partition during a flood, and checks that the member has all new messages `seconds` after the flood.
fn return_into_flood(config: &Config, seconds: u64) {
    let mut cluster = Cluster::joined(3, config);
    cluster.run(3);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    cluster.run(20);
    flood(&mut cluster, &[SENDER], 6000);

    cluster.cut = |_, _| false;
    let healed_at = cluster.now;
    flood(&mut cluster, &[SENDER], 8000);
    assert!(cluster.now.since(healed_at) < Duration::from_secs(5), "the member stalled the sender");
    cluster.run(seconds);
    assert!(gaps(&cluster, ABSENT).iter().all(|(_, _, last)| *last <= 6000), "{:?}", gaps(&cluster, ABSENT));
    assert!(delivered(&cluster, ABSENT).len() >= 8000);
}

#[test]
fn a_crowded_buffer_does_not_wait_for_messages_that_the_flood_has_evicted() {
    return_into_flood(&small_buffer(), 1);
}

#[test]
fn the_default_buffer_holds_a_flood_while_it_waits_for_evicted_messages() {
    return_into_flood(&Config::lan(), 5);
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
    cluster.start(ABSENT, 1, small_buffer());
    cluster.with(ABSENT, |node, now| node.join(now, 2)).unwrap();
    cluster.until(10, "its buffer is crowded", |cluster| {
        cluster.nodes[&ABSENT].queues().broadcast.ordered_bytes.peak > 250 << 10
    });
    cluster.run(1);

    cluster.cut = |_, _| false;
    cluster.run(15);
    assert_eq!(delivered(&cluster, ABSENT).len(), 2000);
}
