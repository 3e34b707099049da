//! A task never starts before the delay set by its submitter or last worker has elapsed, even if its owner changes.

use std::time::Duration;

use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Outcome, Retry, State, Task};

use crate::cluster::{Cluster, S, skill};

fn submit(cluster: &mut Cluster, delay: Duration, task: Task) -> usize {
    let mut extras = Extras::default();
    extras.set_delay(delay);
    cluster.submit_with(0, S, task, extras)
}

/// The seconds from a job's submission to each of its starts.
fn starts(cluster: &Cluster, job: usize) -> Vec<u64> {
    let job = &cluster.jobs[job];
    job.starts.iter().map(|(_, at)| at.since(job.at).as_secs()).collect()
}

/// Lets the first run of a long task fail with a wish.
fn fail(cluster: &mut Cluster, retry: Retry) -> usize {
    let job = cluster.submit(0, 1000 * S);
    cluster.run(S);
    let id = cluster.id(job);
    cluster.with(cluster.jobs[job].starts[0].0, |tasks, node, now| {
        tasks.set_retry(id, retry);
        tasks.end(node, now, id, Err(b"status 429"));
    });
    cluster.run(S);
    job
}

#[test]
fn a_delay_holds_up_no_other_task_and_the_expiry_follows_it() {
    let mut cluster = Cluster::new(1, 3, 1);
    let delayed = submit(&mut cluster, 100 * S, Task { expires: Some(5 * S), ..Task::new(skill(), b"x") });
    let other = cluster.submit(0, S);
    cluster.run(50 * S);
    assert_eq!(cluster.with(0, |tasks, _, now| tasks.lack_of_workers(now)), None);
    cluster.run(60 * S);
    assert_eq!([delayed, other].map(|job| starts(&cluster, job)), [[100], [0]]);
}

#[test]
fn a_delay_survives_a_takeover_even_without_retries() {
    for retries in [0, 2] {
        let mut cluster = Cluster::new(2, 4, 1);
        let job = submit(&mut cluster, 100 * S, Task { retries, ..Task::new(skill(), b"x") });
        cluster.run(20 * S);
        cluster.crash(0);
        cluster.run(100 * S);
        assert_eq!(starts(&cluster, job), [100], "{}", cluster.explain(job));
    }
}

#[test]
fn a_delay_runs_on_while_its_member_is_off() {
    for (absent, start) in [(30, 100), (500, 525)] {
        let mut cluster = Cluster::new(3, 1, 1);
        let job = submit(&mut cluster, 100 * S, Task::new(skill(), b"x"));
        cluster.run(20 * S);
        let disk = cluster.with(0, |tasks, _, now| tasks.save(now));
        cluster.crash(0);
        cluster.run(absent * S);
        cluster.restart_with_disk(0, &disk, absent * S);
        cluster.run(100 * S);
        assert_eq!(starts(&cluster, job), [start]);
    }
}

#[test]
fn a_later_retry_survives_a_takeover_and_blames_no_worker() {
    let mut cluster = Cluster::new(4, 4, 1);
    let job = fail(&mut cluster, Retry::After(200 * S));
    assert!(cluster.with(0, |tasks, _, _| tasks.workers().all(|(.., evidence)| evidence.failed() == 0)));
    cluster.crash(0);
    cluster.run(300 * S);
    assert_eq!(starts(&cluster, job), [0, 201]);
}

#[test]
fn a_worker_can_refuse_further_tries() {
    let mut cluster = Cluster::new(5, 3, 1);
    let job = fail(&mut cluster, Retry::Never);
    let id = cluster.id(job);
    let state = cluster.with(0, |tasks, _, _| tasks.get(id).unwrap().state.clone());
    assert!(matches!(state, State::Ended { outcome: Outcome::Failed, result, .. } if *result == *b"status 429"));
    for keeper in [1, 2] {
        assert_eq!(cluster.with(keeper, |tasks, _, _| tasks.get(id).unwrap().starts), 1, "the copies count the try");
    }
}
