//! Runs that disappear with their process or their machine.

use gossip_core::{Instant, Node};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, Record, Task, TaskId, Tasks, TasksConfig};

use crate::budgets::alone;
use crate::cluster::{Cluster, S, skill};
use crate::stand_ins::work;

const LONG_RUN: u32 = 1000;

/// Lets a member start the only waiting task, and then kills the member.
fn lose_machine(cluster: &mut Cluster, member: usize) {
    work(cluster, member);
    cluster.wait(90 * S, |cluster| !cluster.running_at(member).is_empty());
    cluster.run(S);
    cluster.crash(member);
    cluster.run(15 * S);
}

fn record(cluster: &mut Cluster, member: usize, job: usize) -> Record {
    let id = cluster.id(job);
    cluster.with(member, |tasks, _, _| tasks.get(id).cloned()).expect("the member keeps the task")
}

#[test]
fn a_task_costs_at_most_three_machines_whatever_its_retries() {
    let mut cluster = Cluster::new(1, 5, 0);
    let job = cluster.submit_task(0, LONG_RUN * S, Task { retries: 255, ..Task::new(skill(), b"") });
    for (member, outcome) in [(1, None), (2, None), (3, Some(Outcome::Lost))] {
        lose_machine(&mut cluster, member);
        assert_eq!(record(&mut cluster, 0, job).outcome(), outcome);
    }
}

#[test]
fn failed_attempts_do_not_count_as_lost_machines() {
    let mut cluster = Cluster::new(1, 5, 0);
    let job = cluster.submit_task(0, LONG_RUN * S, Task::new(skill(), b""));
    cluster.broken.insert(1);
    work(&mut cluster, 1);
    cluster.wait(20 * S, |cluster| cluster.jobs[job].starts.len() == 4);
    cluster.run(S);
    cluster.stop(&[1]);

    [2, 3].into_iter().for_each(|member| lose_machine(&mut cluster, member));
    work(&mut cluster, 4);
    cluster.run(5 * S);
    assert_eq!(cluster.running_at(4), [job]);
}

#[test]
fn lost_machines_count_after_a_restart_but_not_for_a_resubmission() {
    let mut cluster = Cluster::with_disks(1, 1);
    let job = cluster.submit_task(0, LONG_RUN * S, Task::new(skill(), b""));
    for _ in 0..3 {
        lose_machine(&mut cluster, 0);
        cluster.start(0, 0);
    }
    cluster.run(30 * S);
    let lost = record(&mut cluster, 0, job);
    assert_eq!(lost.outcome(), Some(Outcome::Lost));

    let extras = lost.extras.for_retry_of(cluster.id(job));
    let retry = cluster.submit_with(0, LONG_RUN * S, lost.task, extras);
    lose_machine(&mut cluster, 0);
    cluster.start(0, 1);
    cluster.run(30 * S);
    assert_eq!(cluster.running_at(0), [retry]);
}

/// Starts the only waiting task on a new worker, which streams some output. Returns the worker.
fn stream(node: &mut Node<u64>, tasks: &mut Tasks, id: TaskId, output: &[u8]) -> u64 {
    let worker = tasks.work(node, Instant::ZERO, &[skill()], 1).unwrap();
    assert_eq!(tasks.part(node, Instant::ZERO, id, output), Some(output.len()));
    worker
}

#[test]
fn streamed_output_starts_again_after_a_run_that_did_not_count() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let id = tasks.submit(&mut node, Instant::ZERO, Task::new(skill(), b"")).unwrap();
    let crashing = stream(&mut node, &mut tasks, id, b"first");
    tasks.stop_work(&mut node, Instant::ZERO, crashing).unwrap();
    let stopping = stream(&mut node, &mut tasks, id, b"the second");
    assert_eq!((tasks.attempt(id), tasks.parts(id)), (Some(1), Some((2, &b"the second"[..]))));

    tasks.give_back(&mut node, Instant::ZERO, stopping).unwrap();
    stream(&mut node, &mut tasks, id, b"3rd");
    assert_eq!((tasks.attempt(id), tasks.parts(id)), (Some(1), Some((3, &b"3rd"[..]))));
}
