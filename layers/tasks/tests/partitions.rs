//! Members that join or restart during a partition do not repeat tasks without retries.

use gossip_sim::internal::world::Application;

use crate::cluster::{Cluster, S};
use crate::stand_ins::{heal, without_retries, work};

fn submit_everywhere(cluster: &mut Cluster) {
    for member in cluster.world.running() {
        cluster.submit_task(member, S, without_retries());
    }
    cluster.run(S);
}

fn start_via(cluster: &mut Cluster, member: usize, contact: usize) {
    cluster.world.start(member, cluster.world.settings(member), Some(contact));
}

/// Starts a worker on each of these members, and checks that every task runs exactly once.
#[track_caller]
fn assert_each_runs_once(cluster: &mut Cluster, workers: &[usize]) {
    workers.iter().for_each(|member| work(cluster, *member));
    cluster.run(30 * S);
    let starts: Vec<usize> = cluster.jobs.iter().map(|job| job.starts.len()).collect();
    assert_eq!(starts, vec![1; starts.len()]);
}

/// Isolates one of five members, and lets two newcomers join it after some seconds.
fn minority_with_newcomers(isolated: usize, delay: u32) -> Cluster {
    let mut cluster = Cluster::with_disks(1, 5);
    submit_everywhere(&mut cluster);
    cluster.world.split_off([isolated, 5, 6]);
    cluster.run(delay * S);
    (5..7).for_each(|member| start_via(&mut cluster, member, isolated));
    cluster.run(20 * S);
    cluster
}

#[test]
fn members_joining_a_minority_do_not_duplicate_tasks() {
    for isolated in 0..crate::sized(2, 5) {
        for delay in crate::sized(&[60][..], &[0, 3, 6, 10, 15, 20, 60]) {
            assert_each_runs_once(&mut minority_with_newcomers(isolated, *delay), &[isolated, (isolated + 1) % 5]);
        }
    }
}

#[test]
fn a_newcomer_that_crashes_while_it_holds_tasks_loses_none() {
    let mut cluster = minority_with_newcomers(0, 60);
    work(&mut cluster, 0);
    cluster.run(10 * S);
    assert!((5..7).any(|member| cluster.with(member, |tasks, _, now| tasks.held_tasks(now).is_some())));
    (5..7).for_each(|member| cluster.crash(member));
    heal(&mut cluster);
    assert_each_runs_once(&mut cluster, &[]);
}

#[test]
fn a_restart_without_a_disk_repeats_no_task() {
    for size in [4, 5] {
        for delay in crate::sized(&[40][..], &[0, 2, 4, 6, 10, 40]) {
            let mut cluster = Cluster::new(1, size, 0);
            submit_everywhere(&mut cluster);
            cluster.world.split_off([0, 1]);
            cluster.run(*delay * S);
            start_via(&mut cluster, 1, 0);
            cluster.run(20 * S);
            [0, 2].into_iter().for_each(|member| work(&mut cluster, member));
            cluster.run(20 * S);
            heal(&mut cluster);
            assert_each_runs_once(&mut cluster, &[]);
        }
    }
}

#[test]
fn newcomers_in_a_majority_take_over_the_tasks_of_crashed_members() {
    let mut cluster = Cluster::with_disks(1, 5);
    submit_everywhere(&mut cluster);
    (3..5).for_each(|member| cluster.crash(member));
    cluster.run(40 * S);
    (5..10).for_each(|member| cluster.start(member, 0));
    cluster.run(5 * S);
    assert_each_runs_once(&mut cluster, &[0]);
}

#[test]
fn written_off_members_restore_a_majority_as_soon_as_they_return() {
    let mut cluster = Cluster::with_disks(1, 5);
    (3..5).for_each(|member| cluster.crash(member));
    cluster.run(150 * S);
    submit_everywhere(&mut cluster);

    (3..5).for_each(|member| cluster.start(member, 0));
    cluster.run(10 * S);
    (0..2).for_each(|member| cluster.crash(member));
    assert_each_runs_once(&mut cluster, &[2]);
}

/// Member 0 has survived four others, and is in a minority. Members 5 and 6 have joined since, and 5 has a task.
fn after_a_scale_down(seed: u64, has_disk: bool) -> Cluster {
    let mut cluster = Cluster::with_disks(seed, 1);
    (1..5).for_each(|member| cluster.start(member, 0));
    cluster.run(10 * S);
    (1..5).for_each(|member| cluster.crash(member));
    cluster.run(30 * S);
    cluster.world.replace_disk(5, has_disk.then(Default::default));
    (5..7).for_each(|member| start_via(&mut cluster, member, 0));
    cluster.run(10 * S);
    cluster.submit_task(5, S, without_retries());
    cluster.run(S);
    cluster
}

