//! A member says when tasks lack copies, or a worker cannot be reached.

use crate::world::{S, World, skill};
use gossip_tasks::{Copies, Tasks, TasksConfig, Trouble};

/// Submits a task at member 0, and returns its copies once it is kept.
fn copies_when_kept(world: &mut World) -> Copies {
    let job = world.submit(0, S);
    while world.jobs[job].kept.is_none() {
        world.run(S / 100);
    }
    copies(world, job)
}

fn copies(world: &mut World, job: usize) -> Copies {
    let id = world.id(job);
    world.with(0, |tasks, node, _| tasks.copies(node, id)).expect("member 0 owns the task")
}

#[test]
fn a_healthy_cluster_of_any_size_holds_the_copies_that_it_promises() {
    for (members, copies) in [(1, 0), (2, 1), (3, 2), (6, 2)] {
        let mut world = World::new(1, members, 0);
        assert_eq!(copies_when_kept(&mut world), Copies { held: copies, promised: copies });
    }
}

#[test]
fn a_task_lacks_copies_while_members_are_down() {
    let mut world = World::new(1, 3, 0);
    world.crash(1);
    assert_eq!(copies_when_kept(&mut world), Copies { held: 1, promised: 2 });
    world.crash(2);
    assert_eq!(copies_when_kept(&mut world), Copies { held: 0, promised: 2 });
    [1, 2].into_iter().for_each(|member| world.start(member, 0));
    world.run(5 * S);
    assert_eq!([0, 1].map(|job| copies(&mut world, job).is_short()), [false; 2]);
}

#[test]
fn a_member_that_restarts_alone_still_promises_copies() {
    let mut world = World::new(1, 3, 0);
    let cluster = world.with(0, |_, node, _| node.cluster_id()).unwrap();
    (0..3).for_each(|member| world.crash(member));
    world.start(0, 0);
    world.with(0, |_, node, _| node.resume_cluster(cluster));
    assert_eq!(copies_when_kept(&mut world), Copies { held: 0, promised: 2 });
}

#[test]
fn a_full_keeper_holds_no_copy() {
    let mut world = World::new(1, 3, 0);
    world.with(1, |tasks, node, _| *tasks = Tasks::new(node, TasksConfig { max_bytes: 0, ..TasksConfig::default() }));
    let job = world.submit(0, S);
    world.run(S);
    assert_eq!(copies(&mut world, job), Copies { held: 1, promised: 2 });
}

fn troubles(world: &mut World, member: usize) -> Vec<Trouble> {
    world.with(member, |tasks, node, now| tasks.troubles(node, now))
}

#[test]
fn there_is_no_trouble_while_all_works() {
    for members in [1, 2, 5] {
        let mut world = World::new(1, members, 1);
        for step in 0..300 {
            if step % 5 == 0 {
                world.submit(step % members, 2 * S);
            }
            if step == 100 {
                world.start(members, 1);
            }
            world.run(S / 10);
            (0..members).for_each(|member| assert_eq!(troubles(&mut world, member), [], "step {step}"));
        }
    }
}

#[test]
fn missing_copies_are_a_trouble_until_they_are_made() {
    let mut world = World::new(1, 3, 0);
    (0..2).for_each(|_| _ = world.submit(0, S));
    world.run(5 * S);
    let crashed = world.lab.now();
    world.crash(1);
    world.run(20 * S);
    let found = troubles(&mut world, 0);
    assert!(matches!(found[..], [Trouble::TooFewCopies { tasks: 2, since }] if since > crashed), "{found:?}");
    world.start(3, 0);
    world.run(20 * S);
    assert_eq!(troubles(&mut world, 0), []);
    // A keeper is alive, but the owner does not reach it.
    world.lab.network.reaches = Box::new(|from, to| (from, to) != (0, 3));
    world.submit(0, S);
    world.run(12 * S);
    assert!(matches!(troubles(&mut world, 0)[..], [Trouble::TooFewCopies { tasks: 1, .. }]));
    world.lab.network.reaches = Box::new(|_, _| true);
    world.run(10 * S);
    assert_eq!(troubles(&mut world, 0), []);
}

#[test]
fn an_unreachable_worker_is_a_trouble_until_it_answers() {
    let mut world = World::new(1, 4, 0);
    world.with(3, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
    world.run(5 * S);
    world.lab.network.reaches = Box::new(|from, to| (from, to) != (0, 3));
    let job = world.submit(0, S);
    world.run(8 * S);
    let (id, worker) = (world.id(job), world.lab.id(3));
    world.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    world.run(20 * S);
    let found = troubles(&mut world, 0);
    assert!(matches!(found[..], [Trouble::UnreachableWorker { worker: named, .. }] if named == worker), "{found:?}");
    world.lab.network.reaches = Box::new(|_, _| true);
    world.run(6 * S);
    assert_eq!(troubles(&mut world, 0), []);
}

#[test]
fn tasks_that_nobody_can_take_are_a_trouble_until_a_worker_can() {
    let mut world = World::new(1, 3, 0);
    let stuck = |world: &mut World| match world.with(0, |tasks, _, now| tasks.lack_of_workers(now)) {
        Some(Trouble::NoWorker { tasks, .. }) => tasks,
        _ => 0,
    };
    let jobs = [world.submit(0, 100 * S), world.submit(0, 100 * S)];
    world.run(9 * S);
    assert_eq!(stuck(&mut world), 0);
    world.run(2 * S);
    assert_eq!(stuck(&mut world), 2);

    let seat = world.with(1, |tasks, node, now| tasks.work(node, now, &[skill()], 1).unwrap());
    world.run(S);
    assert_eq!((stuck(&mut world), world.jobs[jobs[1]].starts.len()), (0, 0), "a busy worker is no trouble");

    // One peak, and then a load between the two limits.
    let stuck_at = |second| {
        world.with(1, |tasks, node, now| {
            tasks.handle_load(node, now, seat, if second == 0 { 90 } else { 40 }, 80).unwrap()
        });
        world.run(S);
        stuck(&mut world)
    };
    assert_eq!((0..40).map(stuck_at).collect::<Vec<_>>(), [[1; 30].as_slice(), &[0; 10]].concat());
}

#[test]
fn further_skills_hide_no_earlier_ones_and_are_refused_at_the_limit() {
    let mut world = World::new(1, 2, 0);
    let mut offer =
        |name: &str| world.with(1, |tasks, node, now| tasks.work(node, now, &[name.parse().unwrap()], 1).is_ok());
    assert!(offer("zulu"));
    let offered = (0..300).filter(|number| offer(&format!("a{number}"))).count();
    assert_eq!(offered + 1, Tasks::MAX_SKILLS);
    world.run(2 * S);
    let known = world.with(0, |tasks, _, _| tasks.workers().map(|(_, advert, _)| advert.skills.len()).sum::<usize>());
    assert_eq!(known, Tasks::MAX_SKILLS);

    let own = gossip_core::kv::Scope::Own(world.lab.id(1));
    let advert = world.with(0, |_, node, _| String::from_utf8(node.kv().get(own, b"work").unwrap().value.to_vec()));
    assert_eq!(advert.unwrap().split(',').nth(15), Some("zulu"), "earlier versions read 16 skills");
}
