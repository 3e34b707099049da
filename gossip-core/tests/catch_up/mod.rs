//! A member that lags behind fetches the messages that its peers still have.

#![cfg(all(feature = "broadcast", feature = "kv"))]

mod filters;
mod floods;
mod losses;
mod order;
mod restarts;
mod speed;
mod waits;

use core::time::Duration;

use gossip_core::broadcast::SendOptions;
use gossip_core::internal::NodeJournalExt as _;

use crate::cluster::Cluster;
use crate::restarted_sender::ABSENT;

/// Publishes an ordered message, and waits while the sender is busy.
fn publish(cluster: &mut Cluster, sender: u64, payload: &[u8]) {
    let options = SendOptions::new().ordered();
    while cluster.with(sender, |node, now| node.broadcasts_mut(now).send_with(options, b"t", payload)).is_err() {
        cluster.run_for(Duration::from_millis(5));
    }
}

/// Restarts the absent member from its member record, as a data directory does, after `missed` has run without it.
fn resume_after(cluster: &mut Cluster, missed: impl FnOnce(&mut Cluster)) {
    let now = cluster.now;
    let record = cluster.node(ABSENT).member_record(now);
    cluster.crash(ABSENT);
    missed(cluster);

    let now = cluster.now;
    let date = cluster.node(2).wall_clock(now);
    cluster.start(ABSENT, 2, cluster.nodes[&2].config().clone());
    cluster.events.remove(&ABSENT);
    let node = cluster.node(ABSENT);
    node.handle_wall_clock(now, date);
    let mut recovery = node.recover(now);
    recovery.record(&record).unwrap();
    recovery.finish();
    node.join(now, 2).unwrap();
}
