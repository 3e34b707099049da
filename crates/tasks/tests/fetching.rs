//! Members that look up tasks which they do not keep.

use crate::world::{S, World};
use gossip_tasks::{TaskId, Tasks, TasksConfig};

/// A member that is no keeper of the task.
fn outsider(world: &mut World, id: TaskId) -> usize {
    let keepers = world.with(0, |tasks, _, _| tasks.keepers(id.origin.id));
    let is_outside = |member: &usize| keepers.iter().all(|keeper| keeper.id != world.lab.id(*member));
    world.lab.running().into_iter().find(is_outside).expect("there are more members than keepers")
}

fn fetch(world: &mut World, member: usize, id: TaskId) {
    assert!(world.with(member, |tasks, node, now| tasks.fetch(node, now, id)));
    while world.with(member, |tasks, _, _| tasks.is_fetching(id)) {
        world.run(S / 100);
    }
}

fn has(world: &mut World, member: usize, id: TaskId) -> bool {
    world.with(member, |tasks, _, _| tasks.get(id).is_some())
}

#[test]
fn each_fetched_task_stays_for_a_minute_and_then_goes() {
    let mut world = World::new(1, 5, 0);
    let ids = [world.submit(0, S), world.submit(0, S)].map(|job| world.id(job));
    let member = outsider(&mut world, ids[0]);
    fetch(&mut world, member, ids[0]);
    world.run(59 * S);
    fetch(&mut world, member, ids[1]);
    world.run(59 * S);
    assert!(has(&mut world, member, ids[1]));
    world.run(62 * S);
    assert_eq!(world.with(member, |tasks, _, _| tasks.bytes()), 0);
}

#[test]
fn a_task_is_found_at_a_keeper_while_its_restarted_owner_lacks_it() {
    let mut world = World::new(1, 5, 0);
    let job = world.submit(0, S);
    let id = world.id(job);
    world.run(S);
    world.crash(0);
    world.deaf.set(Some(0));
    world.start(0, 0);
    world.run(3 * S);
    let member = outsider(&mut world, id);
    fetch(&mut world, member, id);
    assert!(has(&mut world, member, id));
    world.deaf.set(None);
    fetch(&mut world, 0, id);
    assert!(has(&mut world, 0, id));
    let unknown = TaskId { number: 7, ..id };
    fetch(&mut world, member, unknown);
    assert!(!has(&mut world, member, unknown));
}

#[test]
fn a_task_is_found_at_a_former_keeper_while_all_new_ones_lack_it() {
    let mut world = World::new(1, 2, 0);
    let job = world.submit(0, S);
    let id = world.id(job);
    world.run(S);
    world.with(0, |_, node, now| node.leave(now));
    world.run(S);
    world.crash(0);
    let full = TasksConfig { max_bytes: 0, ..TasksConfig::default() };
    for member in 2..24 {
        world.start(member, 0);
        world.with(member, |tasks, node, _| *tasks = Tasks::new(node, full.clone()));
    }
    world.run(5 * S);
    world.start(24, 0);
    world.run(5 * S);
    let keepers = world.with(24, |tasks, _, _| tasks.keepers(id.origin.id));
    assert!(keepers.iter().all(|keeper| keeper.id != world.lab.id(1)));
    assert!(!has(&mut world, 24, id));
    fetch(&mut world, 24, id);
    assert!(has(&mut world, 24, id));
}
