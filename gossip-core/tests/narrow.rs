//! Path MTU discovery: a path is reported as narrow if it drops large datagrams, but not if loss is independent of
//! size.

#![cfg(feature = "direct")]

use gossip_core::{Config, Event};

use crate::cluster::{Cluster, id, is_lost};

/// Sends long messages after a change of the network. Returns whether the sender reports a narrow path.
fn seems_narrow(change: fn(&mut Cluster)) -> bool {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.run(5);
    change(&mut cluster);
    for _ in 0..5 {
        let now = cluster.now;
        _ = cluster.node(1).send_to(now, id(2), 0, &[7; 900]);
        cluster.run(1);
    }
    cluster.events[&1].iter().any(|event| matches!(event, Event::NarrowPath { peer: 2 }))
}

#[test]
fn a_path_that_drops_long_datagrams_is_narrow() {
    assert!(seems_narrow(|cluster| cluster.mtu = 600));
}

#[test]
fn an_outage_is_no_narrow_path() {
    assert!(!seems_narrow(|cluster| cluster.lost = |number| is_lost(number, 800)));
    assert!(!seems_narrow(|cluster| cluster.lost = |_| true));
}
