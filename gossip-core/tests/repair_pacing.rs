//! Anti-entropy requests slow down when they are unlikely to return new writes.

#![cfg(all(feature = "broadcast", feature = "kv"))]

use core::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Config, Stats};

use crate::cluster::Cluster;

fn set(cluster: &mut Cluster, at: u64, key: &str, len: usize) {
    cluster.with(at, |node, now| node.kv_mut(now).set(Scope::Shared, key.as_bytes(), &vec![7; len]).unwrap());
}

fn total(cluster: &Cluster, counter: impl Fn(&Stats) -> u64) -> u64 {
    cluster.nodes.values().map(|node| counter(node.stats())).sum()
}

/// Writes in flight make almost every fingerprint differ, although broadcast delivers them all.
#[test]
fn requests_back_off_while_broadcast_delivers_every_write() {
    let mut cluster = Cluster::joined(5, &Config::lan());
    cluster.tick = Duration::from_millis(5);
    cluster.copies = |_| &[40];
    cluster.run(10);

    for step in 0..2000 {
        let writer = step % 5 + 1;
        set(&mut cluster, writer, &writer.to_string(), 10);
        cluster.run_for(Duration::from_millis(30));
    }
    let requests = total(&cluster, |stats| stats.kv_syncs);
    assert!(requests < 360, "{requests} requests from five members in a minute");
}

/// Each write restarts the stalemate backoff, so only the partial view's own intervals limit its repairs.
#[test]
fn a_full_member_rate_limits_its_repairs_under_steady_writes() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    cluster.tick = Duration::from_millis(5);
    let mut config = Config::lan();
    config.kv.max_entries = 16;
    cluster.start(2, 1, config);
    cluster.with(2, |node, now| node.join(now, 1)).unwrap();
    set(&mut cluster, 1, "busy", 10);
    cluster.run(3);
    (0..300).for_each(|key| set(&mut cluster, 1, &key.to_string(), 200));
    cluster.run(20);
    assert!(cluster.nodes[&2].has_refused_keys());

    let before = total(&cluster, |stats| stats.kv_comparisons);
    for _ in 0..120 {
        set(&mut cluster, 1, "busy", 10);
        cluster.run_for(Duration::from_millis(500));
    }
    let comparisons = total(&cluster, |stats| stats.kv_comparisons) - before;
    assert!(comparisons <= 1, "{comparisons} comparisons in a minute");
}
