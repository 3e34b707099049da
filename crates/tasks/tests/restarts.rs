//! Members that restart, with or without their disk.

use crate::world::{S, World, skill};
use gossip_tasks::{Outcome, State, Task, TaskId, Tasks, TasksConfig};

fn state(world: &mut World, member: usize, id: TaskId) -> Option<State> {
    world.with(member, |tasks, _, _| tasks.get(id).map(|record| record.state.clone()))
}

fn work(world: &mut World, member: usize) -> u64 {
    world.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).expect("the map has room")
}

/// Member 0 submits a task and crashes. Member 1 does it. Returns the task, its end, and the old disk of member 0.
fn done_without_its_origin(world: &mut World, task: Task) -> (TaskId, State, Vec<u8>) {
    let job = world.submit_task(0, S, task);
    world.run(S);
    let disk = world.with(0, |tasks, _, now| tasks.save(now));
    world.crash(0);
    work(world, 1);
    world.run(20 * S);
    let id = world.id(job);
    let end = state(world, 1, id).expect("member 1 keeps the task");
    assert!(matches!(end, State::Ended { outcome: Outcome::Done, .. }), "{}", world.explain(job));
    (id, end, disk)
}

fn assert_one_result(world: &mut World, id: TaskId, end: &State) {
    assert_eq!(world.jobs[0].starts.len(), 1, "{}", world.explain(0));
    (0..3).for_each(|member| assert_eq!(state(world, member, id).as_ref(), Some(end), "at member {member}"));
}

#[test]
fn a_late_restore_keeps_the_result_that_has_arrived() {
    let mut world = World::new(1, 3, 0);
    let (id, end, disk) = done_without_its_origin(&mut world, Task::new(skill(), b"x"));
    world.start(0, 1);
    world.run(S);
    assert_eq!(state(&mut world, 0, id).as_ref(), Some(&end));
    world.with(0, |tasks, node, now| tasks.restore(node, now, 20 * S, &disk)).unwrap();
    assert_eq!(state(&mut world, 0, id).as_ref(), Some(&end));
    world.run(20 * S);
    assert_one_result(&mut world, id, &end);
}

#[test]
fn saved_changes_replace_what_was_restored_before_them() {
    let mut world = World::new(1, 1, 0);
    let job = world.submit(0, S);
    let snapshot = world.with(0, |tasks, _, now| tasks.save(now));
    let id = world.id(job);
    let changes = world.with(0, |tasks, node, now| {
        tasks.track_changes();
        tasks.cancel(node, now, id);
        tasks.save_changes(now).expect("the task has changed")
    });
    world.crash(0);
    world.restart_with_disk(0, &snapshot, S);
    world.with(0, |tasks, node, now| tasks.restore(node, now, S, &changes)).unwrap();
    world.run(20 * S);
    assert!(matches!(state(&mut world, 0, id), Some(State::Ended { outcome: Outcome::Cancelled, .. })));
    assert_eq!(world.jobs[job].starts, []);
}

#[test]
fn a_restored_task_waits_for_the_copies_of_its_keepers() {
    let mut world = World::new(1, 3, 0);
    let (id, end, disk) = done_without_its_origin(&mut world, Task::new(skill(), b"x"));
    // The keepers are alive, but their copies do not arrive for a while.
    world.deaf.set(Some(0));
    world.restart_with_disk(0, &disk, 20 * S);
    world.run(S);
    world.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    world.run(9 * S);
    world.deaf.set(None);
    world.run(20 * S);
    assert_one_result(&mut world, id, &end);
}

#[test]
fn a_restored_task_does_not_expire_if_it_was_done_in_time() {
    let mut world = World::new(1, 3, 0);
    let (id, end, disk) =
        done_without_its_origin(&mut world, Task { expires: Some(19 * S), ..Task::new(skill(), b"x") });
    world.restart_with_disk(0, &disk, 20 * S);
    world.run(20 * S);
    assert_one_result(&mut world, id, &end);
}

