//! The order in which a process gets its tasks.

use gossip_sim::world::Application;
use gossip_tasks::{PoolState, PoolWorker, Task};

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

#[test]
fn a_process_runs_the_tasks_of_a_crash_one_at_a_time_and_others_beside_them() {
    let mut cluster = Cluster::new(1, 3, 0);
    let pool = connect(&mut cluster, 0, 8);
    (0..6).for_each(|job| _ = cluster.submit_task(job % 3, 10 * S, task(job / 3, 0)));
    cluster.run(5 * S);
    cluster.with(0, |tasks, node, now| tasks.close_pool(node, now, pool)).unwrap();
    cluster.run(10 * S);

    connect(&mut cluster, 1, 8);
    cluster.run(3 * S);
    let fresh = cluster.submit_task(2, S, task(0, 0));
    cluster.run(3 * S);
    assert_eq!(cluster.jobs[fresh].results, 1);
    assert!(cluster.finish(60 * S));
    assert_eq!(cluster.most_at_once[&1], 2);
}
