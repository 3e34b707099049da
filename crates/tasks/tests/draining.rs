//! Owners that leave while their tasks are about to start.

use crate::cluster::{Cluster, MS, S, skill};
use gossip_sim::world::Application;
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
