//! Full members next to one that runs only the membership protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_member::{Declared, Growth, Output};
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::Task;

const SECOND: Duration = Duration::from_secs(1);
/// The seed node. It is the oldest member, so it ranks first for a seat.
const MINIMAL: usize = 0;

fn start_full_member(world: &mut World, member: usize) {
    let mut settings = world.settings(member);
    settings.generation = settings.unix_ms;
    settings.committee = Some(Declared::Size(Growth { size: 3, tags: BTreeMap::new() }));
    world.start(member, settings, [MINIMAL]);
}

fn cluster() -> World {
    cluster_with_seed_node(false)
}

/// The seed node never has a store.
fn cluster_with_seed_node(has_messages: bool) -> World {
    let mut world = World::new(1);
    let mut settings = world.settings(MINIMAL);
    settings.config.broadcast.enabled = has_messages;
    settings.config.direct.enabled = has_messages;
    settings.config.kv.enabled = false;
    world.start(MINIMAL, settings, []);
    if !has_messages {
        world.with_member(MINIMAL, |_, node, now| node.set_profile(now, b"")).unwrap();
    }
    (1..=3).for_each(|member| start_full_member(&mut world, member));
    world.run(30 * SECOND);
    world
}

fn seats(world: &mut World) -> Vec<usize> {
    let seats = world.with_member(1, |services, _, _| services.committee().committee().seats());
    (0..world.size()).filter(|member| seats.contains(&world.id(*member))).collect()
}

#[test]
fn a_committee_bootstraps_and_replaces_a_seat_without_it() {
    let mut world = cluster();
    assert_eq!(seats(&mut world), [1, 2, 3]);

    start_full_member(&mut world, 4);
    world.run(10 * SECOND);
    world.stop(3);
    world.run(60 * SECOND);
    assert_eq!(seats(&mut world), [1, 2, 4]);
}

#[test]
fn a_reachability_test_skips_it_but_still_finds_broken_links() {
    let mut world = cluster();
    let test = |world: &mut World| {
        world.take_outputs();
        world.with_member(1, |services, node, now| services.reach().ask(node, now, 2 * SECOND)).unwrap();
        world.run(3 * SECOND);
        let mut outputs = world.take_outputs().into_iter();
        outputs.find_map(|it| if let Output::Reach(_, findings) = it.output { Some(findings) } else { None }).unwrap()
    };
    let findings = test(&mut world);
    assert_eq!((findings.asked, findings.answered, findings.all_reachable()), (3, 3, true), "{findings:?}");

    world.cut([(2, 3)]);
    assert_eq!(test(&mut world).broken.len(), 1);
}

#[test]
fn a_member_that_has_messages_but_no_store_gets_no_seat() {
    assert_eq!(seats(&mut cluster_with_seed_node(true)), [1, 2, 3]);
}

#[test]
fn tasks_are_replicated_to_the_full_members() {
    let mut world = cluster();
    for submitter in 1..=3 {
        let task = Task::new("nobody".parse().unwrap(), b"");
        let id = world.with_member(submitter, |services, node, now| services.tasks().submit(node, now, task)).unwrap();
        world.run(5 * SECOND);
        for member in 1..=3 {
            let has_task = world.with_member(member, |services, _, _| services.tasks().get(id).is_some());
            assert!(has_task, "member {member} has no copy of the task of member {submitter}");
        }
    }
}
