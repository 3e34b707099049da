//! Corrupt or unwritable logs.

use gossip_committee::Trouble;
use gossip_sim::internal::world::{Application, World};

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

#[test]
fn member_with_hung_or_full_disk_keeps_its_locks() {
    // Member 0 proposes, and member 1 only votes.
    for holder in [0, 1] {
        for break_disk in [World::hang_disk, World::fill_disk] {
            let mut cluster = Cluster::seated(1, 3, 3);
            let held = cluster.claim(holder, "door");
            let waiter = cluster.claim(2, "door");
            break_disk(&mut cluster.world, holder);
            cluster.run_holding(holder, 20 * SECOND);
            assert_eq!([cluster.spare(holder), cluster.spare(2)], [Some(0); 2]);
            cluster.release(holder, held);
            cluster.wait(SECOND, |cluster| cluster.holds(2, waiter));

            cluster.world.free_disks();
            cluster.wait(2 * SECOND, |cluster| cluster.spare(2) == Some(1));
            cluster.start(holder);
            cluster.run(2 * SECOND);
            cluster.crash(2);
            cluster.write(holder, 3 * SECOND);
        }
    }
}

#[test]
fn a_decision_that_rests_on_an_unsynced_vote_is_not_reported() {
    let mut unsynced_decisions = 0;
    for delay in 0..12 {
        let mut cluster = Cluster::seated(1, 2, 2);
        let ticket = cluster.ask(0);
        cluster.run((1 << delay) * SECOND / 10_000);
        cluster.world.hang_disk(0);
        cluster.run(4 * SECOND);
        if cluster.height(0) > cluster.height(1) {
            unsynced_decisions += 1;
            assert!(!cluster.outcomes.contains_key(&(0, ticket)));
        }
        cluster.world.free_disks();
        cluster.outcome(0, ticket, 2 * SECOND).unwrap();
    }
    assert!(unsynced_decisions > 0);
}

#[test]
fn a_member_with_a_hung_disk_takes_no_seat_and_keeps_its_lock() {
    let mut cluster = Cluster::seated(1, 3, 2);
    cluster.claim(2, "door");
    cluster.world.hang_disk(2);
    cluster.set_members(0, &[0, 1, 2]);
    cluster.run_holding(2, 15 * SECOND);
    assert!(!cluster.has_vote(2));
    cluster.world.free_disks();
    cluster.wait_for_votes(&[2]);
}