#[test]
fn a_member_that_was_restored_alone_asks_the_keepers_that_it_meets_later() {
    for seed in 1..=5 {
        let mut world = World::new(seed, 3, 0);
        let (id, end, disk) = done_without_its_origin(&mut world, Task::new(skill(), b"x"));
        world.lab.network.reaches = Box::new(|from, to| from != 0 && to != 0);
        world.start(0, 0);
        world.with(0, |tasks, node, now| tasks.restore(node, now, 20 * S, &disk)).unwrap();
        world.run(8 * S);
        world.lab.network.reaches = Box::new(|_, _| true);
        world.deaf.set(Some(0));
        while world.with(0, |_, node, _| node.members().live()) < 3 {
            world.run(S / 100);
        }
        work(&mut world, 0);
        world.run(S);
        world.deaf.set(None);
        world.run(20 * S);
        assert_one_result(&mut world, id, &end);
    }
}

#[test]
fn restored_tasks_start_although_a_live_keeper_stays_silent() {
    let mut world = World::new(1, 3, 0);
    (0..100).for_each(|_| _ = world.submit(0, S / 100));
    world.run(S);
    let disk = world.with(0, |tasks, _, now| tasks.save(now));
    world.crash(0);
    world.lab.network.reaches = Box::new(|from, to| from + to != 2);
    world.restart_with_disk(0, &disk, S);
    assert!(world.finish(90 * S), "{}", world.explain(0));
}

#[test]
fn a_member_with_a_restored_store_sees_the_workers_that_exist() {
    let mut world = World::new(1, 2, 1);
    world.restart_with_store(0);
    world.run(5 * S);
    let workers = |world: &mut World, member| {
        world.with(member, |tasks, _, _| tasks.workers().map(|(id, ..)| id).collect::<Vec<_>>())
    };
    (0..2).for_each(|member| assert_eq!(workers(&mut world, member), [world.lab.id(1)], "at member {member}"));
    world.submit(0, S);
    assert!(world.finish(3 * S));
}

#[test]
fn a_worker_takes_a_task_that_was_offered_before_its_seat_was_back() {
    for seed in 1..=10 {
        let mut world = World::new(seed, 3, 0);
        work(&mut world, 1);
        world.run(5 * S);
        world.crash(1);
        world.start(1, 0);
        while world.with(0, |_, node, _| node.members().iter().all(|member| member.generation == 1)) {
            world.run(S / 1000);
        }
        world.submit(0, S);
        world.run(S);
        work(&mut world, 1);
        assert!(world.finish(3 * S), "seed {seed}");
    }
}

#[test]
fn a_worker_that_restarts_with_a_lower_generation_reports_its_failures() {
    let mut world = World::new(1, 3, 0);
    for life in [100, 5] {
        world.crash(1);
        world.lives.insert(1, life);
        world.start(1, 1);
        world.run(20 * S);
    }
    assert!(world.with(1, |_, node, _| node.identity().generation) > 100);
    world.broken.insert(1);
    world.submit(0, S);
    assert!(world.finish(10 * S), "{}", world.explain(0));
    assert!(matches!(world.jobs[0].ended, Some((_, Outcome::Failed))));
}

#[test]
fn a_lower_limit_of_memory_refuses_new_tasks_and_keeps_the_saved_ones() {
    let mut world = World::new(1, 1, 0);
    let jobs: Vec<usize> = (0..20).map(|_| world.submit(0, S)).collect();
    let ids: Vec<TaskId> = jobs.iter().map(|job| world.id(*job)).collect();
    world.with(0, |tasks, node, now| {
        let disk = tasks.save(now);
        *tasks = Tasks::new(node, TasksConfig { max_bytes: 2000, ..TasksConfig::default() });
        tasks.restore(node, now, S, &disk).expect("the disk is well");
        assert!(ids.iter().all(|id| tasks.get(*id).is_some()));
        assert!(tasks.submit(node, now, Task::new(skill(), b"")).is_err());
    });
}
