//! Health checks and metrics read indexes instead of scanning the records, so the two must always agree.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Needs, Outcome, Record, Skill, Stage, State, Task, TaskId, Tasks, Trouble};

use crate::cluster::{Cluster, MS, S, skill};

fn run_checked(cluster: &mut Cluster, members: &[usize], seconds: u32) {
    for step in 0..10 * seconds {
        cluster.run(S / 10);
        for member in members {
            cluster.with(*member, |tasks, node, now| {
                assert!(tasks.indexes_agree(), "member {member}, step {step}");
                check_lists(tasks);
                check_due(tasks, now, node.identity().id);
            });
        }
    }
}

fn check_lists(tasks: &Tasks) {
    let mut all: Vec<(TaskId, &Record)> = tasks.iter().chain(tasks.receipts()).collect();
    all.sort_by_key(|(id, record)| (record.has_ended().then_some(Reverse(record.since)), *id));
    for stage in [Stage::Waiting, Stage::Running, Stage::Ended(Outcome::Done), Stage::Ended(Outcome::Failed)] {
        let is_scanned = |record: &Record| Stage::of(record) == stage && record.task.skill == skill();
        let scanned: Vec<_> = all.iter().filter(|(_, record)| is_scanned(record)).map(|(id, _)| *id).collect();
        let listed = tasks.list(|class| class.stage == stage && *class.skill == skill());
        assert_eq!(listed.map(|(id, _)| id).collect::<Vec<_>>(), scanned);
    }
    assert_eq!(tasks.list(|_| true).count(), all.len());
    assert_eq!(tasks.counts_by_class().map(|(_, count)| count).sum::<usize>(), all.len());
}

fn check_due(tasks: &mut Tasks, now: Instant, origin: NodeId) {
    let add = |rows: &mut BTreeMap<Skill, (usize, Duration)>, skill: &Skill, count: usize, wait: Duration| {
        let row = rows.entry(skill.clone()).or_default();
        *row = (row.0 + count, row.1.max(wait));
    };
    let mut scanned = BTreeMap::new();
    for (id, record) in tasks.iter().filter(|(id, record)| id.origin.id == origin && record.state == State::Waiting) {
        if record.delay_left(now).is_zero() && tasks.retry_at(id) <= Some(now) {
            let overdue = tasks.age(now, id).unwrap() - record.extras.delay();
            let wait = if record.starts == 0 { overdue } else { overdue.min(now.since(record.since)) };
            add(&mut scanned, &record.task.skill, 1, wait);
        }
    }
    let mut indexed = BTreeMap::new();
    tasks.due_by_skill(now, origin).for_each(|(skill, count, wait)| add(&mut indexed, skill, count, wait));
    assert_eq!(indexed, scanned);
}

/// Submits a task that may be delayed, fail, or have no worker.
fn submit_random(cluster: &mut Cluster) {
    let mut is_chosen = || cluster.random(S) > S;
    let mut extras = Extras::default();
    let mut needs = Needs::default();
    needs.key = is_chosen().then(|| "k".into());
    needs.tags.extend(is_chosen().then(|| ("zone".into(), "mars".into())));
    extras.set_needs(&needs).unwrap();
    if is_chosen() {
        extras.set_delay(2500 * MS);
    }
    let skill = if is_chosen() { "other".parse().unwrap() } else { skill() };
    let always_fails = is_chosen();
    let job = cluster.submit_with(0, S, Task { retries: 2, ..Task::new(skill, b"x") }, extras);
    cluster.jobs[job].always_fails = always_fails;
}

#[test]
fn counts_and_lists_agree_with_a_scan_through_retries_and_a_restart() {
    for seed in 0..3 {
        let mut cluster = Cluster::with_disks(seed, 3);
        cluster.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
        for round in 0..12 {
            (0..4).for_each(|_| submit_random(&mut cluster));
            if round == 6 {
                cluster.crash(0);
                run_checked(&mut cluster, &[1, 2], 10 * seed as u32);
                cluster.start(0, 0);
            }
            run_checked(&mut cluster, &[0, 1, 2], 1);
        }
        run_checked(&mut cluster, &[0, 1, 2], 25);

        cluster.with(0, |tasks, _, now| {
            let stalled =
                tasks.iter().filter(|(id, it)| it.state == State::Waiting && tasks.candidates(*id).is_empty());
            let times: Vec<_> = stalled.map(|(_, record)| record.since).collect();
            let scanned = Trouble::NoWorker { tasks: times.len(), since: *times.iter().min().unwrap() };
            assert_eq!(tasks.lack_of_workers(now), Some(scanned), "seed {seed}");
        });
    }
}

#[test]
fn the_indexes_follow_delays_lost_copies_and_a_takeover() {
    let mut cluster = Cluster::new(1, 4, 1);
    cluster.world.network.loss = 0.1;
    for delay in 0..12_u32 {
        let mut extras = Extras::default();
        extras.set_delay(3 * delay * S);
        cluster.submit_with(0, 2 * S, Task::new(skill(), b"x"), extras);
        run_checked(&mut cluster, &[0, 1, 2, 3], 1);
    }
    cluster.crash(1);
    run_checked(&mut cluster, &[0, 2, 3], 15);
    cluster.crash(0);
    run_checked(&mut cluster, &[2, 3], 40);

    let done = cluster.with(2, |tasks, _, _| tasks.counts_by_skill().map(|(_, _, counts)| counts.done).sum::<usize>());
    assert_eq!(done, 12);
}

#[test]
fn a_task_whose_needs_no_worker_meets_is_reported_among_others() {
    let mut cluster = Cluster::new(1, 3, 1);
    for zone in [None, Some("mars")] {
        let mut needs = Needs::default();
        needs.key = Some("k".into());
        needs.tags.extend(zone.map(|zone| (String::from("zone"), String::from(zone))));
        let mut extras = Extras::default();
        extras.set_needs(&needs).unwrap();
        for _ in 0..3 {
            cluster.submit_with(0, 100 * S, Task::new(skill(), b"x"), extras.clone());
        }
    }
    cluster.run(12 * S);

    let trouble = cluster.with(0, |tasks, _, now| tasks.lack_of_workers(now));
    assert!(matches!(trouble, Some(Trouble::NoWorker { tasks: 3, .. })), "{trouble:?}");
}

#[test]
fn a_list_has_unfinished_tasks_first_and_then_the_latest_ends() {
    let mut cluster = Cluster::new(1, 1, 4);
    let jobs = [S, 100 * S, 3 * S, 100 * S].map(|takes| cluster.submit(0, takes));
    cluster.submit_task(0, S, Task::new("other".parse().unwrap(), b"x"));
    cluster.run(10 * S);

    let listed: Vec<_> =
        cluster.with(0, |tasks, _, _| tasks.list(|class| *class.skill == skill()).take(3).map(|(id, _)| id).collect());
    assert_eq!(listed, [1, 3, 2].map(|place| cluster.id(jobs[place])));
}
