//! Health reports for under-replicated tasks and unreachable workers.

use crate::cluster::{Cluster, S, skill};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Copies, Tasks, TasksConfig, Trouble};

/// Submits a task at member 0, and returns its copies once it is kept.
fn copies_when_kept(cluster: &mut Cluster) -> Copies {
    let job = cluster.submit(0, S);
    while cluster.jobs[job].kept.is_none() {
        cluster.run(S / 100);
    }
    copies(cluster, job)
}

fn copies(cluster: &mut Cluster, job: usize) -> Copies {
    let id = cluster.id(job);
    cluster.with(0, |tasks, node, _| tasks.copies(node, id)).expect("member 0 owns the task")
}

#[test]
fn a_healthy_cluster_of_any_size_holds_the_copies_that_it_promises() {
    for (members, copies) in [(1, 0), (2, 1), (3, 2), (6, 2)] {
        let mut cluster = Cluster::new(1, members, 0);
        assert_eq!(copies_when_kept(&mut cluster), Copies { held: copies, promised: copies });
    }
}

#[test]
fn a_task_lacks_copies_while_members_are_down() {
    let mut cluster = Cluster::new(1, 3, 0);
    cluster.crash(1);
    assert_eq!(copies_when_kept(&mut cluster), Copies { held: 1, promised: 2 });
    cluster.crash(2);
    assert_eq!(copies_when_kept(&mut cluster), Copies { held: 0, promised: 2 });
    [1, 2].into_iter().for_each(|member| cluster.start(member, 0));
    cluster.run(5 * S);
    assert_eq!([0, 1].map(|job| copies(&mut cluster, job).is_short()), [false; 2]);
}

#[test]
fn a_member_that_restarts_alone_still_promises_copies() {
    let mut cluster = Cluster::new(1, 3, 0);
    let cluster_id = cluster.with(0, |_, node, _| node.cluster_id()).unwrap();
    (0..3).for_each(|member| cluster.crash(member));
    cluster.start(0, 0);
    cluster.with(0, |_, node, _| node.resume_cluster(cluster_id));
    assert_eq!(copies_when_kept(&mut cluster), Copies { held: 0, promised: 2 });
}

#[test]
fn a_full_keeper_holds_no_copy() {
    let mut cluster = Cluster::new(1, 3, 0);
    cluster.with(1, |tasks, node, _| *tasks = Tasks::new(node, TasksConfig { max_bytes: 0, ..TasksConfig::default() }));
    let job = cluster.submit(0, S);
    cluster.run(S);
    assert_eq!(copies(&mut cluster, job), Copies { held: 1, promised: 2 });

    cluster.world.network.loss = 0.2;
    for _ in 0..30 {
        assert_eq!(copies_when_kept(&mut cluster).held, 1);
    }
}

fn troubles(cluster: &mut Cluster, member: usize) -> Vec<Trouble> {
    cluster.with(member, |tasks, node, now| tasks.troubles(node, now))
}

#[test]
fn there_is_no_trouble_while_all_works() {
    for members in [1, 2, 5] {
        let mut cluster = Cluster::new(1, members, 1);
        for step in 0..300 {
            if step % 5 == 0 {
                cluster.submit(step % members, 2 * S);
            }
            if step == 100 {
                cluster.start(members, 1);
            }
            cluster.run(S / 10);
            (0..members).for_each(|member| assert_eq!(troubles(&mut cluster, member), [], "step {step}"));
        }
    }
}

#[test]
fn missing_copies_are_a_trouble_until_they_are_made() {
    let mut cluster = Cluster::new(1, 3, 0);
    (0..2).for_each(|_| _ = cluster.submit(0, S));
    cluster.run(5 * S);
    let crashed = cluster.world.now();
    cluster.crash(1);
    cluster.run(20 * S);
    let found = troubles(&mut cluster, 0);
    assert!(matches!(found[..], [Trouble::TooFewCopies { tasks: 2, since }] if since > crashed), "{found:?}");
    cluster.start(3, 0);
    cluster.run(20 * S);
    assert_eq!(troubles(&mut cluster, 0), []);
    // A keeper is alive, but the owner does not reach it.
    cluster.world.cut([(0, 3)]);
    cluster.submit(0, S);
    cluster.run(12 * S);
    assert!(matches!(troubles(&mut cluster, 0)[..], [Trouble::TooFewCopies { tasks: 1, .. }]));
    cluster.world.heal();
    cluster.run(10 * S);
    assert_eq!(troubles(&mut cluster, 0), []);
}

#[test]
fn an_unreachable_worker_is_a_trouble_until_it_answers() {
    let mut cluster = Cluster::new(1, 4, 0);
    cluster.with(3, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
    cluster.run(5 * S);
    cluster.world.cut([(0, 3)]);
    let job = cluster.submit(0, S);
    cluster.run(8 * S);
    let id = cluster.id(job);
    let worker = cluster.world.id(3);
    cluster.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    cluster.run(20 * S);
    let found = troubles(&mut cluster, 0);
    assert!(matches!(found[..], [Trouble::UnreachableWorker { worker: named, .. }] if named == worker), "{found:?}");
    cluster.world.heal();
    cluster.run(6 * S);
    assert_eq!(troubles(&mut cluster, 0), []);
}

#[test]
fn tasks_that_nobody_can_take_are_a_trouble_until_a_worker_can() {
    let mut cluster = Cluster::new(1, 3, 0);
    let stuck = |cluster: &mut Cluster| match cluster.with(0, |tasks, _, now| tasks.lack_of_workers(now)) {
        Some(Trouble::NoWorker { tasks, .. }) => tasks,
        _ => 0,
    };
    let jobs = [cluster.submit(0, 100 * S), cluster.submit(0, 100 * S)];
    cluster.run(9 * S);
    assert_eq!(stuck(&mut cluster), 0);
    cluster.run(2 * S);
    assert_eq!(stuck(&mut cluster), 2);

    let seat = cluster.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 1).unwrap());
    cluster.run(S);
    assert_eq!((stuck(&mut cluster), cluster.jobs[jobs[1]].starts.len()), (0, 0), "a busy worker is no trouble");

    // One peak, and then a load between the two limits.
    let stuck_at = |second| {
        cluster.with(1, |tasks, node, now| {
            tasks.handle_load(node, now, seat, if second == 0 { 90 } else { 40 }, 80).unwrap()
        });
        cluster.run(S);
        stuck(&mut cluster)
    };
    assert_eq!((0..40).map(stuck_at).collect::<Vec<_>>(), [[1; 30].as_slice(), &[0; 10]].concat());
}

#[test]
fn further_skills_hide_no_earlier_ones_and_are_refused_at_the_limit() {
    let mut cluster = Cluster::new(1, 2, 0);
    let mut offer =
        |name: &str| cluster.with(1, |tasks, node, now| tasks.work(node, now, &[name.parse().unwrap()], 1).is_ok());
    assert!(offer("zulu"));
    let offered = (0..300).filter(|number| offer(&format!("a{number}"))).count();
    assert_eq!(offered + 1, Tasks::MAX_SKILLS);
    cluster.run(2 * S);
    let known = cluster.with(0, |tasks, _, _| tasks.workers().map(|(_, advert, _)| advert.skills.len()).sum::<usize>());
    assert_eq!(known, Tasks::MAX_SKILLS);

    let own = gossip_core::kv::Scope::Own(cluster.world.id(1));
    let advert = cluster.with(0, |_, node, _| String::from_utf8(node.kv().get(own, b"work").unwrap().value.to_vec()));
    assert_eq!(advert.unwrap().split(',').nth(15), Some("zulu"), "earlier versions read 16 skills");
}
