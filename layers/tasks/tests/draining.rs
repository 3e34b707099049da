//! Owners that leave while their tasks are about to start.

use crate::cluster::{Cluster, MS, S, skill};
use crate::stand_ins::{without_retries, work};
use gossip_sim::internal::world::Application;
use gossip_tasks::Task;

#[test]
fn a_task_that_needs_a_permit_starts_once_whenever_its_owner_leaves() {
    for step in 0..12 {
        let mut cluster = Cluster::new(1, 4, 0);
        cluster.mocks_committee = true;
        cluster.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
        cluster.run(3 * S);
        let job = cluster.submit_task(0, S, Task { retries: 0, needs_permit: true, ..Task::new(skill(), b"") });
        cluster.run(30 * MS * step);
        cluster.with(0, |tasks, node, now| tasks.leave(node, now));
        let end = cluster.world.now() + 3 * S;
        while !cluster.with(0, |tasks, _, _| tasks.is_settled()) && cluster.world.now() < end {
            cluster.run(MS);
        }
        assert!(cluster.with(0, |tasks, _, _| tasks.owed().is_empty()), "step {step}");
        cluster.with(0, |_, node, now| node.leave(now));
        cluster.run(S);
        cluster.crash(0);
        cluster.run(15 * S);
        assert_eq!((cluster.jobs[job].starts.len(), cluster.jobs[job].results), (1, 1), "step {step}");
    }
}

#[test]
fn graceful_shutdown_consumes_no_task_attempts() {
    let mut cluster = Cluster::with_disks(1, 3);
    let job = cluster.submit_task(0, 100 * S, Task { retries: 1, ..Task::new(skill(), b"") });
    for turn in 0..6 {
        work(&mut cluster, turn % 3);
        cluster.run(10 * S);
        assert_eq!(cluster.jobs[job].starts.len(), turn + 1, "{}", cluster.explain(job));
        cluster.stop(&[turn % 3]);
        cluster.start(turn % 3, 0);
    }
}

#[test]
fn a_long_drain_lets_its_runs_end_and_holds_up_no_waiting_task() {
    let mut cluster = Cluster::new(1, 3, 0);
    cluster.start(3, 1);
    let long = cluster.submit(3, 30 * S);
    let short = cluster.submit_task(3, S, without_retries());
    cluster.run(2 * S);
    cluster.world.with_member(3, |services, _, _| services.set_drain_time(45 * S));
    cluster.world.stop(3);
    work(&mut cluster, 1);

    cluster.run(5 * S);
    assert_eq!(cluster.jobs[short].results, 1);
    cluster.run(27 * S);
    assert_eq!((cluster.jobs[long].starts.len(), cluster.jobs[long].results), (1, 1));
    assert!(!cluster.world.is_running(3));
}
