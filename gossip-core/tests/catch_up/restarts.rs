//! The first ordered message of a restarted sender waits for the sender's previous run.

use gossip_core::{Config, Status};

use super::publish;
use crate::cluster::Cluster;
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps, restart};

fn contains(packet: &[u8], text: &[u8]) -> bool {
    packet.windows(text.len()).any(|bytes| bytes == text)
}

#[test]
fn the_message_waits_although_its_sender_has_left() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(10);
    cluster.diverted = |_, _, to, packet| to == ABSENT && (contains(packet, b"old") || contains(packet, b"new"));
    publish(&mut cluster, SENDER, b"old");
    cluster.run(1);
    restart(&mut cluster, SENDER, 2, 2);
    cluster.run(1);
    publish(&mut cluster, SENDER, b"new");
    cluster.run(1);
    cluster.with(SENDER, |node, now| node.leave(now));
    cluster.until(20, "the sender has left", |cluster| cluster.status(SENDER, ABSENT) == Some(Status::Left));

    cluster.diverted = |_, _, to, packet| to == ABSENT && contains(packet, b"old");
    cluster.run(10);
    cluster.diverted = |_, _, _, _| false;
    cluster.run(10);
    assert_eq!(delivered(&cluster, ABSENT), ["old", "new"]);
}

#[test]
fn the_message_waits_while_the_backlog_of_another_sender_is_fetched() {
    for (busy, quiet) in [(1, 4), (4, 1)] {
        let mut config = Config::lan();
        config.broadcast.catch_up_bytes_per_second = 8000;
        let mut cluster = Cluster::joined(4, &config);
        cluster.run(10);
        cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
        cluster.run(10);
        (0..500).for_each(|_| publish(&mut cluster, busy, b"backlog"));
        publish(&mut cluster, quiet, b"old");
        cluster.run(2);
        restart(&mut cluster, busy, 2, 2);
        restart(&mut cluster, quiet, 2, 2);
        cluster.run(2);
        publish(&mut cluster, busy, b"backlog");

        cluster.cut = |_, _| false;
        cluster.until(60, "the backlog begins", |cluster| !delivered(cluster, ABSENT).is_empty());
        publish(&mut cluster, quiet, b"new");
        cluster.run(30);
        let mut payloads = delivered(&cluster, ABSENT);
        payloads.retain(|payload| payload != "backlog");
        assert_eq!(payloads, ["old", "new"], "sender {quiet}");
        assert_eq!(gaps(&cluster, ABSENT), []);
    }
}
