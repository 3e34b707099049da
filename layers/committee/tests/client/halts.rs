//! A halt by a second committee across restarts, and on members without a seat.

use std::ops::Range;

use gossip_committee::{Faults, Refused, Trouble};
use gossip_member::{Kind, Stored};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};
use super::rivals::{assert_recovers, is_halted, join, separate, wait_for_halt};

/// Merges two clusters, the first of which has the first `size` members, and waits until all seats are halted.
fn merged(seed: u64, size: usize, total: usize) -> Cluster {
    let mut cluster = separate(seed, &[0..size, size..total]);
    join(&mut cluster, 0, size);
    wait_for_halt(&mut cluster, 0..total);
    cluster.run(2 * SECOND);
    cluster
}

fn assert_halted(cluster: &mut Cluster, members: Range<usize>) {
    for member in members {
        assert_eq!(cluster.ask_for_lock(member, "door"), Err(Refused::SecondCommittee), "{member}");
        assert_eq!(cluster.failure(member).map(|problem| problem.kind), Some(Kind::SecondCommittee), "{member}");
    }
}

fn restart(cluster: &mut Cluster, members: Range<usize>) {
    members.clone().for_each(|member| cluster.crash(member));
    members.for_each(|member| cluster.start(member));
}

/// Checks that these seats decide again, and that another restart does not bring the halt back.
fn assert_resumes_permanently(cluster: &mut Cluster, seats: Range<usize>) {
    assert_recovers(cluster);
    restart(cluster, seats.clone());
    assert!(seats.into_iter().all(|member| !is_halted(cluster, member)));
    assert_recovers(cluster);
}

fn restore(cluster: &mut Cluster, member: usize) {
    cluster.with(member, |client, node, now| {
        let registry = client.committee().machine().unwrap().clone();
        let seats = client.committee().seats();
        client.restore_from(node, now, registry, &seats, Faults::Crashes).unwrap();
    });
}

/// Starts a member without a seat that follows the committee of `contact`.
fn add_follower(cluster: &mut Cluster, member: usize, contact: usize) {
    cluster.world.replace_disk(member, Some(Stored::default()));
    cluster.start_with_contacts(member, vec![contact]);
    cluster.run(3 * SECOND);
    cluster.write(member, 2 * SECOND);
}

#[test]
fn a_halt_survives_restarts_in_a_partition() {
    for total in [4, 6] {
        let mut cluster = merged(1, 3, total);
        cluster.world.split_off(3..total);
        // The second restart reads the log that the first one has rewritten.
        for _ in 0..2 {
            restart(&mut cluster, 3..total);
            assert_halted(&mut cluster, 3..total);
            cluster.run(45 * SECOND);
            assert_halted(&mut cluster, 3..total);
        }
    }
}

#[test]
fn a_halt_survives_a_crash_immediately_after_it() {
    for seed in 1..=3 {
        let mut cluster = separate(seed, &[0..3, 3..4]);
        join(&mut cluster, 0, 3);
        wait_for_halt(&mut cluster, 3..4);
        cluster.world.split_off([3]);
        // The log is on disk by then, but the node's list of members need not be.
        cluster.run(SECOND / 20);
        cluster.start(3);
        cluster.run(45 * SECOND);
        assert_halted(&mut cluster, 3..4);
    }
}

#[test]
fn a_restart_repeats_a_pause_only_if_it_was_unfinished() {
    let mut cluster = merged(1, 3, 4);
    restart(&mut cluster, 0..3);
    assert_halted(&mut cluster, 0..3);
    cluster.run(15 * SECOND);

    // Enough decisions for a checkpoint, which must keep the rival.
    (0..150).for_each(|_| cluster.write(0, 2 * SECOND));
    cluster.world.split_off([3]);
    restart(&mut cluster, 0..3);
    cluster.run(3 * SECOND);
    cluster.write(0, 2 * SECOND);
    assert!(matches!(cluster.troubles(0)[..], [Trouble::SecondCommittee { .. }]));
}

#[test]
fn a_restore_ends_the_halt_of_restarted_seats() {
    let mut cluster = merged(1, 2, 4);
    restart(&mut cluster, 0..2);
    cluster.crash(3);
    cluster.run(3 * SECOND);
    restore(&mut cluster, 0);
    cluster.run(15 * SECOND);
    cluster.start(3);
    assert_resumes_permanently(&mut cluster, 0..4);
}

#[test]
fn force_leave_ends_the_halt_of_restarted_seats() {
    let mut cluster = merged(1, 2, 4);
    (2..4).for_each(|member| cluster.crash(member));
    restart(&mut cluster, 0..2);
    cluster.run(15 * SECOND);
    assert_halted(&mut cluster, 0..2);

    // One seat misses the command.
    cluster.crash(1);
    for id in cluster.ids(&[2, 3]) {
        cluster.with(0, |_, node, now| node.force_leave(now, id)).unwrap();
    }
    cluster.run(15 * SECOND);
    cluster.start(1);
    assert_resumes_permanently(&mut cluster, 0..2);
}

#[test]
fn deleting_the_logs_of_the_rival_ends_the_halt_of_restarted_seats() {
    let mut cluster = merged(1, 2, 4);
    (0..4).for_each(|member| cluster.crash(member));
    for member in 2..4 {
        let stored = cluster.world.stored(member);
        stored.committee = None;
        stored.committee_synced = 0;
    }
    restart(&mut cluster, 0..4);
    assert_resumes_permanently(&mut cluster, 0..2);
}

#[test]
fn a_restarted_seat_resumes_if_it_no_longer_knows_the_seats_of_the_rival() {
    let mut cluster = merged(1, 1, 2);
    cluster.run(5 * SECOND);
    (0..2).for_each(|member| cluster.crash(member));
    let log = cluster.log(0).clone();
    cluster.world.replace_disk(0, Some(Stored::default()));
    cluster.world.stored(0).committee = Some(log);
    cluster.start(0);
    cluster.run(20 * SECOND);
    assert_halted(&mut cluster, 0..1);
    assert_resumes_permanently(&mut cluster, 0..1);
}

#[test]
fn only_the_followers_of_a_halted_committee_reject_commands() {
    for is_restored in [false, true] {
        let mut cluster = separate(1, &[0..3, 3..4]);
        add_follower(&mut cluster, 4, 3);
        add_follower(&mut cluster, 5, 0);
        join(&mut cluster, 0, 3);
        wait_for_halt(&mut cluster, 0..5);
        assert_eq!(cluster.try_wait(30 * SECOND, |cluster| is_halted(cluster, 5) || !is_halted(cluster, 4)), None);
        assert_halted(&mut cluster, 3..5);
        cluster.write(5, 2 * SECOND);

        if is_restored {
            restore(&mut cluster, 0);
        } else {
            cluster.start_empty(3);
        }
        assert_recovers(&mut cluster);
    }
}

#[test]
fn followers_report_a_halt_of_both_committees_until_it_ends() {
    let mut cluster = separate(1, &[0..3, 3..6]);
    add_follower(&mut cluster, 6, 0);
    add_follower(&mut cluster, 7, 3);
    join(&mut cluster, 0, 3);
    wait_for_halt(&mut cluster, 0..8);
    cluster.run(10 * SECOND);
    assert_halted(&mut cluster, 0..8);

    (3..6).for_each(|member| cluster.crash(member));
    (3..6).for_each(|member| cluster.start_empty(member));
    assert_recovers(&mut cluster);
}
