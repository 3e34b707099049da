//! Members that restart, with or without their disk.

use crate::cluster::{Cluster, S, skill};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, State, Task, TaskId, Tasks, TasksConfig};

fn state(cluster: &mut Cluster, member: usize, id: TaskId) -> Option<State> {
    cluster.with(member, |tasks, _, _| tasks.get(id).map(|record| record.state.clone()))
}

fn work(cluster: &mut Cluster, member: usize) -> u64 {
    cluster.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).expect("the map has room")
}

/// Member 0 submits a task and crashes. Member 1 does it. Returns the task, its end, and the old disk of member 0.
fn done_without_its_origin(cluster: &mut Cluster, task: Task) -> (TaskId, State, Vec<u8>) {
    let job = cluster.submit_task(0, S, task);
    cluster.run(S);
    let disk = cluster.with(0, |tasks, _, now| tasks.save(now));
    cluster.crash(0);
    work(cluster, 1);
    cluster.run(20 * S);
    let id = cluster.id(job);
    let end = state(cluster, 1, id).expect("member 1 keeps the task");
    assert!(matches!(end, State::Ended { outcome: Outcome::Done, .. }), "{}", cluster.explain(job));
    (id, end, disk)
}

fn assert_one_result(cluster: &mut Cluster, id: TaskId, end: &State) {
    assert_eq!(cluster.jobs[0].starts.len(), 1, "{}", cluster.explain(0));
    (0..3).for_each(|member| assert_eq!(state(cluster, member, id).as_ref(), Some(end), "at member {member}"));
}

#[test]
fn a_late_restore_keeps_the_result_that_has_arrived() {
    let mut cluster = Cluster::new(1, 3, 0);
    let (id, end, disk) = done_without_its_origin(&mut cluster, Task::new(skill(), b"x"));
    cluster.start(0, 1);
    cluster.run(S);
    assert_eq!(state(&mut cluster, 0, id).as_ref(), Some(&end));
    cluster.with(0, |tasks, node, now| tasks.restore(node, now, 20 * S, &disk)).unwrap();
    assert_eq!(state(&mut cluster, 0, id).as_ref(), Some(&end));
    cluster.run(20 * S);
    assert_one_result(&mut cluster, id, &end);
}

#[test]
fn saved_changes_replace_what_was_restored_before_them() {
    let mut cluster = Cluster::new(1, 1, 0);
    let job = cluster.submit(0, S);
    let snapshot = cluster.with(0, |tasks, _, now| tasks.save(now));
    let id = cluster.id(job);
    let changes = cluster.with(0, |tasks, node, now| {
        tasks.track_changes();
        tasks.cancel(node, now, id);
        tasks.save_changes(now).expect("the task has changed")
    });
    cluster.crash(0);
    cluster.restart_with_disk(0, &snapshot, S);
    cluster.with(0, |tasks, node, now| tasks.restore(node, now, S, &changes)).unwrap();
    cluster.run(20 * S);
    assert!(matches!(state(&mut cluster, 0, id), Some(State::Ended { outcome: Outcome::Cancelled, .. })));
    assert_eq!(cluster.jobs[job].starts, []);
}

#[test]
fn a_restored_task_waits_for_the_copies_of_its_keepers() {
    let mut cluster = Cluster::new(1, 3, 0);
    let (id, end, disk) = done_without_its_origin(&mut cluster, Task::new(skill(), b"x"));
    // The keepers are alive, but their copies do not arrive for a while.
    cluster.drop_copies(0);
    cluster.restart_with_disk(0, &disk, 20 * S);
    cluster.run(S);
    cluster.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    cluster.run(9 * S);
    cluster.accept_copies(0);
    cluster.run(20 * S);
    assert_one_result(&mut cluster, id, &end);
}

#[test]
fn a_restored_task_does_not_expire_if_it_was_done_in_time() {
    let mut cluster = Cluster::new(1, 3, 0);
    let (id, end, disk) =
        done_without_its_origin(&mut cluster, Task { expires: Some(19 * S), ..Task::new(skill(), b"x") });
    cluster.restart_with_disk(0, &disk, 20 * S);
    cluster.run(20 * S);
    assert_one_result(&mut cluster, id, &end);
}

