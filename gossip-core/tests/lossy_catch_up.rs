//! Packet loss does not make a member skip a backlog of ordered messages that is larger than its reorder buffer.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use core::time::Duration;

use gossip_core::Config;
use gossip_core::broadcast::SendOptions;

use crate::cluster::{Cluster, is_lost};
use crate::ordered_catch_up::resume_after;
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps, restart};

/// Number of messages that are published while the member is down. They are four times its reorder buffer.
const MISSED: usize = 4000;
/// Number of messages that are published while the member catches up.
const LATER: usize = 60;
const PAYLOAD: &[u8] = &[b'x'; 800];

/// Publishes an ordered message, and waits while the sender is busy.
fn publish(cluster: &mut Cluster, sender: u64) {
    let options = SendOptions::new().ordered();
    while cluster.with(sender, |node, now| node.broadcasts_mut(now).send_with(options, b"t", PAYLOAD)).is_err() {
        cluster.run_for(Duration::from_millis(5));
    }
}

/// Restarts a member after it has missed the messages of these senders. `then` runs just before the restart.
fn assert_catches_up(senders: &[u64], then: fn(&mut Cluster), lost: fn(u64) -> bool) {
    for case in 0..6 {
        let mut senders = senders.iter().copied().cycle();
        let mut cluster = Cluster::joined(4, &Config::lan());
        cluster.run(3 + case);
        resume_after(&mut cluster, |cluster| {
            cluster.run(10 * case);
            for _ in 0..MISSED / 20 {
                senders.by_ref().take(20).for_each(|sender| publish(cluster, sender));
                cluster.step();
            }
            cluster.run(1);
            then(cluster);
        });

        cluster.lost = lost;
        for sender in senders.take(LATER) {
            publish(&mut cluster, sender);
            cluster.run_for(Duration::from_millis(200));
        }
        cluster.run(35);
        assert_eq!(gaps(&cluster, ABSENT), [], "case {case}");
        assert_eq!(delivered(&cluster, ABSENT).len(), MISSED + LATER, "case {case}");
    }
}

fn restart_sender(cluster: &mut Cluster) {
    restart(cluster, SENDER, 2, 2);
    cluster.run(1);
}

#[test]
fn the_backlog_of_one_sender_arrives() {
    assert_catches_up(&[SENDER], |_| (), |number| is_lost(number, 100));
}

#[test]
fn the_backlogs_of_several_senders_arrive() {
    assert_catches_up(&[SENDER, 2, 4], |_| (), |number| is_lost(number, 100));
}

#[test]
fn the_backlog_of_a_restarted_sender_arrives() {
    assert_catches_up(&[SENDER], restart_sender, |number| is_lost(number, 10));
}

#[test]
fn the_backlogs_of_a_restarted_sender_and_of_others_arrive() {
    assert_catches_up(&[SENDER, 2, 4], restart_sender, |number| is_lost(number, 10));
}