#[test]
fn restarts_after_a_scale_down_hold_no_task() {
    for (has_disk, restarts) in [(false, &[6][..]), (false, &[0, 6, 6]), (false, &[5]), (true, &[6, 5])] {
        let mut cluster = after_a_scale_down(1, has_disk);
        for member in restarts {
            start_via(&mut cluster, *member, if *member == 0 { 5 } else { 0 });
            cluster.run(3 * S);
        }
        assert_each_runs_once(&mut cluster, &[6]);
    }
}

/// A restarted member reports the members that it knew as down only after its join timeout of ten seconds.
#[test]
fn failures_from_before_the_restart_of_a_holder_hold_no_newer_task() {
    for (is_submitted_first, starts) in [(false, 1), (true, 0)] {
        let mut cluster = Cluster::with_disks(1, 1);
        (1..5).for_each(|member| cluster.start(member, 0));
        cluster.run(10 * S);
        (1..5).for_each(|member| cluster.crash(member));
        cluster.run(30 * S);
        start_via(&mut cluster, 5, 0);
        cluster.run(10 * S);

        // The holder cannot tell whether members failed between an earlier submission and its restart.
        if is_submitted_first {
            cluster.submit_task(5, S, without_retries());
            cluster.run(S);
        }
        start_via(&mut cluster, 0, 5);
        cluster.run(8 * S);
        if !is_submitted_first {
            cluster.submit_task(5, S, without_retries());
        }
        cluster.run(S);

        start_via(&mut cluster, 5, 0);
        cluster.run(10 * S);
        work(&mut cluster, 5);
        cluster.run(30 * S);
        assert_eq!(cluster.jobs[0].starts.len(), starts, "submitted first: {is_submitted_first}");
    }
}

#[test]
fn the_advice_for_held_tasks_names_the_member_that_can_release_them() {
    let mut cluster = after_a_scale_down(1, false);
    for (member, contact) in [(0, 5), (5, 0)] {
        start_via(&mut cluster, member, contact);
        cluster.run(3 * S);
    }
    work(&mut cluster, 6);
    cluster.run(30 * S);
    let problems = cluster.world.with_member(5, |services, node, now| services.problems(node, now));
    let held = problems.iter().find(|problem| problem.kind.name() == "tasks_held").expect("the hold is reported");
    assert!(held.next.ends_with("run `gossip force-leave --all-down` on n0"), "{held:?}");

    for id in [1, 2, 3, 4].map(|member| cluster.world.id(member)) {
        cluster.with(0, |_, node, now| node.force_leave(now, id)).unwrap();
    }
    assert_each_runs_once(&mut cluster, &[]);
}

#[test]
fn a_young_task_does_not_release_the_old_ones_of_its_origin() {
    // Member 0 is not told of the later holders.
    let mut cluster = Cluster::with_disks(1, 1);
    cluster.start(1, 0);
    cluster.run(5 * S);
    cluster.submit_task(1, S, without_retries());
    cluster.run(S);
    (2..7).for_each(|member| cluster.start(member, 0));
    cluster.run(10 * S);
    cluster.world.split_off([0, 1]);
    cluster.run(40 * S);
    cluster.submit_task(1, S, without_retries());
    cluster.run(S);
    start_via(&mut cluster, 1, 0);
    [1, 2].into_iter().for_each(|member| work(&mut cluster, member));
    cluster.run(40 * S);
    heal(&mut cluster);
    assert_each_runs_once(&mut cluster, &[]);
}

#[test]
fn a_holder_that_changes_sides_and_restarts_again_repeats_no_task() {
    let mut cluster = Cluster::new(1, 9, 0);
    cluster.submit_task(0, S, without_retries());
    cluster.run(S);
    let id = cluster.id(0);
    let replicas: Vec<usize> = (1..9).filter(|it| cluster.with(*it, |tasks, _, _| tasks.get(id).is_some())).collect();
    let [staying, moving] = replicas[..] else { panic!("{replicas:?}") };
    cluster.world.split_off([0, staying, 9]);
    work(&mut cluster, moving);
    cluster.run(40 * S);

    cluster.crash(moving);
    cluster.world.split_off([0, staying, moving, 9]);
    cluster.world.replace_disk(9, Some(gossip_member::Stored::default()));
    for member in [9, moving, moving] {
        start_via(&mut cluster, member, staying);
        cluster.run(5 * S);
    }
    cluster.stop(&[0]);
    assert_each_runs_once(&mut cluster, &[9]);
}

