//! Setting a key pair on a member that is already running.

use std::time::Duration;

use gossip_committee::Faults;
use gossip_committee::registry::Command;
use gossip_core::Instant;
use gossip_sim::internal::world::Application;

use super::cluster::Cluster;
use crate::solo::{Solo, key};

#[test]
fn a_late_key_pair_keeps_the_votes_of_the_log() {
    let mut cluster = Cluster::new(1, 3, 3);
    cluster.world.network.latency = (Duration::from_millis(10), Duration::from_millis(10));
    cluster.run(Duration::from_secs(1));
    cluster.crash(2, false);
    // Member 1 gets the proposal and votes, but never hears that member 0 has decided.
    let first = cluster.ask(0).unwrap();
    cluster.run(Duration::from_millis(15));
    cluster.world.cut([(0, 1)]);
    cluster.wait(Duration::from_secs(1), |cluster| cluster.answered.contains_key(&first));
    assert_eq!(cluster.applied.get(&1).copied().unwrap_or(0), 0);
    cluster.crash(0, false);
    cluster.crash(1, false);
    cluster.start(1);
    cluster.run(Duration::from_millis(100));
    cluster.world.with(1, |committee, _, _| committee.set_key_pair(key()));
    cluster.start(2);
    let second = cluster.ask(2).unwrap();
    cluster.wait(Duration::from_secs(10), |cluster| cluster.answered.contains_key(&second));
    assert_eq!(cluster.decided(), 2);
}

#[test]
fn a_seat_that_must_sign_waits_for_its_key_pair() {
    let mut solo = Solo::found(Faults::Lies);
    let height = solo.committee.moment().height;
    solo.restart(Instant::ZERO);
    assert!(!solo.committee.has_vote(), "its votes would be unsigned");
    solo.committee.set_key_pair(key());
    solo.ask(&Command::Read { key: "k".into() });
    assert_eq!(solo.committee.moment().height, height + 1);
}
