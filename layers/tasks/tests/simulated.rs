//! Simulated clusters that lose members, packets and links while tasks run.

use crate::cluster::{Cluster, MS, S, skill};
use crate::seeds::seeds;
use crate::sized;
use gossip_core::internal::{NodeDirectExt as _, NodeExt as _};
use gossip_sim::internal::world::Application;
use gossip_tasks::{News, Outcome, State, Task};

/// Submits tasks at random members for this many steps of 100 ms. `disturb` is called before each step.
fn load(cluster: &mut Cluster, steps: usize, each: usize, mut disturb: impl FnMut(&mut Cluster, usize)) {
    for step in 0..steps {
        disturb(cluster, step);
        for _ in 0..each {
            let running = cluster.world.running();
            let member = running[cluster.world.below(running.len())];
            let takes = cluster.random(S);
            cluster.submit(member, takes);
        }
        cluster.run(100 * MS);
    }
}

/// Checks that each task has one end that all who keep it agree on, and that it was done.
fn check(cluster: &mut Cluster, seed: u64) {
    // Until then, members that kept the task before others replaced them may have old copies.
    cluster.run(90 * S);
    let lost = cluster.lost();
    let explained = lost.first().map(|job| cluster.explain(*job));
    assert!(lost.is_empty(), "seed {seed}: {} tasks are lost, such as {}", lost.len(), explained.unwrap_or_default());
    for (id, job) in cluster.ids.clone() {
        let mut ends = Vec::new();
        for member in cluster.world.running() {
            ends.extend(cluster.with(member, |tasks, _, _| tasks.get(id).map(|record| record.state.clone())));
        }
        ends.dedup();
        assert!(ends.len() <= 1, "seed {seed}: keepers disagree: {}", cluster.explain(job));
    }
}

#[test]
fn all_tasks_are_done_once_in_a_healthy_cluster() {
    for seed in seeds(1..=sized(1, 3)) {
        let mut cluster = Cluster::new(seed, 12, 2);
        load(&mut cluster, 50, 1, |_, _| ());
        assert!(cluster.finish(60 * S), "seed {seed}");
        for job in &cluster.jobs {
            assert_eq!((job.starts.len(), job.results), (1, 1), "seed {seed}: {job:?}");
            assert!(matches!(job.ended, Some((_, Outcome::Done))), "seed {seed}: {job:?}");
        }
        check(&mut cluster, seed);
    }
}

#[test]
fn replicated_tasks_survive_crashes_and_restarts() {
    for seed in seeds(1..=sized(1, 6)) {
        let mut cluster = Cluster::new(seed, 12, 1);
        cluster.world.network.loss = 0.1;
        load(&mut cluster, 200, 1, |cluster, step| {
            // Never more than two of the keepers at a time.
            if step % 50 == 20 {
                let running = cluster.world.running();
                for _ in 0..2 {
                    let member = running[cluster.world.below(running.len())];
                    cluster.crash(member);
                }
            }
            if step % 50 == 45 {
                let missing: Vec<usize> = (0..12).filter(|member| !cluster.world.running().contains(member)).collect();
                missing.into_iter().for_each(|member| cluster.start(member, 1));
            }
        });
        check(&mut cluster, seed);
    }
}

#[test]
fn task_results_converge_after_a_partition() {
    for seed in seeds(1..=sized(1, 3)) {
        let mut cluster = Cluster::new(seed, 20, 1);
        load(&mut cluster, 400, 1, |cluster, step| {
            if step == 50 {
                cluster.world.split_off(0..10);
            }
            if step == 250 {
                cluster.world.heal();
            }
        });
        assert!(cluster.finish(120 * S), "seed {seed}");
        check(&mut cluster, seed);
        let twice = cluster.jobs.iter().filter(|job| job.starts.len() > 1).count();
        assert!(twice <= 20, "seed {seed}: {twice} tasks began twice");
    }
}

#[test]
fn task_that_crashes_its_workers_costs_three_machines() {
    for seed in seeds(1..=sized(1, 5)) {
        let mut cluster = Cluster::new(seed, 12, 1);
        let job = cluster.submit_task(3, S, Task::new(skill(), b""));
        cluster.jobs[job].is_poison = true;
        load(&mut cluster, 600, 0, |_, _| ());
        let workers = cluster.jobs[job].starts.len();
        assert_eq!((workers, cluster.world.running().len()), (3, 9), "seed {seed}: {}", cluster.explain(job));
    }
}

#[test]
fn a_task_without_retries_never_starts_twice() {
    for seed in seeds(1..=sized(1, 5)) {
        let mut cluster = Cluster::new(seed, 12, 1);
        for member in 0..12 {
            for _ in 0..3 {
                cluster.submit_task(member, 3 * S, Task { retries: 0, ..Task::new(skill(), b"once") });
            }
        }
        cluster.run(2 * S);
        let members = [cluster.world.below(12), cluster.world.below(12)];
        members.into_iter().for_each(|member| cluster.crash(member));
        cluster.run(60 * S);
        assert!(cluster.jobs.iter().all(|job| job.starts.len() <= 1), "seed {seed}");
        check(&mut cluster, seed);
    }
}

