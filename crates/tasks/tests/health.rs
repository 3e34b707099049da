//! A member says when tasks lack copies, or a worker cannot be reached.

use crate::world::{S, World};
use gossip_tasks::{Copies, Tasks, TasksConfig};

/// Submits a task at member 0, and returns its copies once it is kept.
fn copies_when_kept(world: &mut World) -> Copies {
    let job = world.submit(0, S);
    while world.jobs[job].kept.is_none() {
        world.run(S / 100);
    }
    copies(world, job)
}

fn copies(world: &mut World, job: usize) -> Copies {
    let id = world.id(job);
    world.with(0, |tasks, node, _| tasks.copies(node, id)).expect("member 0 owns the task")
}

#[test]
fn a_healthy_cluster_of_any_size_holds_the_copies_that_it_promises() {
    for (members, copies) in [(1, 0), (2, 1), (3, 2), (6, 2)] {
        let mut world = World::new(1, members, 0);
        assert_eq!(copies_when_kept(&mut world), Copies { held: copies, promised: copies });
    }
}

#[test]
fn a_task_lacks_copies_while_members_are_down() {
    let mut world = World::new(1, 3, 0);
    world.crash(1);
    assert_eq!(copies_when_kept(&mut world), Copies { held: 1, promised: 2 });
    world.crash(2);
    assert_eq!(copies_when_kept(&mut world), Copies { held: 0, promised: 2 });
    [1, 2].into_iter().for_each(|member| world.start(member, 0));
    world.run(5 * S);
    assert_eq!([0, 1].map(|job| copies(&mut world, job).is_short()), [false; 2]);
}

#[test]
fn a_member_that_restarts_alone_still_promises_copies() {
    let mut world = World::new(1, 3, 0);
    let cluster = world.with(0, |_, node, _| node.cluster_id()).unwrap();
    (0..3).for_each(|member| world.crash(member));
    world.start(0, 0);
    world.with(0, |_, node, _| node.resume_cluster(cluster));
    assert_eq!(copies_when_kept(&mut world), Copies { held: 0, promised: 2 });
}

#[test]
fn a_full_keeper_holds_no_copy() {
    let mut world = World::new(1, 3, 0);
    world.with(1, |tasks, node, _| *tasks = Tasks::new(node, TasksConfig { max_bytes: 0, ..TasksConfig::default() }));
    let job = world.submit(0, S);
    world.run(S);
    assert_eq!(copies(&mut world, job), Copies { held: 1, promised: 2 });
}
