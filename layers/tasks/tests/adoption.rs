//! Adoption of running tasks whose worker process survives a restart of its member.

use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, PoolState, PoolWorker, Task, Ticket};

use crate::cluster::{Cluster, MS, S, skill};
use crate::stand_ins::work;

/// Connects a process to member 0, and returns its pool.
fn connect(cluster: &mut Cluster, run: Option<&Ticket>) -> u64 {
    let mut worker = PoolWorker::default();
    worker.skills = vec![skill()];
    worker.slots = 1;
    worker.runs.extend(run.map(|ticket| Ticket::parse(&ticket.to_string()).unwrap()));
    let mut state = PoolState::default();
    state.workers.insert(7, worker);

    cluster.with(0, |tasks, node, now| {
        let pool = tasks.open_pool(true).unwrap();
        tasks.update_pool(node, now, pool, &state).unwrap();
        pool
    })
}

/// Starts a long job in a process at member 0. Then each member gets an idle worker.
fn begin(cluster: &mut Cluster, submitter: usize, retries: u8) -> (u64, Ticket) {
    let pool = connect(cluster, None);
    let task = Task { retries, ..Task::new(skill(), b"") };
    let job = cluster.submit_task(submitter, 1000 * S, task.clone());
    cluster.run(3 * S);
    assert_eq!(cluster.running_at(0), [job]);

    cluster.world.running().into_iter().for_each(|member| work(cluster, member));
    (pool, Ticket::new(cluster.id(job), 1, &task))
}

fn halt(cluster: &mut Cluster, members: &[usize], is_planned: bool) {
    if is_planned {
        cluster.stop(members);
    } else {
        members.iter().for_each(|member| cluster.crash(*member));
    }
}

fn run_up_to(cluster: &mut Cluster, millis: usize) {
    let time = MS * cluster.world.below(millis) as u32;
    cluster.run(time);
}

#[test]
fn adopted_run_starts_once_across_restarts() {
    // In seed 446 the worker's request overtakes its advert.
    for seed in crate::sized(440..452, 420..460) {
        let size = 1 + seed as usize % 4;
        let mut cluster = Cluster::with_disks(seed, size);
        let submitter = cluster.world.below(size);
        let retries = cluster.world.below(2) as u8;
        let (_, ticket) = begin(&mut cluster, submitter, retries);

        for _ in 0..2 {
            run_up_to(&mut cluster, 30_000);
            let count = 1 + cluster.world.below(size);
            let is_planned = cluster.world.below(2) == 0;
            halt(&mut cluster, &Vec::from_iter(0..count), is_planned);
            run_up_to(&mut cluster, 14_000);
            (0..count).for_each(|member| cluster.start(member, 1));
            run_up_to(&mut cluster, if seed % 3 == 0 { 5000 } else { 2 });
            connect(&mut cluster, Some(&ticket));
            cluster.run(3 * S);
        }

        run_up_to(&mut cluster, 40_000);
        let id = cluster.id(0);
        assert_eq!(cluster.jobs[0].ended, None, "seed {seed}");
        cluster.with(0, |tasks, node, now| tasks.end(node, now, id, Ok(b"")));
        cluster.run(10 * S);
        let outcome = cluster.with(submitter, |tasks, _, _| tasks.get(id).unwrap().outcome());
        assert_eq!(
            (cluster.jobs[0].starts.len(), outcome),
            (1, Some(Outcome::Done)),
            "seed {seed}: {}",
            cluster.explain(0)
        );
    }
}

#[test]
fn a_run_that_nobody_adopts_starts_elsewhere_and_uses_a_try_only_after_a_crash() {
    for (submitter, is_planned, attempt) in [(0, true, 1), (1, true, 1), (0, false, 2), (1, false, 2)] {
        let mut cluster = Cluster::with_disks(1, 3);
        begin(&mut cluster, submitter, 1);
        halt(&mut cluster, &[0], is_planned);
        cluster.run(15 * S);
        assert_eq!(cluster.jobs[0].starts.len(), 1);

        cluster.run(20 * S);
        let id = cluster.id(0);
        let (worker, _) = cluster.jobs[0].starts[1];
        assert_eq!(cluster.with(worker, |tasks, _, _| tasks.attempt(id)), Some(attempt));
    }
}

#[test]
fn a_failure_during_the_restart_counts() {
    let mut cluster = Cluster::with_disks(1, 3);
    let (_, ticket) = begin(&mut cluster, 1, 0);
    let id = cluster.id(0);
    cluster.crash(0);
    cluster.start(0, 0);
    connect(&mut cluster, Some(&ticket));
    cluster.with(0, |tasks, node, now| tasks.end(node, now, id, Err(b"no paper")));

    cluster.run(10 * S);
    assert_eq!(cluster.with(1, |tasks, _, _| tasks.get(id).unwrap().outcome()), Some(Outcome::Failed));
}

#[test]
fn a_run_that_was_cancelled_meanwhile_is_stopped() {
    for submitter in [0, 1] {
        let mut cluster = Cluster::with_disks(1, 3);
        let (_, ticket) = begin(&mut cluster, submitter, 1);
        let id = cluster.id(0);
        cluster.stop(&[0]);
        cluster.with(1, |tasks, node, now| tasks.cancel(node, now, id));
        cluster.start(0, 0);
        cluster.run(5 * S);

        connect(&mut cluster, Some(&ticket));
        cluster.run(S);
        assert!(!cluster.with(0, |tasks, _, _| tasks.is_running(id)));
    }
}

#[test]
fn a_broken_connection_ends_a_run_unless_its_process_returns() {
    for (returns, starts) in [(true, 1), (false, 2)] {
        let mut cluster = Cluster::new(1, 2, 0);
        let (pool, ticket) = begin(&mut cluster, 1, 1);
        cluster.with(0, |tasks, node, now| tasks.close_pool(node, now, pool)).unwrap();
        cluster.run(S);
        if returns {
            connect(&mut cluster, Some(&ticket));
        }

        cluster.run(3 * S);
        assert_eq!(cluster.jobs[0].starts.len(), starts);
    }
}

#[test]
fn a_ticket_keeps_its_text() {
    let text = "000102030405060708090a0b0c0d0e0f/1763700000000/42/3/gpu,ocr/true/false";
    assert_eq!(Ticket::parse(&format!("{text}/later")).unwrap().to_string(), text);
    assert_eq!(Ticket::parse(&text[..60]), None);
}