#[test]
fn task_with_permit_starts_at_most_once_in_a_partition() {
    for seed in seeds(1..=sized(1, 5)) {
        let mut cluster = Cluster::new(seed, 15, 1);
        cluster.mocks_committee = true;
        // All members are busy when the partition begins, so that both sides have the same tasks waiting.
        (0..15).for_each(|member| _ = cluster.submit(member, 4 * S));
        cluster.run(S);
        let once = Task { retries: 0, needs_permit: true, ..Task::new(skill(), b"once") };
        let jobs: Vec<usize> = (0..45).map(|job| cluster.submit_task(job % 15, S, once.clone())).collect();
        cluster.run(S);
        cluster.world.split_off(0..6);
        cluster.run(10 * S);
        // Owners fail, too, at any moment between the permission and the start.
        [7, 11].into_iter().for_each(|member| cluster.crash(member));
        cluster.run(20 * S);
        cluster.world.heal();
        cluster.run(60 * S);
        let starts: Vec<usize> = jobs.iter().map(|job| cluster.jobs[*job].starts.len()).collect();
        assert!(starts.iter().all(|starts| *starts <= 1), "seed {seed}: {starts:?}");
        let dead = [7, 11];
        let without: Vec<usize> = jobs.into_iter().filter(|job| cluster.jobs[*job].results == 0).collect();
        for job in without {
            let id = cluster.id(job);
            let (owner, _) = cluster.permits[&(cluster.id(job), 1)];
            if dead.contains(&owner) || cluster.jobs[job].starts.iter().any(|(worker, _)| dead.contains(worker)) {
                continue;
            }
            // It was on its way to a worker that had just failed.
            let by = dead.map(|member| cluster.world.id(member));
            let state = cluster.with(owner, |tasks, _, _| tasks.get(id).map(|record| record.state.clone()));
            let is_lost = matches!(state, Some(State::Ended { by: last, .. }) if by.contains(&last));
            assert!(is_lost, "seed {seed}: {owner} lost it: {}", cluster.explain(job));
        }
        check(&mut cluster, seed);
    }
}

#[test]
fn tasks_outlive_all_members_on_their_disks() {
    for seed in seeds(1..=sized(1, 3)) {
        let mut cluster = Cluster::new(seed, 5, 1);
        load(&mut cluster, 20, 3, |_, _| ());
        let disks: Vec<Vec<u8>> = (0..5).map(|member| cluster.with(member, |tasks, _, now| tasks.save(now))).collect();
        (0..5).for_each(|member| cluster.crash(member));
        for (member, disk) in disks.iter().enumerate() {
            cluster.restart_with_disk(member, disk, 100 * S);
        }
        assert!(cluster.finish(300 * S), "seed {seed}");
        assert!(cluster.jobs.iter().all(|job| matches!(job.ended, Some((_, Outcome::Done)))), "seed {seed}");
        check(&mut cluster, seed);
    }
}

#[test]
fn members_that_do_not_know_the_protocol_keep_no_tasks() {
    for seed in seeds(1..=sized(1, 3)) {
        let mut cluster = Cluster::empty(seed);
        (0..6).for_each(|member| cluster.world.drop_events(member, |_| true));
        for member in 0..12 {
            cluster.start(member, u16::from(member >= 6));
            cluster.run(10 * MS);
        }
        cluster.run(20 * S);
        // All workers are busy when the submitters fail, so the next owners have to take over.
        (6..12).for_each(|member| _ = cluster.submit(member, 60 * S));
        cluster.run(S);
        let late: Vec<usize> = (6..12).map(|member| cluster.submit(member, S)).collect();
        cluster.run(20 * S);
        assert!(late.iter().all(|job| cluster.jobs[*job].kept.is_some()), "seed {seed}");
        [6, 7].into_iter().for_each(|member| cluster.crash(member));
        cluster.run(90 * S);
        let lost = late.iter().filter(|job| cluster.jobs[**job].results == 0).count();
        assert_eq!(lost, 0, "seed {seed}");
        check(&mut cluster, seed);
    }
}

#[test]
fn a_member_without_an_inbox_for_tasks_is_passed_over() {
    let mut cluster = Cluster::empty(1);
    cluster.world.drop_events(0, |_| true);
    (0..3).for_each(|member| cluster.start(member, 0));
    cluster.with(0, |_, node, _| node.close_port(gossip_core::reserved::port::TASKS));
    cluster.run(5 * S);
    // A node on a bare adapter has none of a member's metadata.
    cluster.with(0, |_, node, now| node.set_profile(now, b"")).unwrap();
    cluster.run(2 * S);
    for wait in [15 * S, S] {
        let job = cluster.submit(1, S);
        cluster.run(wait);
        assert!(cluster.jobs[job].kept.is_some());
    }
}

