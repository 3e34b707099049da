//! Seats for a single task, which counts as started only once it is accepted.

use gossip_tasks::{Outcome, Task};

use crate::world::{S, World, skill};

#[test]
fn a_reserved_task_keeps_its_try_until_it_is_accepted_and_no_second_one_is_taken() {
    for worker in [0, 1] {
        let mut world = World::new(1, 3, 0);
        let task = || Task { retries: 0, ..Task::new(skill(), b"") };
        let jobs = [1000 * S, S, S].map(|takes| world.submit_task(0, takes, task()));
        let first = world.id(jobs[0]);
        for accepts in [false, false, false, false, true] {
            let seat = world.with(worker, |tasks, node, now| tasks.reserve(node, now, &[skill()])).unwrap();
            world.run(3 * S);
            assert!(world.with(worker, |tasks, _, _| tasks.is_running(first)), "at {worker}");
            if accepts {
                world.with(worker, |tasks, _, _| tasks.accept(first));
            }
            world.with(worker, |tasks, node, now| tasks.stop_work(node, now, seat)).unwrap();
            world.run(S);
        }
        world.with(worker, |tasks, node, now| tasks.reserve(node, now, &[skill()])).unwrap();
        world.run(10 * S);
        let outcomes = jobs.map(|job| world.jobs[job].ended.map(|(_, outcome)| outcome));
        assert_eq!(outcomes, [Some(Outcome::Lost), Some(Outcome::Done), None]);
        assert_eq!(world.jobs[jobs[2]].starts, []);
    }
}

#[test]
fn a_worker_on_standby_counts_as_busy_until_it_reserves() {
    let mut world = World::new(1, 2, 0);
    world.with(1, |tasks, node, now| tasks.stand_by(node, now, &[skill()]).unwrap());
    let job = world.submit(0, S);
    world.run(20 * S);
    let id = world.id(job);
    assert_eq!(world.with(0, |tasks, _, _| tasks.why(id)), Some(gossip_tasks::Why::Busy { workers: 1 }));
    assert!(world.jobs[job].starts.is_empty());

    world.with(1, |tasks, node, now| tasks.reserve(node, now, &[skill()]).unwrap());
    world.run(S / 2);
    assert_eq!(world.jobs[job].starts.len(), 1);
}
