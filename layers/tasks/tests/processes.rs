//! Multiple workers and skills on one member.

use gossip_core::{Instant, Layer};
use gossip_sim::internal::world::Application;
use gossip_tasks::{News, PoolState, PoolWorker, Skill, Task, Tasks, TasksConfig};

use crate::budgets::alone;
use crate::cluster::{Cluster, MS, S, skill};

/// The workers of the runs that have begun since the last call.
fn workers_of_runs(tasks: &mut Tasks) -> Vec<u64> {
    let worker = |news| if let News::Run { seat, .. } = news { Some(seat) } else { None };
    std::iter::from_fn(|| tasks.poll_news()).filter_map(worker).collect()
}

#[test]
fn work_spreads_over_the_local_workers() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let workers = [4; 3].map(|slots| tasks.work(&mut node, Instant::ZERO, &[skill()], slots).unwrap());
    (0..3).for_each(|_| _ = tasks.submit(&mut node, Instant::ZERO, Task::new(skill(), b"")).unwrap());
    assert_eq!(workers_of_runs(&mut tasks), workers);
}

#[test]
fn each_retry_goes_to_another_local_worker() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let mut now = Instant::ZERO;
    let workers = [4, 4, 1].map(|slots| tasks.work(&mut node, now, &[skill()], slots).unwrap());
    let id = tasks.submit(&mut node, now, Task::new(skill(), b"")).unwrap();
    for worker in workers {
        assert_eq!(workers_of_runs(&mut tasks), [worker]);
        tasks.end(&mut node, now, id, Err(b"too old"));
        now += 5 * S;
        tasks.handle_timeout(&mut node, now);
    }
}

#[test]
fn a_failing_skill_stops_no_other_one() {
    let mut cluster = Cluster::new(1, 3, 0);
    let skills = [skill(), "other".parse().unwrap()];
    cluster.with(2, |tasks, node, now| tasks.work(node, now, &skills, 10)).unwrap();
    cluster.broken.insert(2);
    (0..10).for_each(|number| _ = cluster.submit(number % 2, MS));
    cluster.run(5 * S);
    assert!(cluster.jobs.iter().all(|job| job.ended.is_some()));

    let job = cluster.submit_task(0, MS, Task::new(skills[1].clone(), b""));
    cluster.run(S / 2);
    assert_eq!(cluster.jobs[job].starts.len(), 1);
}

#[test]
fn a_few_tasks_that_fail_everywhere_do_not_stop_all_workers() {
    let mut cluster = Cluster::new(1, 3, 1);
    cluster.broken.extend(0..3);
    let jobs = [0, 1, 2, 0, 1, 2]
        .map(|origin| cluster.submit_task(origin, MS, Task { retries: 4, ..Task::new(skill(), b"") }));
    cluster.run(20 * S);
    assert_eq!(jobs.map(|job| cluster.jobs[job].starts.len()), [5; 6]);

    cluster.broken.clear();
    let job = cluster.submit(0, MS);
    cluster.run(2 * S);
    assert_eq!(cluster.jobs[job].results, 1);
}

/// Member 0 submits, and the others work.
fn with_two_workers() -> Cluster {
    let mut cluster = Cluster::new(1, 3, 0);
    for member in [1, 2] {
        cluster.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 2)).unwrap();
    }
    cluster.run(2 * S);
    cluster
}

fn submit_failing(cluster: &mut Cluster) {
    let job = cluster.submit(0, 100 * MS);
    cluster.jobs[job].always_fails = true;
}

#[test]
fn a_mixed_batch_ends_promptly_although_one_worker_is_broken() {
    let mut cluster = with_two_workers();
    cluster.broken.insert(2);
    for _ in 0..20 {
        cluster.submit(0, 100 * MS);
        (0..2).for_each(|_| submit_failing(&mut cluster));
    }
    cluster.run(25 * S);
    assert_eq!(cluster.jobs.iter().filter(|job| job.ended.is_none()).count(), 0);
    assert_eq!(cluster.jobs.iter().map(|job| job.results).sum::<usize>(), 20);
}

#[test]
fn retries_that_wait_for_a_busy_worker_hold_up_no_other_task() {
    let mut cluster = Cluster::new(1, 3, 0);
    cluster.with(2, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
    cluster.submit(0, 1000 * S);
    cluster.run(2 * S);
    cluster.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 2)).unwrap();
    (0..40).for_each(|_| submit_failing(&mut cluster));
    cluster.run(10 * S);

    let job = cluster.submit(0, MS);
    cluster.run(2 * S);
    assert_eq!(cluster.jobs[job].results, 1);
}

#[test]
fn a_broken_worker_leaves_the_backlog_to_a_busy_one() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let [broken, _] = [8, 2].map(|slots| tasks.work(&mut node, Instant::ZERO, &[skill()], slots).unwrap());
    let task = Task { retries: 2, ..Task::new(skill(), b"") };
    (0..60).for_each(|_| _ = tasks.submit(&mut node, Instant::ZERO, task.clone()).unwrap());

    let mut healthy_runs = Vec::new();
    for now in (0..40).map(|second| Instant::ZERO + second * S) {
        healthy_runs.drain(..).for_each(|id| tasks.end(&mut node, now, id, Ok(b"")));
        tasks.handle_timeout(&mut node, now);
        while let Some(news) = tasks.poll_news() {
            match news {
                News::Run { seat, id, .. } if seat == broken => tasks.end(&mut node, now, id, Err(b"broken")),
                News::Run { id, .. } => healthy_runs.push(id),
                _ => {}
            }
        }
    }
    assert_eq!((tasks.counters().done, tasks.counters().failed), (60, 0));
}

#[test]
fn the_workers_of_a_pool_share_its_limit_and_work_spreads_over_the_pools() {
    let (mut node, mut tasks) = alone(TasksConfig::default());
    let skills: Vec<Skill> = (0..6).map(|number| format!("job{number}").parse().unwrap()).collect();
    let mut state = PoolState::default();
    state.slots = Some(2);
    for (number, skill) in (0..).zip(&skills) {
        let mut worker = PoolWorker::default();
        worker.skills = vec![skill.clone()];
        worker.slots = 4;
        state.workers.insert(number, worker);
    }
    let pools = [false; 2].map(|outlives_member| tasks.open_pool(outlives_member).unwrap());
    pools.iter().for_each(|pool| tasks.update_pool(&mut node, Instant::ZERO, *pool, &state).unwrap());
    let [first, second] = pools.map(|pool| tasks.pool_seats(pool).unwrap().clone());
    assert_eq!(tasks.workers().next().unwrap().1.slots, 4);

    let submit = |skill| tasks.submit(&mut node, Instant::ZERO, Task::new(skill, b"")).unwrap();
    let ids: Vec<_> = skills.into_iter().map(submit).collect();
    assert_eq!(workers_of_runs(&mut tasks), [first[&0], second[&1], first[&2], second[&3]]);
    tasks.end(&mut node, Instant::ZERO, ids[1], Ok(b""));
    assert_eq!(workers_of_runs(&mut tasks), [second[&4]]);

    // A removed worker frees its slot of the pool.
    state.workers.remove(&0);
    tasks.update_pool(&mut node, Instant::ZERO, pools[0], &state).unwrap();
    assert_eq!(workers_of_runs(&mut tasks), [first[&5]]);
}