#[test]
fn a_member_that_leaves_hands_its_tasks_over() {
    for seed in seeds(1..=sized(1, 3)) {
        let mut cluster = Cluster::new(seed, 6, 1);
        (0..6).for_each(|member| _ = cluster.submit(member, 5 * S));
        cluster.run(S);
        let waiting = cluster.submit_task(0, S, Task { retries: 0, ..Task::new(skill(), b"once") });
        cluster.run(S / 10);
        cluster.with(0, |tasks, node, now| tasks.leave(node, now));
        while !cluster.with(0, |tasks, _, _| tasks.is_settled()) {
            cluster.run(S / 10);
        }
        cluster.with(0, |_, node, now| node.leave(now));
        cluster.run(S);
        cluster.crash(0);
        cluster.run(30 * S);
        assert!(cluster.jobs.iter().all(|job| (job.starts.len(), job.results) == (1, 1)), "seed {seed}");
        assert_eq!(cluster.jobs[waiting].results, 1, "seed {seed}");
        check(&mut cluster, seed);
    }
}

#[test]
fn an_idle_cluster_pays_nothing_for_its_workers() {
    let members = if std::env::var_os("GOSSIP_LONG").is_some() { 256 } else { sized(16, 48) };
    let mut cluster = Cluster::empty(1);
    for member in 0..members {
        cluster.start(member, 0);
        cluster.run(10 * MS);
    }
    // Members compare new keys for 150 s.
    cluster.run(180 * S);
    let bytes_per_second = |cluster: &mut Cluster| {
        let sent = |cluster: &Cluster| (0..members).map(|member| cluster.world.bytes(member)).sum::<u64>() as f64;
        let before = sent(cluster);
        cluster.run(60 * S);
        (sent(cluster) - before) / 60.0 / members as f64
    };
    let without = bytes_per_second(&mut cluster);
    for member in 0..members {
        cluster.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).expect("the map has room");
    }
    cluster.run(180 * S);
    let with = bytes_per_second(&mut cluster);
    println!("{without:.1} B/s a member without workers, {with:.1} B/s with them");
    assert!(with < without + 2.0, "{without:.1} B/s became {with:.1}");
    let mut messages = |member| cluster.with(member, |_, node, _| node.stats().direct_sent);
    assert_eq!((0..members).map(&mut messages).sum::<u64>(), 0);
}

#[test]
fn any_member_can_look_up_and_cancel_a_task() {
    let mut cluster = Cluster::new(1, 12, 1);
    let job = cluster.submit(0, 60 * S);
    cluster.run(S);
    let id = cluster.id(job);
    let keepers = cluster.with(0, |tasks, _, _| tasks.keepers(id.origin.id));
    let stranger = (0..12).find(|member| keepers.iter().all(|keeper| keeper.id != cluster.world.id(*member))).unwrap();
    assert!(cluster.with(stranger, |tasks, _, _| tasks.get(id).is_none()));
    let found = cluster.with(stranger, |tasks, node, _| tasks.find(node, &id.to_string()));
    assert_eq!(found, Some(id));
    assert!(cluster.with(stranger, |tasks, node, now| tasks.fetch(node, now, id)));
    let mut fetched = false;
    while !fetched {
        assert!(matches!(cluster.world.run(S), Some(gossip_sim::lab::Step::News(member)) if member == stranger));
        fetched = cluster.with(stranger, |tasks, _, _| tasks.poll_news()) == Some(News::Fetched(id));
    }
    assert!(cluster.with(stranger, |tasks, _, _| tasks.get(id).is_some_and(|record| record.worker().is_some())));
    cluster.with(stranger, |tasks, node, now| tasks.cancel(node, now, id));
    cluster.run(S);
    assert!(matches!(cluster.jobs[job].ended, Some((_, Outcome::Cancelled))), "{}", cluster.explain(job));
    assert_eq!(cluster.running_at(0).len() + cluster.running_at(1).len(), 0, "the run was stopped");
}

#[test]
fn the_best_worker_gets_a_task_that_asks_for_it() {
    for seed in seeds(1..=sized(1, 5)) {
        let mut cluster = Cluster::new(seed, 8, 1);
        cluster.choose_best = true;
        (1..4).for_each(|member| _ = cluster.slow.insert(member, 20));
        // Member 0 learns how long the others take.
        for _ in 0..60 {
            cluster.submit(0, S / 5);
            cluster.run(S);
        }
        cluster.finish(60 * S);
        let late: Vec<usize> = cluster.jobs[30..].iter().map(|job| job.starts[0].0).collect();
        let slow = late.iter().filter(|member| (1..4).contains(*member)).count();
        assert!(slow <= 3, "seed {seed}: {slow} of 30 tasks went to slow workers: {late:?}");
    }
}
