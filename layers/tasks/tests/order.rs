//! The order in which tasks are assigned to a worker process.

use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, PoolState, PoolWorker, Task};

use crate::cluster::{Cluster, S};

const SKILLS: [&str; 2] = ["mail", "report"];

/// Connects a process with a worker for each skill.
fn connect(cluster: &mut Cluster, member: usize, slots: u16) -> u64 {
    let mut state = PoolState::default();
    state.slots = Some(slots);
    for (number, skill) in (0..).zip(SKILLS) {
        let mut worker = PoolWorker::default();
        worker.skills = vec![skill.parse().unwrap()];
        worker.slots = slots;
        state.workers.insert(number, worker);
    }
    cluster.with(member, |tasks, node, now| {
        let pool = tasks.open_pool(false).unwrap();
        tasks.update_pool(node, now, pool, &state).unwrap();
        pool
    })
}

fn task(skill: usize, priority: u8) -> Task {
    Task { priority, ..Task::new(SKILLS[skill].parse().unwrap(), b"") }
}

#[test]
fn priority_holds_across_owners_and_skills() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(seed, 3, 0);
        connect(&mut cluster, 0, 1);
        cluster.submit_task(0, 10 * S, task(0, 0));
        cluster.run(S);
        let mut jobs = Vec::new();
        for _ in 0..30 {
            let [owner, skill, priority] = [3, 2, 4].map(|bound| cluster.world.below(bound));
            jobs.push((cluster.submit_task(owner, S, task(skill, priority as u8)), priority));
            cluster.run(S / 10);
        }
        assert!(cluster.finish(60 * S));
        jobs.sort_by_key(|(job, _)| cluster.jobs[*job].starts[0].1);
        assert!(jobs.is_sorted_by(|a, b| a.1 >= b.1), "seed {seed}: {jobs:?}");
    }
}

fn crash_process(cluster: &mut Cluster, pool: u64) {
    cluster.with(0, |tasks, node, now| tasks.close_pool(node, now, pool)).unwrap();
    // The alarms of the aborted runs must expire, or they would end the next attempts.
    cluster.run(10 * S);
}

/// Crashes a process with 24 tasks several times, and connects another one at member 1.
fn after_crashes(crashes: usize, owners: &[usize]) -> Cluster {
    let mut cluster = Cluster::new(1, 3, 0);
    for &owner in owners.iter().cycle().take(24) {
        cluster.submit_task(owner, 10 * S, Task { retries: 1, ..task(0, 0) });
    }
    for _ in 0..crashes {
        let pool = connect(&mut cluster, 0, 32);
        cluster.run(5 * S);
        crash_process(&mut cluster, pool);
    }
    connect(&mut cluster, 1, 32);
    cluster.run(3 * S);
    cluster
}

#[test]
fn tasks_are_retried_in_parallel_after_their_first_crash() {
    assert_eq!(after_crashes(1, &[0, 1, 2]).running_at(1).len(), 24);
}

#[test]
fn two_crashes_use_up_no_attempt() {
    for owner in [1, 2] {
        let mut cluster = after_crashes(2, &[owner]);
        let id = cluster.id(0);
        assert_eq!(cluster.with(1, |tasks, _, _| tasks.attempt(id)), Some(1));
        assert!(cluster.finish(260 * S));
        assert!(cluster.jobs.iter().all(|job| matches!(job.ended, Some((_, Outcome::Done)))));
    }
}

#[test]
fn tasks_run_one_at_a_time_after_two_crashes_without_blocking_new_tasks() {
    let mut cluster = after_crashes(2, &[2]);
    let fresh = cluster.submit_task(2, S, task(0, 0));
    cluster.run(3 * S);
    assert_eq!(cluster.jobs[fresh].results, 1);
    assert_eq!(cluster.most_at_once[&1], 2);
}

#[test]
fn a_task_that_always_crashes_never_uses_up_the_last_attempt_of_another() {
    for seed in 0..8 {
        let mut cluster = Cluster::new(seed, 3, 0);
        let mut pool = connect(&mut cluster, 0, 8);
        for _ in 0..6 {
            let [owner, skill, retries] = [3, 2, 5].map(|bound| cluster.world.below(bound));
            cluster.submit_task(owner, 8 * S, Task { retries: 1 + retries as u8, ..task(skill, 0) });
        }
        let culprit = cluster.world.below(6);
        cluster.run(2 * S);

        let mut crashes = 0;
        let deadline = cluster.world.now() + 600 * S;
        while !cluster.finish(S) {
            assert!(cluster.world.now() < deadline, "seed {seed}");
            if cluster.jobs[culprit].starts.len() > crashes {
                crashes += 1;
                crash_process(&mut cluster, pool);
                pool = connect(&mut cluster, 0, 8);
            }
        }
        for (index, job) in cluster.jobs.iter().enumerate() {
            let expected = if index == culprit { Outcome::Lost } else { Outcome::Done };
            assert_eq!(job.ended.unwrap().1, expected, "seed {seed}: {job:?}");
            assert!(index == culprit || job.starts.len() <= 4, "seed {seed}: {job:?}");
        }
    }
}
