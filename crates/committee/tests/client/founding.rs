//! Foundings that meet.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_committee::{Answer, Faults, PORT, Refused, Trouble};
use gossip_core::direct::Direct;
use gossip_core::{Event, Identity, Layer as _};

use super::world::{SECOND, World};

/// The committees in which members have a vote.
fn committees(world: &mut World) -> usize {
    let voters: Vec<usize> = world.lab.running().into_iter().filter(|member| world.has_vote(*member)).collect();
    let ids = voters.into_iter().map(|member| world.with(member, |client, _, _| client.committee().id()));
    ids.collect::<BTreeSet<_>>().len()
}

#[test]
fn the_same_command_everywhere_founds_one_committee_and_succeeds() {
    for seed in 1..=12 {
        let all: Vec<usize> = (0..2 + seed as usize % 4).collect();
        let mut world = World::new(seed, all.len() + 1);
        world.lab.network.loss = (seed % 3) as f64 / 20.0;
        let tickets: Vec<_> = (0..=all.len()).map(|member| world.set_members(member, &all)).collect();
        for (member, ticket) in tickets.into_iter().enumerate() {
            assert_eq!(world.outcome(member, ticket, 10 * SECOND), Ok(Some(Answer::Roster)), "seed {seed}");
        }
        world.wait_for_votes(&all);
        assert_eq!(committees(&mut world), 1, "seed {seed}");
    }
}

#[test]
fn foundings_that_share_a_member_never_both_succeed_through_restarts() {
    for seed in 1..=20 {
        let mut world = World::new(seed, 5);
        for _ in 0..4 {
            world.set_members(0, &[0, 1, 2]);
            world.set_members(4, &[2, 3, 4]);
            let (pause, member) = (world.lab.below(60) as u64, world.lab.below(5));
            world.run(Duration::from_millis(pause));
            world.start(member);
        }
        world.run(10 * SECOND);
        world.set_members(0, &[0, 1, 2]);
        world.run(10 * SECOND);
        assert_eq!(committees(&mut world), 1, "seed {seed}");
    }
}

#[test]
fn a_consent_outlives_a_restart_and_only_its_founder_ends_it() {
    let mut world = World::new(1, 4);
    world.crash(3);
    world.set_members(0, &[0, 1, 3]);
    world.run(SECOND);
    world.crash(0);
    world.start(1);
    let ticket = world.set_members(2, &[1, 2]);
    world.run(8 * SECOND);
    let founder = world.ids(&[0]);
    assert!(matches!(&world.troubles(1)[..], [Trouble::Founding { waits_for, .. }] if *waits_for == founder));
    assert_eq!(committees(&mut world), 0, "the founder may have founded before it stopped");
    world.start(0);
    assert_eq!(world.outcome(2, ticket, 5 * SECOND), Ok(Some(Answer::Roster)));
}

#[test]
fn a_founding_that_waits_for_a_dead_member_gives_way() {
    for (first, second) in [(0, 1), (1, 0)] {
        let mut world = World::new(1, 3);
        world.crash(2);
        let stuck = world.set_members(first, &[0, 1, 2]);
        world.run(6 * SECOND);
        let dead = world.ids(&[2]);
        assert!(matches!(&world.troubles(first)[..], [Trouble::Founding { waits_for, .. }] if *waits_for == dead));
        let ticket = world.set_members(second, &[0, 1]);
        assert_eq!(world.outcome(second, ticket, 2 * SECOND), Ok(Some(Answer::Roster)));
        assert_eq!(world.outcome(first, stuck, 2 * SECOND), Err(Refused::Exists));
        world.wait_for_health(5 * SECOND);
    }
}

#[test]
fn a_member_of_the_last_release_counts_once_it_has_answered() {
    let mut world = World::new(1, 2);
    world.crash(1);
    let ticket = world.set_members(0, &[0, 1]);
    let from = Identity::new(world.lab.id(1), 2);
    // No committee, and `Need(0)`.
    let data = [0, 0, 0, 0, 0, 0, 0, 0, 3, 0].into();
    world
        .with(0, |client, node, now| client.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data })));
    world.wait(SECOND, |world| world.has_vote(0));
    // The crashed member never acknowledges the committee's key.
    assert_eq!(world.outcome(0, ticket, 3 * SECOND), Ok(Some(Answer::Roster)));
}

#[test]
fn every_member_can_lock_as_soon_as_the_founding_is_answered() {
    for seed in 1..=4 {
        let mut world = World::new(seed, 5);
        world.lab.network.loss = 0.1;
        let ticket = world.set_members(0, &[0, 1, 2]);
        let end = world.lab.now() + 10 * SECOND;
        while !world.outcomes.contains_key(&(0, ticket)) {
            assert!(world.lab.now() < end, "seed {seed}");
            world.run(Duration::from_micros(100));
        }
        for member in 0..5 {
            assert_eq!(world.ask_for_lock(member, "door").map(drop), Ok(()), "seed {seed}, member {member}");
        }
    }
}

#[test]
fn a_founder_announces_nothing_before_its_log_is_on_disk() {
    let mut world = World::new(1, 2);
    world.full.insert(0);
    let ids = world.ids(&[0]);
    world.with(0, |client, node, now| client.set_members(node, now, &ids, Faults::Crashes)).unwrap();
    world.run(2 * SECOND);
    assert!(world.outcomes.is_empty() && world.with(1, |client, _, _| client.committee().id().is_none()));
}

#[test]
fn two_committees_that_meet_are_reported_on_both_sides() {
    let mut world = World::new(1, 4);
    world.apart.borrow_mut().extend([2, 3]);
    world.set_members(0, &[0, 1]);
    world.set_members(2, &[2, 3]);
    world.wait_for_votes(&[0, 1, 2, 3]);
    world.apart.borrow_mut().clear();
    let is_told = |world: &mut World, member| matches!(world.troubles(member)[..], [Trouble::SecondCommittee { .. }]);
    world.wait(60 * SECOND, |world| (0..4).all(|member| is_told(world, member)));
}
