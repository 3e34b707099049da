//! A task starts no sooner than its submitter or its last worker has said, whoever owns it by then.

use std::time::Duration;

use gossip_tasks::{Extras, Outcome, Retry, State, Task};

use crate::world::{S, World, skill};

fn submit(world: &mut World, delay: Duration, task: Task) -> usize {
    let mut extras = Extras::default();
    extras.set_delay(delay);
    world.submit_with(0, S, task, extras)
}

/// The seconds from a job's submission to each of its starts.
fn starts(world: &World, job: usize) -> Vec<u64> {
    let job = &world.jobs[job];
    job.starts.iter().map(|(_, at)| at.since(job.at).as_secs()).collect()
}

/// Lets the first run of a long task fail with a wish.
fn fail(world: &mut World, retry: Retry) -> usize {
    let job = world.submit(0, 1000 * S);
    world.run(S);
    let id = world.id(job);
    world.with(world.jobs[job].starts[0].0, |tasks, node, now| {
        tasks.set_retry(id, retry);
        tasks.end(node, now, id, Err(b"status 429"));
    });
    world.run(S);
    job
}

#[test]
fn a_delay_holds_up_no_other_task_and_the_expiry_follows_it() {
    let mut world = World::new(1, 3, 1);
    let delayed = submit(&mut world, 100 * S, Task { expires: Some(5 * S), ..Task::new(skill(), b"x") });
    let other = world.submit(0, S);
    world.run(50 * S);
    assert_eq!(world.with(0, |tasks, _, now| tasks.lack_of_workers(now)), None);
    world.run(60 * S);
    assert_eq!([delayed, other].map(|job| starts(&world, job)), [[100], [0]]);
}

#[test]
fn a_delay_survives_a_takeover_even_without_retries() {
    for retries in [0, 2] {
        let mut world = World::new(2, 4, 1);
        let job = submit(&mut world, 100 * S, Task { retries, ..Task::new(skill(), b"x") });
        world.run(20 * S);
        world.crash(0);
        world.run(100 * S);
        assert_eq!(starts(&world, job), [100], "{}", world.explain(job));
    }
}

#[test]
fn a_delay_runs_on_while_its_member_is_off() {
    for (absent, start) in [(30, 100), (500, 525)] {
        let mut world = World::new(3, 1, 1);
        let job = submit(&mut world, 100 * S, Task::new(skill(), b"x"));
        world.run(20 * S);
        let disk = world.with(0, |tasks, _, now| tasks.save(now));
        world.crash(0);
        world.run(absent * S);
        world.restart_with_disk(0, &disk, absent * S);
        world.run(100 * S);
        assert_eq!(starts(&world, job), [start]);
    }
}

#[test]
fn a_later_retry_survives_a_takeover_and_blames_no_worker() {
    let mut world = World::new(4, 4, 1);
    let job = fail(&mut world, Retry::After(200 * S));
    assert!(world.with(0, |tasks, _, _| tasks.workers().all(|(.., evidence)| evidence.failed() == 0)));
    world.crash(0);
    world.run(300 * S);
    assert_eq!(starts(&world, job), [0, 201]);
}

#[test]
fn a_worker_can_refuse_further_tries() {
    let mut world = World::new(5, 3, 1);
    let job = fail(&mut world, Retry::Never);
    let id = world.id(job);
    let state = world.with(0, |tasks, _, _| tasks.get(id).unwrap().state.clone());
    assert!(matches!(state, State::Ended { outcome: Outcome::Failed, result, .. } if *result == *b"status 429"));
    for keeper in [1, 2] {
        assert_eq!(world.with(keeper, |tasks, _, _| tasks.get(id).unwrap().starts), 1, "the copies count the try");
    }
}
