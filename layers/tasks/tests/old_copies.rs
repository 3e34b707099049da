//! Task replicas restored from disk, which may be stale and whose age depends on a single member's wall clock.

use gossip_core::kv::{Scope, WriteOptions};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Outcome, Task};

use crate::cluster::{Cluster, S, skill};
use crate::stand_ins::{outcome_at, without_retries, work};

/// Member 2 misses the cancellation of a task, and is the first to start after a stop of all.
fn early_starter() -> Cluster {
    let mut cluster = Cluster::with_disks(1, 3);
    let job = cluster.submit(0, S);
    cluster.run(S);
    cluster.stop(&[2]);
    let id = cluster.id(job);
    cluster.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    cluster.stop(&[0, 1]);
    cluster.start(2, 1);
    cluster.run(60 * S);
    assert!(cluster.with(2, |tasks, _, _| tasks.is_held(id)));
    cluster
}

#[test]
fn first_member_after_full_shutdown_starts_no_cancelled_task() {
    let mut cluster = early_starter();
    cluster.start(1, 1);
    cluster.run(20 * S);
    assert_eq!((cluster.jobs[0].starts.len(), outcome_at(&mut cluster, 2, 0)), (0, Some(Outcome::Cancelled)));
}

#[test]
fn the_wait_for_other_keepers_ends_after_ten_minutes_or_a_removal() {
    let mut cluster = early_starter();
    cluster.run(530 * S);
    assert_eq!(cluster.jobs[0].results, 0);
    cluster.run(20 * S);
    assert_eq!(cluster.jobs[0].results, 1);

    let mut cluster = early_starter();
    let origin = cluster.world.id(0);
    cluster.with(2, |_, node, now| node.force_leave(now, origin)).unwrap();
    cluster.run(5 * S);
    assert_eq!(cluster.jobs[0].results, 1);
}

#[test]
fn one_incorrect_clock_neither_starts_nor_expires_tasks() {
    for (stopped, network_delay) in [(&[0][..], 0), (&[0], 20), (&[0, 1, 2], 0)] {
        let mut cluster = Cluster::with_disks(1, 3);
        let mut extras = Extras::default();
        extras.set_delay(100 * S);
        cluster.submit_with(0, S, Task::new(skill(), b""), extras);
        cluster.submit_task(0, S, Task { expires: Some(100 * S), ..Task::new("other".parse().unwrap(), b"") });
        let options = WriteOptions { expires: Some(100 * S), ..WriteOptions::default() };
        cluster.with(0, |_, node, now| node.kv_mut(now).set_with(Scope::Shared, b"k", b"v", &options)).unwrap();
        cluster.run(2 * S);
        cluster.stop(stopped);

        stopped[1..].iter().for_each(|member| cluster.start(*member, 0));
        let mut settings = cluster.world.settings(0);
        settings.unix_ms += 7_200_000;
        cluster.world.split_off([0]);
        cluster.start_with(0, 1, settings);
        cluster.run(network_delay * S);
        cluster.world.heal();

        let state = |cluster: &mut Cluster| {
            let has_key = cluster.with(1, |_, node, _| node.kv().get(Scope::Shared, b"k").is_some());
            (outcome_at(cluster, 1, 0), outcome_at(cluster, 1, 1), has_key)
        };
        cluster.run(60 * S);
        assert_eq!(state(&mut cluster), (None, None, true), "{stopped:?}, {network_delay}");
        cluster.run(50 * S);
        assert_eq!(state(&mut cluster), (Some(Outcome::Done), Some(Outcome::Expired), false));
    }
}

#[test]
fn the_tasks_of_an_origin_in_a_crash_loop_run() {
    let mut cluster = Cluster::with_disks(1, 3);
    let job = cluster.submit(0, S);
    cluster.run(S);
    cluster.crash(0);
    work(&mut cluster, 1);
    for _ in 0..3 {
        cluster.run(2 * S);
        cluster.start(0, 0);
        cluster.run(4 * S);
        cluster.crash(0);
    }
    assert_eq!(outcome_at(&mut cluster, 1, job), Some(Outcome::Done));
}

#[test]
fn a_majority_that_has_stopped_first_does_not_repeat_a_task_without_retries() {
    let mut cluster = Cluster::with_disks(1, 3);
    let job = cluster.submit_task(0, S, without_retries());
    cluster.run(S);
    cluster.stop(&[0, 1]);
    work(&mut cluster, 2);
    cluster.run(10 * S);
    assert_eq!(cluster.jobs[job].results, 1);
    cluster.stop(&[2]);

    (0..2).for_each(|member| cluster.start(member, 1));
    cluster.run(40 * S);
    let problems = cluster.world.with_member(0, |services, node, now| services.problems(node, now));
    assert!(problems.iter().any(|problem| problem.kind.name() == "tasks_held"), "{problems:?}");
    cluster.start(2, 1);
    cluster.run(10 * S);
    assert_eq!((cluster.jobs[job].starts.len(), outcome_at(&mut cluster, 0, job)), (1, Some(Outcome::Done)));
}
