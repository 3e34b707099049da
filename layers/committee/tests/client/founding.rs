//! Concurrent attempts to bootstrap a committee.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_committee::{Answer, Faults, PORT, Refused, Trouble};
use gossip_core::direct::Direct;
use gossip_core::{Event, Layer as _};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

/// The committees in which members have a vote.
fn committees(cluster: &mut Cluster) -> usize {
    let voters: Vec<usize> = cluster.world.running().into_iter().filter(|member| cluster.has_vote(*member)).collect();
    let ids = voters.into_iter().map(|member| cluster.with(member, |client, _, _| client.committee().id()));
    ids.collect::<BTreeSet<_>>().len()
}

#[test]
fn the_same_command_everywhere_founds_one_committee_and_succeeds() {
    for seed in 1..=crate::sized(4, 12) {
        let all: Vec<usize> = (0..2 + seed as usize % 4).collect();
        let mut cluster = Cluster::new(seed, all.len() + 1);
        cluster.world.network.loss = (seed % 3) as f64 / 20.0;
        let tickets: Vec<_> = (0..=all.len()).map(|member| cluster.set_members(member, &all)).collect();
        for (member, ticket) in tickets.into_iter().enumerate() {
            assert_eq!(cluster.outcome(member, ticket, 10 * SECOND), Ok(Some(Answer::Roster)), "seed {seed}");
        }
        cluster.wait_for_votes(&all);
        assert_eq!(committees(&mut cluster), 1, "seed {seed}");
    }
}

#[test]
fn overlapping_bootstraps_never_both_succeed_across_restarts() {
    for seed in 1..=crate::sized(8, 20) {
        let mut cluster = Cluster::new(seed, 5);
        for _ in 0..4 {
            cluster.set_members(0, &[0, 1, 2]);
            cluster.set_members(4, &[2, 3, 4]);
            let pause = cluster.world.below(60) as u64;
            let member = cluster.world.below(5);
            cluster.run(Duration::from_millis(pause));
            cluster.start(member);
        }
        cluster.run(10 * SECOND);
        cluster.set_members(0, &[0, 1, 2]);
        cluster.run(10 * SECOND);
        assert_eq!(committees(&mut cluster), 1, "seed {seed}");
    }
}

#[test]
fn a_consent_outlives_a_restart_and_only_its_founder_ends_it() {
    let mut cluster = Cluster::new(1, 4);
    cluster.crash(3);
    cluster.set_members(0, &[0, 1, 3]);
    cluster.run(SECOND);
    cluster.crash(0);
    cluster.start(1);
    let ticket = cluster.set_members(2, &[1, 2]);
    cluster.run(8 * SECOND);
    let founder = cluster.ids(&[0]);
    assert!(matches!(&cluster.troubles(1)[..], [Trouble::Founding { waits_for, .. }] if *waits_for == founder));
    assert_eq!(committees(&mut cluster), 0, "the founder may have founded before it stopped");
    cluster.start(0);
    assert_eq!(cluster.outcome(2, ticket, 5 * SECOND), Ok(Some(Answer::Roster)));
}

#[test]
fn a_founding_that_waits_for_a_dead_member_gives_way() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut cluster = Cluster::new(1, 3);
        cluster.crash(2);
        let stuck = cluster.set_members(first, &[0, 1, 2]);
        cluster.run(6 * SECOND);
        let dead = cluster.ids(&[2]);
        assert!(matches!(&cluster.troubles(first)[..], [Trouble::Founding { waits_for, .. }] if *waits_for == dead));
        let ticket = cluster.set_members(second, &[0, 1]);
        assert_eq!(cluster.outcome(second, ticket, 2 * SECOND), Ok(Some(Answer::Roster)));
        assert_eq!(cluster.outcome(first, stuck, 2 * SECOND), Err(Refused::Exists));
        cluster.wait_for_health(5 * SECOND);
    }
}

#[test]
fn a_founder_does_not_assume_the_consent_of_an_outdated_member() {
    let mut cluster = Cluster::new(1, 2);
    cluster.crash(1);
    cluster.set_members(0, &[0, 1]);
    let from = cluster.world.identity(1);
    // No committee, and `Need(0)`.
    let data = [0, 0, 0, 0, 0, 0, 0, 0, 3, 0].into();
    cluster
        .with(0, |client, node, now| client.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data })));
    cluster.run(3 * SECOND);
    assert!(!cluster.has_vote(0));
}

#[test]
fn every_member_can_lock_as_soon_as_the_founding_is_answered() {
    for seed in 1..=4 {
        let mut cluster = Cluster::new(seed, 5);
        cluster.world.network.loss = 0.1;
        let ticket = cluster.set_members(0, &[0, 1, 2]);
        let end = cluster.world.now() + 10 * SECOND;
        while !cluster.outcomes.contains_key(&(0, ticket)) {
            assert!(cluster.world.now() < end, "seed {seed}");
            cluster.run(Duration::from_micros(100));
        }
        for member in 0..5 {
            assert_eq!(cluster.ask_for_lock(member, "door").map(drop), Ok(()), "seed {seed}, member {member}");
        }
    }
}

#[test]
fn a_founder_announces_nothing_before_its_log_is_on_disk() {
    let mut cluster = Cluster::new(1, 2);
    cluster.world.fill_disk(0);
    let ids = cluster.ids(&[0]);
    cluster.with(0, |client, node, now| client.set_members(node, now, &ids, Faults::Crashes)).unwrap();
    cluster.run(2 * SECOND);
    assert!(cluster.outcomes.is_empty() && cluster.with(1, |client, _, _| client.committee().id().is_none()));
}

#[test]
fn neither_half_of_a_split_bootstraps_even_before_it_detects_the_split() {
    let mut cluster = Cluster::new(1, 4);
    cluster.world.split_off([2, 3]);
    cluster.set_members(0, &[0, 1]);
    cluster.set_members(2, &[2]);
    cluster.run(30 * SECOND);
    assert_eq!(committees(&mut cluster), 0);

    let ids = cluster.ids(&[1]);
    let founded = cluster.with(1, |client, node, now| client.committee_mut().found(node, now, &ids, Faults::Crashes));
    assert_eq!(founded, Err(Refused::NoMajority));
}

#[test]
fn a_minority_adopts_the_committee_that_the_majority_bootstrapped() {
    for seed in 1..=crate::sized(3, 20) {
        let mut cluster = Cluster::new(seed, 5);
        cluster.world.split_off([3, 4]);
        let waiting = cluster.set_members(3, &[3, 4]);
        let founding = cluster.set_members(0, &[0]);
        assert_eq!(cluster.outcome(0, founding, 5 * SECOND), Ok(Some(Answer::Roster)), "seed {seed}");

        cluster.run(20 * SECOND);
        cluster.world.heal();
        assert_eq!(cluster.outcome(3, waiting, 60 * SECOND), Err(Refused::Exists), "seed {seed}");
        assert_eq!(committees(&mut cluster), 1, "seed {seed}");
    }
}

#[test]
fn a_bootstrap_proceeds_once_the_dead_majority_is_removed() {
    let mut cluster = Cluster::new(1, 3);
    cluster.crash(1);
    cluster.crash(2);
    let ticket = cluster.set_members(0, &[0]);
    cluster.run(60 * SECOND);
    assert!(matches!(cluster.troubles(0)[..], [Trouble::Founding { .. }]));

    for dead in cluster.ids(&[1, 2]) {
        cluster.with(0, |_, node, now| node.force_leave(now, dead)).unwrap();
    }
    assert_eq!(cluster.outcome(0, ticket, 5 * SECOND), Ok(Some(Answer::Roster)));
}
