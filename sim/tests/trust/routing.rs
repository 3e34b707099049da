//! Tasks are routed to workers that meet their requirements.

use gossip_core::internal::NodeExt as _;
use gossip_core::kv::Scope;
use gossip_core::reserved::key::WORK;
use gossip_sim::internal::world::Application;
use gossip_tasks::{Needs, Task, Verdict, Why};

use super::cluster::{Cluster, MS, S, needs, only, skills};

fn also(others: &str, share: u8) -> Needs {
    needs(|needs| (needs.skills, needs.share) = (skills(others), share))
}

#[test]
fn one_seat_needs_the_share_of_the_skills_and_the_best_match_comes_first() {
    let mut cluster = Cluster::new(1, 5, 5);
    cluster.work(1, "a,b,c,d");
    cluster.work(2, "d");
    let seat = cluster.work(2, "b,c,d");
    cluster.work(3, "a,b");
    ["a", "b", "c", "d"].into_iter().for_each(|skill| _ = cluster.work(4, skill));
    cluster.run(2 * S);
    assert_eq!(cluster.batch(&[0], 10, S, &also("b,c,d", 70)), [(1, 10)].into());
    // The best worker is busy now.
    let starts = cluster.batch(&[0], 30, MS, &also("b,c,d", 70));
    assert_eq!(starts.keys().collect::<Vec<_>>(), [&1, &2]);
    assert!(cluster.runs.iter().filter(|run| run.worker == 2).all(|run| run.seat == seat && run.skill == "b,c,d"));
    assert_eq!(cluster.batch(&[0], 30, MS, &also("b,c,d", 75)), [(1, 30)].into());
    assert_eq!(cluster.batch(&[0], 60, MS, &also("b,c,d", 0)).len(), 4);
}

#[test]
fn a_worker_that_names_no_sets_gets_no_task_that_needs_two_skills() {
    let mut cluster = Cluster::new(2, 3, 3);
    cluster.work(1, "a");
    cluster.work(1, "b");
    cluster.run(2 * S);
    let advert =
        cluster.with(1, |_, node, _| node.kv().get(Scope::Own(node.identity().id), WORK).unwrap().value.to_vec());
    assert_eq!(advert, b"slots=2 can=a,b", "as version 0.1 writes it");
    let id = cluster.submit(0, &also("b", 70));
    cluster.run(5 * S);
    assert_eq!(cluster.with(0, |tasks, _, _| (tasks.why(id), tasks.waiting())), (Some(Why::NoWorker), 1));
    cluster.work(2, "a,b");
    cluster.finish();
    assert_eq!(cluster.run_of(id).unwrap().worker, 2);
}

#[test]
fn tasks_that_nobody_may_take_block_no_others_and_follow_a_change_of_tags() {
    let mut cluster = Cluster::new(3, 3, 1);
    let stuck: Vec<_> = (0..40).map(|_| cluster.submit(0, &only(9))).collect();
    let plain = cluster.submit(0, &Needs::default());
    let tagged = cluster.submit(0, &only(2));
    cluster.run(S);
    assert!(!cluster.open.contains(&plain) && cluster.run_of(tagged).unwrap().worker == 2 && cluster.runs.len() == 2);
    let profile = gossip_member::Profile::new("n1", only(9).tags).unwrap().encode(512).unwrap();
    cluster.with(1, |_, node, now| node.set_profile(now, &profile).unwrap());
    cluster.finish();
    assert!(stuck.iter().all(|id| cluster.run_of(*id).unwrap().worker == 1));
}

#[test]
fn the_next_owner_of_a_task_knows_its_needs() {
    let mut cluster = Cluster::new(4, 5, 1);
    let id = cluster.submit(0, &only(5));
    cluster.run(2 * S);
    cluster.world.crash(0);
    cluster.run(30 * S);
    assert!(cluster.runs.is_empty());
    cluster.start(5, None);
    cluster.work(5, "a");
    cluster.run(10 * S);
    assert_eq!(cluster.run_of(id).unwrap().worker, 5);
}

#[test]
fn a_task_with_a_key_starts_again_at_its_worker_and_moves_when_that_fails() {
    let mut cluster = Cluster::new(5, 5, 1);
    let keyed = needs(|needs| needs.key = Some("k".into()));
    cluster.failing.extend(1..5);
    let starts = cluster.batch(&[0], 1, MS, &keyed);
    assert_eq!(starts.values().collect::<Vec<_>>(), [&3]);
    cluster.failing.clear();
    cluster.world.crash(*starts.keys().next().unwrap());
    assert_eq!(cluster.batch(&[0], 20, MS, &keyed).values().collect::<Vec<_>>(), [&20]);
}

#[test]
fn a_task_waits_for_a_worker_with_enough_trust() {
    let mut cluster = Cluster::new(6, 4, 1);
    let trusted = needs(|needs| needs.min_trust = 0.7);
    let id = cluster.submit(0, &trusted);
    cluster.run(5 * S);
    assert_eq!(cluster.with(0, |tasks, _, _| tasks.why(id)), Some(Why::NoWorker));
    cluster.open.clear();
    cluster.judge(&[0], 2, Verdict::Good, 3);
    assert_eq!(cluster.batch(&[0], 10, MS, &trusted), [(2, 11)].into());
}

#[test]
fn the_best_worker_is_the_one_with_the_best_verdicts() {
    let mut cluster = Cluster::new(7, 5, 2);
    cluster.judge(&[1], 3, Verdict::Good, 5);
    cluster.run(5 * S);
    for _ in 0..5 {
        let task = Task { choose_best: true, ..Task::new(skills("a").remove(0), b"") };
        let id = cluster.submit_task(0, task, &Needs::default());
        cluster.run(2 * S);
        assert_eq!(cluster.run_of(id).unwrap().worker, 3);
    }
}

#[test]
fn work_moves_from_a_hot_worker_to_a_cold_one_but_keys_stay() {
    let mut cluster = Cluster::new(8, 3, 1);
    let load = |cluster: &mut Cluster, load| {
        let is_hot = cluster.with(1, |tasks, node, now| tasks.handle_load(node, now, 1, load, 80).unwrap().unwrap());
        cluster.run(S);
        assert_eq!(cluster.with(0, |tasks, _, now| tasks.load(now).hot), usize::from(is_hot));
        is_hot
    };
    assert_eq!([80, 81, 30].map(|it| load(&mut cluster, it)), [false, true, true]);
    assert_eq!(cluster.batch(&[0, 1], 20, MS, &Needs::default()), [(2, 20)].into());
    assert_eq!(cluster.with(0, |tasks, _, _| tasks.counters().moved), 10);
    let keyed: Vec<_> =
        (0..20).map(|key| cluster.submit(0, &needs(|needs| needs.key = Some(key.to_string())))).collect();
    cluster.run(5 * S);
    let waiting = cluster.open.clone();
    assert!((1..keyed.len()).contains(&waiting.len()));
    assert!(!load(&mut cluster, 29));
    cluster.finish();
    assert!(waiting.iter().all(|id| cluster.run_of(*id).unwrap().worker == 1));
}
