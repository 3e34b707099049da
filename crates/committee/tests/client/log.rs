//! Logs that are damaged or cannot be written.

use gossip_committee::Trouble;
use gossip_sim::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn a_refused_write_is_repeated_and_the_member_goes_on_voting() {
    let mut cluster = Cluster::seated(1, 3, 3);
    cluster.crash(2);
    cluster.world.fill_disk(1);
    let ticket = cluster.ask(0);
    cluster.run(6 * SECOND);
    assert!(!cluster.outcomes.contains_key(&(0, ticket)), "a vote left before it was on disk");
    assert!(matches!(cluster.troubles(0)[..], [Trouble::Stalled { .. }]));
    assert!(matches!(cluster.troubles(1)[..], [Trouble::LogRefused { .. }]));
    cluster.world.free_disks();
    cluster.outcome(0, ticket, 3 * SECOND).unwrap();
    cluster.wait_for_health(SECOND);
    cluster.start(1);
    assert!(cluster.has_vote(1), "its log is whole");
}

#[test]
fn a_flipped_bit_in_the_last_synced_record_costs_the_vote_until_the_others_give_it_back() {
    let mut cluster = Cluster::seated(1, 3, 3);
    cluster.write(1, SECOND);
    cluster.crash(0);
    cluster.crash(1);
    let log = cluster.log(1);
    let last = log.len() - 1;
    log[last] ^= 1;
    cluster.start(1);
    let ticket = cluster.ask(2);
    cluster.run(10 * SECOND);
    assert!(!cluster.has_vote(1) && !cluster.outcomes.contains_key(&(2, ticket)));
    let is_named = |it: &Trouble| matches!(it, Trouble::LogDamaged { offset, .. } if (1..last).contains(offset));
    assert!(cluster.troubles(1).iter().any(is_named));
    cluster.start(0);
    cluster.wait_for_votes(&[0, 1, 2]);
    cluster.wait_for_health(5 * SECOND);
}