#[test]
fn a_member_that_was_restored_alone_asks_the_keepers_that_it_meets_later() {
    for seed in 1..=5 {
        let mut cluster = Cluster::new(seed, 3, 0);
        let (id, end, disk) = done_without_its_origin(&mut cluster, Task::new(skill(), b"x"));
        cluster.world.split_off([0]);
        cluster.start(0, 0);
        cluster.with(0, |tasks, node, now| tasks.restore(node, now, 20 * S, &disk)).unwrap();
        cluster.run(8 * S);
        cluster.world.heal();
        cluster.drop_copies(0);
        while cluster.with(0, |_, node, _| node.members().live()) < 3 {
            cluster.run(S / 100);
        }
        work(&mut cluster, 0);
        cluster.run(S);
        cluster.accept_copies(0);
        cluster.run(20 * S);
        assert_one_result(&mut cluster, id, &end);
    }
}

#[test]
fn restored_tasks_start_although_a_live_keeper_stays_silent() {
    let mut cluster = Cluster::new(1, 3, 0);
    (0..100).for_each(|_| _ = cluster.submit(0, S / 100));
    cluster.run(S);
    let disk = cluster.with(0, |tasks, _, now| tasks.save(now));
    cluster.crash(0);
    cluster.world.network.reaches = Box::new(|from, to| from + to != 2);
    cluster.restart_with_disk(0, &disk, S);
    assert!(cluster.finish(90 * S), "{}", cluster.explain(0));
}

#[test]
fn a_member_with_a_restored_store_sees_the_workers_that_exist() {
    let mut cluster = Cluster::new(1, 2, 1);
    cluster.restart_with_store(0);
    cluster.run(5 * S);
    let workers = |cluster: &mut Cluster, member| {
        cluster.with(member, |tasks, _, _| tasks.workers().map(|(id, ..)| id).collect::<Vec<_>>())
    };
    (0..2).for_each(|member| assert_eq!(workers(&mut cluster, member), [cluster.world.id(1)], "at member {member}"));
    cluster.submit(0, S);
    assert!(cluster.finish(3 * S));
}

#[test]
fn a_worker_takes_a_task_that_was_offered_before_its_seat_was_back() {
    for seed in 1..=10 {
        let mut cluster = Cluster::new(seed, 3, 0);
        work(&mut cluster, 1);
        cluster.run(5 * S);
        cluster.crash(1);
        cluster.start(1, 0);
        while cluster.with(0, |_, node, _| node.members().iter().all(|member| member.generation == 1)) {
            cluster.run(S / 1000);
        }
        cluster.submit(0, S);
        cluster.run(S);
        work(&mut cluster, 1);
        assert!(cluster.finish(3 * S), "seed {seed}");
    }
}

#[test]
fn a_worker_that_restarts_with_a_lower_generation_reports_its_failures() {
    let mut cluster = Cluster::new(1, 3, 0);
    for generation in [101, 6] {
        cluster.crash(1);
        let mut settings = cluster.world.settings(1);
        settings.generation = generation;
        cluster.start_with(1, 1, settings);
        cluster.run(20 * S);
    }
    assert!(cluster.with(1, |_, node, _| node.identity().generation) > 100);
    cluster.broken.insert(1);
    cluster.submit(0, S);
    assert!(cluster.finish(10 * S), "{}", cluster.explain(0));
    assert!(matches!(cluster.jobs[0].ended, Some((_, Outcome::Failed))));
}

#[test]
fn a_lower_limit_of_memory_refuses_new_tasks_and_keeps_the_saved_ones() {
    let mut cluster = Cluster::new(1, 1, 0);
    let jobs: Vec<usize> = (0..20).map(|_| cluster.submit(0, S)).collect();
    let ids: Vec<TaskId> = jobs.iter().map(|job| cluster.id(*job)).collect();
    cluster.with(0, |tasks, node, now| {
        let disk = tasks.save(now);
        *tasks = Tasks::new(node, TasksConfig { max_bytes: 2000, ..TasksConfig::default() });
        tasks.restore(node, now, S, &disk).expect("the disk is well");
        assert!(ids.iter().all(|id| tasks.get(*id).is_some()));
        assert!(tasks.submit(node, now, Task::new(skill(), b"")).is_err());
    });
}
