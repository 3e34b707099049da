//! Failed tasks are retried with exponential backoff.

use crate::cluster::{Cluster, S, skill};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, Task};

#[test]
fn retries_wait_longer_each_time_up_to_a_minute() {
    let mut cluster = Cluster::new(1, 1, 1);
    cluster.broken.insert(0);
    let job = cluster.submit_task(0, S / 100, Task { retries: 9, ..Task::new(skill(), b"x") });
    cluster.run(400 * S);
    let Some((_, Outcome::Failed)) = cluster.jobs[job].ended else { panic!("{}", cluster.explain(job)) };
    let starts = &cluster.jobs[job].starts;
    assert_eq!(starts.len(), 10);
    for (pair, least) in starts.windows(2).zip([0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 60.0, 60.0]) {
        let pause = pair[1].1.since(pair[0].1).as_secs_f64();
        assert!((least..least * 1.25 + 0.2).contains(&pause), "{pause} s instead of {least} s");
    }
}

#[test]
fn a_pause_holds_up_no_other_task_and_ends_with_a_cancellation() {
    let mut cluster = Cluster::new(1, 1, 1);
    cluster.broken.insert(0);
    let paused = cluster.submit(0, S / 100);
    cluster.run(S / 5);
    let id = cluster.id(paused);
    assert!(cluster.with(0, |tasks, _, now| tasks.retry_at(id).is_some_and(|at| at > now) && tasks.why(id).is_none()));
    cluster.broken.clear();
    let other = cluster.submit(0, S / 100);
    cluster.run(S / 10);
    assert!(matches!(cluster.jobs[other].ended, Some((_, Outcome::Done))));
    cluster.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    assert_eq!(cluster.with(0, |tasks, _, _| tasks.retry_at(id)), None);
    cluster.run(5 * S);
    assert_eq!(cluster.jobs[paused].starts.len(), 1);
}

#[test]
fn the_default_retries_outlast_an_outage_of_four_minutes() {
    let mut cluster = Cluster::new(1, 1, 1);
    cluster.broken.insert(0);
    let job = cluster.submit_task(0, S / 100, Task::new(skill(), b"x"));
    cluster.run(240 * S);
    cluster.broken.clear();
    assert!(cluster.finish(80 * S));
    assert_eq!(cluster.jobs[job].results, 1);
}
