//! Reserving a single task, which counts as started only once the worker accepts it.

use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, Task};

use crate::cluster::{Cluster, S, skill};

#[test]
fn a_reserved_task_keeps_its_try_until_it_is_accepted_and_no_second_one_is_taken() {
    for worker in [0, 1] {
        let mut cluster = Cluster::new(1, 3, 0);
        let task = || Task { retries: 0, ..Task::new(skill(), b"") };
        let jobs = [1000 * S, S, S].map(|takes| cluster.submit_task(0, takes, task()));
        let first = cluster.id(jobs[0]);
        for accepts in [false, false, false, false, true] {
            let seat = cluster.with(worker, |tasks, node, now| tasks.reserve(node, now, &[skill()])).unwrap();
            cluster.run(3 * S);
            assert!(cluster.with(worker, |tasks, _, _| tasks.is_running(first)), "at {worker}");
            if accepts {
                cluster.with(worker, |tasks, _, _| tasks.accept(first));
            }
            cluster.with(worker, |tasks, node, now| tasks.stop_work(node, now, seat)).unwrap();
            cluster.run(S);
        }
        cluster.with(worker, |tasks, node, now| tasks.reserve(node, now, &[skill()])).unwrap();
        cluster.run(10 * S);
        let outcomes = jobs.map(|job| cluster.jobs[job].ended.map(|(_, outcome)| outcome));
        assert_eq!(outcomes, [Some(Outcome::Lost), Some(Outcome::Done), None]);
        assert_eq!(cluster.jobs[jobs[2]].starts, []);
    }
}

#[test]
fn a_worker_on_standby_counts_as_busy_until_it_reserves() {
    let mut cluster = Cluster::new(1, 2, 0);
    cluster.with(1, |tasks, node, now| tasks.stand_by(node, now, &[skill()]).unwrap());
    let job = cluster.submit(0, S);
    cluster.run(20 * S);
    let id = cluster.id(job);
    assert_eq!(cluster.with(0, |tasks, _, _| tasks.why(id)), Some(gossip_tasks::Why::Busy { workers: 1 }));
    assert!(cluster.jobs[job].starts.is_empty());

    cluster.with(1, |tasks, node, now| tasks.reserve(node, now, &[skill()]).unwrap());
    cluster.run(S / 2);
    assert_eq!(cluster.jobs[job].starts.len(), 1);
}
