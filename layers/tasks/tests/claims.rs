//! A task without retries records its start before it runs, so it starts at most once and is never lost while waiting.

use gossip_sim::internal::world::Application;
use gossip_tasks::Outcome;

use crate::cluster::{Cluster, MS, S};
use crate::stand_ins::{heal, outcome_at, without_retries, work};

const TASKS: usize = 40;

fn backlog(seed: u64, members: usize) -> Cluster {
    let mut cluster = Cluster::with_disks(seed, members);
    (0..TASKS).for_each(|_| _ = cluster.submit_task(0, S, without_retries()));
    cluster.run(S);
    cluster
}

/// Checks that all tasks have ended after one start at most. Returns the number of those that are not done.
fn not_done(cluster: &mut Cluster, member: usize) -> usize {
    for job in 0..TASKS {
        let has_ended = outcome_at(cluster, member, job).is_some();
        assert!(has_ended && cluster.jobs[job].starts.len() <= 1, "{}", cluster.explain(job));
    }
    (0..TASKS).filter(|job| outcome_at(cluster, member, *job) != Some(Outcome::Done)).count()
}

#[test]
fn waiting_tasks_without_retries_survive_owner_and_cluster_crashes() {
    for (killed, restarted) in [(1, 0), (3, 3)] {
        let mut cluster = backlog(1, 3);
        (0..killed).for_each(|member| cluster.crash(member));
        (0..restarted).for_each(|member| cluster.start(member, 0));
        work(&mut cluster, 1);
        cluster.run(40 * S);
        assert_eq!(not_done(&mut cluster, 1), 0);
    }
}

#[test]
fn task_without_retries_starts_at_most_once_in_a_partition() {
    for seed in 0..crate::sized(4, 8) {
        let members = 2 + seed as usize % 4;
        let mut cluster = backlog(seed, members);
        work(&mut cluster, 0);
        work(&mut cluster, members - 1);
        cluster.run(S + 30 * MS * seed as u32);
        cluster.world.split_off(0..members / 2);
        cluster.run(40 * S);
        assert!(cluster.jobs[TASKS - 1].results > 0, "seed {seed}: no side goes on");

        heal(&mut cluster);
        assert!(not_done(&mut cluster, 0) <= 8, "seed {seed}: more are lost than there are slots");
    }
}

#[test]
fn an_origin_in_a_minority_runs_the_tasks_that_only_it_knows() {
    let mut cluster = Cluster::new(1, 3, 1);
    cluster.world.split_off([0]);
    cluster.run(40 * S);
    cluster.submit_task(0, S, without_retries());
    assert!(cluster.finish(2 * S));
}

#[test]
fn a_replica_that_its_owner_cannot_reach_holds_up_no_backlog() {
    let mut cluster = backlog(1, 3);
    cluster.world.cut([(0, 2), (2, 0)]);
    work(&mut cluster, 1);
    assert!(cluster.finish(25 * S));
    assert_eq!(not_done(&mut cluster, 0), 0);
}

#[test]
fn a_start_that_only_the_disk_could_record_waits_for_it() {
    let mut cluster = backlog(1, 1);
    cluster.world.fill_disk(0);
    work(&mut cluster, 0);
    cluster.run(10 * S);
    assert!(cluster.jobs.iter().all(|job| job.starts.is_empty()));

    cluster.world.free_disks();
    cluster.run(30 * S);
    assert_eq!(not_done(&mut cluster, 0), 0);
}

#[test]
fn a_stop_of_all_loses_no_short_task() {
    for seed in 0..5 {
        let mut cluster = backlog(seed, 5);
        work(&mut cluster, seed as usize);
        // The others know of the worker's drain, so they hand nothing over to it.
        cluster.slow.insert(seed as usize, 4);
        cluster.run(S);
        cluster.world.stop(seed as usize);
        cluster.run(S);
        cluster.slow.clear();
        cluster.stop(&[0, 1, 2, 3, 4]);
        (0..5).for_each(|member| cluster.start(member, 4));
        cluster.run(30 * S);
        assert_eq!(not_done(&mut cluster, 0), 0, "seed {seed}");
    }
}

