//! Reachability tests in a simulated cluster.

use std::time::Duration;

use gossip_member::Output;
use gossip_member::reach::{AskError, Broken, Findings, MAX_TARGETS};
use gossip_sim::internal::world::{Application, Recorded, World};

const S: Duration = Duration::from_secs(1);

fn cluster(members: usize) -> World {
    let mut world = World::new(1);
    for member in 0..members {
        world.start(member, world.settings(member), (member > 0).then_some(0));
    }
    world.run(10 * S);
    world.take_outputs();
    world
}

fn ask(world: &mut World, member: usize) -> Result<u64, AskError> {
    world.with_member(member, |services, node, now| services.reach().ask(node, now, 5 * S))
}

/// Runs a round. Returns its findings and its duration.
fn test(world: &mut World, member: usize) -> (Findings, Duration) {
    let began = world.now();
    let round = ask(world, member).unwrap();
    let mut outputs = Vec::new();
    world.wait(5 * S, |world| {
        outputs = world.take_outputs();
        !outputs.is_empty()
    });
    let Recorded { member: reporter, at, output } = outputs.remove(0);
    let Output::Reach(ended, findings) = output else { panic!("{output:?}") };
    assert_eq!((reporter, ended), (member, round));
    (findings, at.since(began))
}

#[test]
fn a_round_ends_early_if_all_links_work() {
    let (findings, took) = test(&mut cluster(5), 2);
    assert_eq!((findings.answered, findings.working, findings.all_reachable()), (5, 20, true));
    assert!(took < S, "{took:?}");
}

#[test]
fn a_one_way_link_is_found_from_anywhere() {
    let mut world = cluster(4);
    world.cut([(0, 1)]);
    for member in 0..3 {
        let (findings, _) = test(&mut world, member);
        let broken = Broken { from: world.id(0), to: world.id(1), back: Some(true) };
        assert_eq!((findings.answered, findings.broken), (4, vec![broken]), "asked at {member}");
    }
}

#[test]
fn a_crashed_member_is_unheard_and_later_down() {
    let mut world = cluster(3);
    world.crash(2);
    let (findings, took) = test(&mut world, 0);
    assert_eq!((findings.unheard, took), (vec![world.id(2)], 5 * S));
    world.run(20 * S);
    assert_eq!(test(&mut world, 0).0.down, [world.id(2)]);
}

#[test]
fn a_large_cluster_is_sampled_and_reports_in_parts() {
    let members = MAX_TARGETS + 10;
    let (findings, _) = test(&mut cluster(members), 0);
    assert_eq!((findings.answered, findings.all_reachable()), (members, true));
    assert!((members * MAX_TARGETS..members * (members - 1)).contains(&findings.working), "{}", findings.working);
}

#[test]
fn a_member_asks_for_one_round_at_a_time_and_one_a_second() {
    let mut world = cluster(2);
    world.crash(1);
    let round = ask(&mut world, 0).unwrap();
    world.run(S);
    assert_eq!(ask(&mut world, 0), Err(AskError::Busy));
    world.with_member(0, |services, _, _| services.reach().cancel(round));
    let round = ask(&mut world, 0).unwrap();
    world.with_member(0, |services, _, _| services.reach().cancel(round));
    assert_eq!(ask(&mut world, 0), Err(AskError::Busy));
    world.run(10 * S);
    assert!(world.take_outputs().is_empty(), "a cancelled round has no findings");
}
