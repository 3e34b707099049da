//! Packet loss does not make a member skip a backlog of ordered messages that is larger than its reorder buffer.

use core::time::Duration;

use gossip_core::Config;

use super::{publish, resume_after};
use crate::cluster::{Cluster, is_lost};
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps, restart};

/// Number of messages that are published while the member is down. They are four times its reorder buffer.
const MISSED: usize = 4000;
/// Number of messages that are published while the member catches up.
const LATER: usize = 60;
const PAYLOAD: &[u8] = &[b'x'; 800];

/// Restarts a member after it has missed the messages of these senders. `then` runs just before the restart.
fn assert_catches_up(senders: &[u64], then: fn(&mut Cluster), lost: fn(u64) -> bool) {
    for case in 0..6 {
        let mut senders = senders.iter().copied().cycle();
        let mut cluster = Cluster::joined(4, &Config::lan());
        cluster.run(3 + case);
        resume_after(&mut cluster, |cluster| {
            cluster.run(10 * case);
            for _ in 0..MISSED / 20 {
                senders.by_ref().take(20).for_each(|sender| publish(cluster, sender, PAYLOAD));
                cluster.step();
            }
            cluster.run(1);
            then(cluster);
        });

        cluster.lost = lost;
        for sender in senders.take(LATER) {
            publish(&mut cluster, sender, PAYLOAD);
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

/// The messages of the second generation fill the reorder buffer while those of the first are still being fetched.
#[test]
fn the_backlogs_of_two_generations_arrive_after_a_partition() {
    let send_many = |cluster: &mut Cluster, count: usize| {
        for _ in 0..count / 50 {
            (0..50).for_each(|_| publish(cluster, SENDER, b"short"));
            cluster.run_for(Duration::from_millis(10));
        }
    };
    for (case, stream) in [(0, Some(65_536)), (1, None), (5, Some(65_536))] {
        let mut config = Config::lan();
        config.transport.stream = stream;
        let mut cluster = Cluster::joined(3, &config);
        cluster.run(3 + case);
        cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
        send_many(&mut cluster, 6000);
        cluster.run(1);
        restart_sender(&mut cluster);
        send_many(&mut cluster, 6000);
        cluster.run(2 * case);

        cluster.cut = |_, _| false;
        cluster.lost = |number| is_lost(number, 30);
        for _ in 0..40 {
            send_many(&mut cluster, 50);
            cluster.run_for(Duration::from_millis(100));
        }
        cluster.run(45);
        assert_eq!(gaps(&cluster, ABSENT), [], "case {case}");
        assert_eq!(delivered(&cluster, ABSENT).len(), 14_000, "case {case}");
    }
}