#[test]
fn a_member_that_has_forgotten_its_cluster_starts_no_task_without_retries() {
    let mut cluster = Cluster::new(1, 2, 0);
    let mut settings = cluster.world.settings(2);
    settings.config.membership.forget_after = 60 * S;
    cluster.start_with(2, 0, settings);
    let job = cluster.submit_task(0, S, without_retries());
    cluster.run(5 * S);
    cluster.world.split_off([2]);
    work(&mut cluster, 2);
    cluster.run(150 * S);
    assert_eq!(cluster.with(2, |_, node, _| node.members().len()), 1);
    assert_eq!(cluster.jobs[job].starts, []);
}

#[test]
fn restarts_within_a_minority_do_not_end_its_hold() {
    let start = |cluster: &mut Cluster, member: usize, contact: usize| {
        let mut settings = cluster.world.settings(member);
        settings.config.membership.forget_after = 120 * S;
        cluster.world.start(member, settings, Some(contact));
    };
    // One of two members restarts after they have forgotten the other three, or again and again before that.
    let cases = [(3, 300 * S), (4, 50 * S), (4, 300 * S), (3, 50 * S)];
    for (restarted, restart_after) in cases.into_iter().take(crate::sized(2, 4)) {
        let mut cluster = Cluster::with_disks(1, 5);
        [3, 4].into_iter().for_each(|member| start(&mut cluster, member, 0));
        cluster.run(5 * S);
        let jobs = [0, 1, 2].map(|origin| cluster.submit_task(origin, S, without_retries()));
        cluster.run(10 * S);
        cluster.world.split_off([3, 4]);
        for _ in 0..3 {
            cluster.run(restart_after);
            start(&mut cluster, restarted, 7 - restarted);
        }
        [3, 4].into_iter().for_each(|member| work(&mut cluster, member));
        cluster.run(700 * S);
        assert_eq!(cluster.with(3, |_, node, _| node.members().len()), 2);
        for job in jobs {
            assert_eq!(cluster.jobs[job].starts, [], "member {restarted} after {restart_after:?}");
        }

        // The others are gone for good, and a new member takes their place.
        (0..3).for_each(|member| cluster.crash(member));
        heal(&mut cluster);
        cluster.world.start(5, cluster.world.settings(5), Some(3));
        cluster.run(30 * S);
        assert!(jobs.iter().any(|job| cluster.jobs[*job].starts.len() == 1), "{restarted} {restart_after:?}");
    }
}

#[test]
fn a_restart_does_not_end_the_hold_of_a_member_that_forgets_its_cluster() {
    let start = |cluster: &mut Cluster, contact: Option<usize>| {
        let mut settings = cluster.world.settings(2);
        settings.config.membership.forget_after = 120 * S;
        cluster.world.start(2, settings, contact);
    };
    // The member restarts after it has forgotten the others, or shortly before.
    for restart_after in [300 * S, 50 * S] {
        let mut cluster = Cluster::with_disks(1, 3);
        start(&mut cluster, Some(0));
        let job = cluster.submit_task(0, S, without_retries());
        cluster.run(10 * S);
        cluster.world.split_off([2]);
        for _ in 0..3 {
            cluster.run(restart_after);
            start(&mut cluster, None);
        }
        work(&mut cluster, 2);
        cluster.run(700 * S);
        assert_eq!(cluster.with(2, |_, node, _| node.members().len()), 1);
        assert_eq!(cluster.jobs[job].starts, [], "{restart_after:?}");

        let problems = cluster.world.with_member(2, |services, node, now| services.problems(node, now));
        let held = problems.iter().find(|problem| problem.kind.name() == "tasks_held").expect("the hold is reported");
        assert!(held.next.contains("let a new one join"), "{held:?}");

        // The others are gone for good, and a new member takes their place.
        (0..2).for_each(|member| cluster.crash(member));
        heal(&mut cluster);
        cluster.world.start(3, cluster.world.settings(3), Some(2));
        cluster.run(30 * S);
        assert_eq!(outcome_at(&mut cluster, 2, job), Some(Outcome::Done), "{restart_after:?}");
    }
}
