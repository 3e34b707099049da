//! A partitioned member sees the others as down and takes over their tasks. The takeover must not harm those tasks.

use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, Task};

use crate::cluster::{Cluster, S, skill};

pub(crate) fn work(cluster: &mut Cluster, member: usize) {
    cluster.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 4)).expect("the map has room");
}

fn cut_off_member_2(cluster: &mut Cluster) {
    cluster.run(S);
    cluster.world.network.reaches = Box::new(|a, b| (a == 2) == (b == 2));
}

pub(crate) fn heal(cluster: &mut Cluster) {
    cluster.world.network.reaches = Box::new(|_, _| true);
    cluster.run(20 * S);
}

pub(crate) fn outcome_at(cluster: &mut Cluster, member: usize, job: usize) -> Option<Outcome> {
    let id = cluster.id(job);
    cluster.with(member, |tasks, _, _| tasks.get(id).expect("it keeps the task").outcome())
}

pub(crate) fn without_retries() -> Task {
    Task { retries: 0, ..Task::new(skill(), b"x") }
}

#[test]
fn failures_in_a_minority_consume_no_attempts() {
    let mut cluster = Cluster::new(1, 3, 0);
    let job = cluster.submit_task(0, S, Task { retries: 2, ..Task::new(skill(), b"x") });
    cut_off_member_2(&mut cluster);
    cluster.broken.insert(2);
    work(&mut cluster, 2);
    cluster.run(60 * S);
    assert_eq!((cluster.jobs[job].starts.len(), outcome_at(&mut cluster, 2, job)), (3, None));

    cluster.broken.clear();
    heal(&mut cluster);
    let id = cluster.id(job);
    assert_eq!(outcome_at(&mut cluster, 0, job), Some(Outcome::Done), "{}", cluster.explain(job));
    assert_eq!(cluster.with(0, |tasks, _, _| tasks.get(id).map(|record| record.starts)), Some(1));
}

#[test]
fn a_member_that_is_cut_off_neither_starts_nor_loses_a_task_without_retries() {
    let mut cluster = Cluster::new(1, 3, 0);
    let job = cluster.submit_task(0, S, without_retries());
    cut_off_member_2(&mut cluster);
    work(&mut cluster, 2);
    cluster.run(60 * S);
    let id = cluster.id(job);
    assert!(cluster.with(2, |tasks, _, _| tasks.is_held(id)));
    assert_eq!((cluster.jobs[job].starts.len(), outcome_at(&mut cluster, 2, job)), (0, None));

    heal(&mut cluster);
    assert_eq!((cluster.jobs[job].starts.len(), outcome_at(&mut cluster, 0, job)), (1, Some(Outcome::Done)));
}

#[test]
fn a_sole_survivor_decides_once_the_dead_are_removed() {
    let mut cluster = Cluster::new(1, 3, 0);
    let job = cluster.submit_task(0, S, without_retries());
    cluster.run(S);
    cluster.crash(0);
    cluster.crash(1);
    work(&mut cluster, 2);
    cluster.run(60 * S);
    assert_eq!(cluster.jobs[job].starts, []);

    for dead in [0, 1].map(|member| cluster.world.id(member)) {
        cluster.with(2, |_, node, now| node.force_leave(now, dead)).expect("it is down");
    }
    cluster.run(10 * S);
    assert_eq!(outcome_at(&mut cluster, 2, job), Some(Outcome::Done));
}

#[test]
fn success_overrides_failure_on_a_partitioned_origin() {
    let mut cluster = Cluster::new(1, 3, 0);
    let job = cluster.submit(2, S);
    cut_off_member_2(&mut cluster);
    cluster.broken.insert(2);
    (0..3).for_each(|member| work(&mut cluster, member));
    cluster.run(30 * S);
    assert_eq!(outcome_at(&mut cluster, 2, job), Some(Outcome::Failed));

    heal(&mut cluster);
    assert_eq!([0, 1, 2].map(|member| outcome_at(&mut cluster, member, job)), [Some(Outcome::Done); 3]);
}

#[test]
fn a_worker_keeps_its_result_for_as_long_as_it_is_cut_off() {
    let mut cluster = Cluster::new(1, 5, 0);
    let job = cluster.submit_task(0, 10 * S, without_retries());
    cluster.run(S);
    let id = cluster.id(job);
    let worker = (1..5).find(|member| cluster.with(*member, |tasks, _, _| tasks.get(id).is_none())).unwrap();
    work(&mut cluster, worker);
    cluster.run(3 * S);
    cluster.world.split_off([worker]);
    cluster.run(90 * S);

    heal(&mut cluster);
    assert_eq!(outcome_at(&mut cluster, 0, job), Some(Outcome::Done));
}

#[test]
fn an_owner_that_has_stood_still_gives_the_others_time_to_report() {
    let mut cluster = Cluster::new(1, 3, 0);
    let job = cluster.submit(0, S);
    cluster.run(S);
    let id = cluster.id(job);
    cluster.with(0, |tasks, node, now| {
        let later = now + 30 * S;
        tasks.work(node, later, &[skill()], 1).unwrap();
        gossip_core::Layer::handle_timeout(tasks, node, later);
        assert!(tasks.is_held(id));

        for second in 0..=3 {
            node.handle_timeout(later + second * S);
            gossip_core::Layer::handle_timeout(tasks, node, later + second * S);
        }
        assert!(tasks.is_running(id));
    });
}
