//! Owners that leave while their tasks are about to start.

use crate::world::{MS, S, World, skill};
use gossip_tasks::Task;

#[test]
fn a_task_that_needs_a_permit_starts_once_whenever_its_owner_leaves() {
    for step in 0..12 {
        let mut world = World::new(1, 4, 0);
        world.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
        world.run(3 * S);
        let job = world.submit_task(0, S, Task { retries: 0, needs_permit: true, ..Task::new(skill(), b"") });
        world.run(30 * MS * step);
        world.with(0, |tasks, node, now| tasks.leave(node, now));
        let end = world.lab.now() + 3 * S;
        while !world.with(0, |tasks, _, _| tasks.is_settled()) && world.lab.now() < end {
            world.run(MS);
        }
        assert!(world.with(0, |tasks, _, _| tasks.owed().is_empty()), "step {step}");
        world.with(0, |_, node, now| node.leave(now));
        world.run(S);
        world.crash(0);
        world.run(15 * S);
        assert_eq!((world.jobs[job].starts.len(), world.jobs[job].results), (1, 1), "step {step}");
    }
}