#[test]
fn an_even_split_that_heals_member_by_member_repeats_no_task() {
    let mut cluster = Cluster::new(1, 8, 0);
    let job = cluster.submit_task(0, S, without_retries());
    cluster.run(S);
    let origin = cluster.world.id(0);
    let replicas = |cluster: &mut Cluster| -> Vec<usize> {
        let keepers = cluster.with(0, |tasks, _, _| tasks.keepers(origin));
        (0..8).filter(|member| keepers.iter().any(|keeper| keeper.id == cluster.world.id(*member))).collect()
    };
    let holders = replicas(&mut cluster);
    let near_side: Vec<usize> = (0..8).filter(|member| *member == 0 || !holders.contains(member)).take(4).collect();
    cluster.world.split_off(near_side.iter().copied());
    cluster.run(20 * S);
    [0, holders[1]].into_iter().for_each(|member| work(&mut cluster, member));
    cluster.run(20 * S);
    assert_eq!(cluster.jobs[job].starts.len(), 1);

    // The member that knows nothing of the task returns two seconds before the others.
    let informed = replicas(&mut cluster);
    cluster.world.heal();
    cluster.world.split_off(informed);
    let has_majority = |cluster: &mut Cluster| cluster.with(holders[1], |_, node, _| node.has_majority());
    assert!((0..600).any(|_| {
        cluster.run(S / 10);
        has_majority(&mut cluster)
    }));
    cluster.run(2 * S);
    heal(&mut cluster);
    assert_eq!(cluster.jobs[job].starts.len(), 1);
}

fn start_counts(cluster: &Cluster) -> Vec<usize> {
    cluster.jobs.iter().map(|job| job.starts.len()).collect()
}

#[test]
fn a_holder_approves_no_start_while_an_even_split_heals() {
    for seed in 1..=4 {
        let mut cluster = Cluster::with_disks(seed, 4);
        submit_everywhere(&mut cluster);
        cluster.world.split_off([0, 4, 5]);
        work(&mut cluster, 3);
        cluster.run(20 * S);
        // The newcomers see a majority, and member 0 sees half of the cluster.
        (4..6).for_each(|member| start_via(&mut cluster, member, 0));
        cluster.run(10 * S);
        (4..6).for_each(|member| work(&mut cluster, member));
        cluster.run(20 * S);

        heal(&mut cluster);
        // Half of the cluster is enough for member 0 to repeat its own task.
        assert_eq!(start_counts(&cluster)[1..], [1; 3], "seed {seed}");
    }
}

#[test]
fn a_held_task_waits_for_the_copy_of_a_returning_holder() {
    const SIZE: usize = 10;
    const NEWCOMERS: std::ops::Range<usize> = SIZE..SIZE + 4;

    for origin in 0..SIZE {
        let mut cluster = Cluster::new(1, SIZE, 0);
        cluster.submit_task(origin, S, without_retries());
        cluster.run(S);
        let origin_id = cluster.world.id(origin);
        let keepers = cluster.with(origin, |tasks, _, _| tasks.keepers(origin_id));
        let member_of = |id| (0..SIZE).find(|member| cluster.world.id(*member) == id).unwrap();
        let near_holder = member_of(keepers[1].id);
        let far_holder = member_of(keepers[2].id);

        // A newcomer takes over the task and sees a majority, but the holder on its side does not approve.
        cluster.world.split_off(NEWCOMERS.chain([origin, near_holder]));
        work(&mut cluster, far_holder);
        cluster.run(20 * S);
        NEWCOMERS.for_each(|member| start_via(&mut cluster, member, near_holder));
        cluster.run(10 * S);
        cluster.crash(origin);
        NEWCOMERS.for_each(|member| work(&mut cluster, member));
        cluster.run(20 * S);
        assert_eq!(start_counts(&cluster), [1]);

        // The missing holder is reachable three seconds before its copy arrives.
        let small_side = || NEWCOMERS.chain([near_holder]);
        small_side().for_each(|member| cluster.drop_copies(member));
        cluster.world.heal();
        cluster.with(far_holder, |_, node, now| node.join(now, SIZE as u64)).unwrap();
        cluster.run(3 * S);
        small_side().for_each(|member| cluster.accept_copies(member));
        cluster.run(10 * S);
        assert_eq!(start_counts(&cluster), [1], "origin {origin}");
    }
}
