//! An ordered message waits until comparisons with the peers have failed to supply its predecessor, but no longer.

use core::time::Duration;

use gossip_core::Config;

use super::order::leave_a_hole;
use super::publish;
use crate::cluster::{Cluster, is_lost};
use crate::restarted_sender::{ABSENT, SENDER, delivered, gaps};

/// Publishes for a minute, during which the absent member is cut off for 30 s. Its event loop runs only once in `pace`
/// rounds of 100 ms. Returns how many messages it has missed two minutes later.
fn missed_across_a_partition(cluster: &mut Cluster, pace: u64) -> usize {
    cluster.tick = Duration::from_millis(5);
    for round in 0..1800 {
        match round {
            100 => cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT),
            400 => cluster.cut = |_, _| false,
            _ => (),
        }
        if round < 600 {
            publish(cluster, SENDER, b"x");
        }
        cluster.paused.clear();
        if round % pace == 0 {
            cluster.advance();
            cluster.step();
        }
        cluster.paused.extend((pace > 1).then_some(ABSENT));
        cluster.run_for(Duration::from_millis(100));
    }
    600 - delivered(cluster, ABSENT).len()
}

/// Returns clusters that differ in the phase of their probes.
fn clusters(config: Config) -> impl Iterator<Item = Cluster> {
    (0..4).map(move |phase| {
        let mut cluster = Cluster::joined(3, &config);
        cluster.run_for(Duration::from_millis(10_000 + phase * 370));
        cluster
    })
}

#[test]
fn a_slow_event_loop_gets_every_message() {
    for pace in [30, 60] {
        for mut cluster in clusters(Config::lan()) {
            assert_eq!(missed_across_a_partition(&mut cluster, pace), 0, "one turn in {pace} rounds");
            assert_eq!(gaps(&cluster, ABSENT), []);
        }
    }
}

#[test]
fn rare_probes_and_packet_loss_lose_no_message() {
    for mut cluster in clusters(Config::wan()) {
        cluster.lost = |packet| is_lost(packet, 200);
        assert_eq!(missed_across_a_partition(&mut cluster, 1), 0);
    }
}

#[test]
fn a_message_that_no_peer_has_is_skipped_after_a_few_probes() {
    for (config, seconds) in [(Config::local(), 6), (Config::lan(), 6), (Config::wan(), 15)] {
        let mut cluster = Cluster::joined(4, &config);
        cluster.run(10);
        leave_a_hole(&mut cluster);
        cluster.run(seconds);
        assert_eq!(delivered(&cluster, ABSENT), ["before", "after"]);
    }
}

#[test]
fn the_wait_ends_although_the_histories_always_differ() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let mut forgetful = Config::lan();
    forgetful.broadcast.history = Duration::from_secs(4);
    cluster.start(2, 2, forgetful);
    cluster.with(2, |node, now| node.join(now, SENDER)).unwrap();
    cluster.run(10);
    publish(&mut cluster, SENDER, b"old");
    cluster.run(10);

    leave_a_hole(&mut cluster);
    cluster.run(8);
    assert_eq!(delivered(&cluster, ABSENT), ["old", "before", "after"]);
}
