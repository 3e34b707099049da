//! The sources of a score, and its limits.

use std::time::Duration;

use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::reserved::key::OPINIONS;
use gossip_tasks::{Needs, RateError, Score, Verdict};

use super::world::{MS, S, World, only};

#[test]
fn a_verdict_counts_once_and_can_be_corrected() {
    let mut world = World::new(1, 2, 1);
    let id = world.submit(0, &Needs::default());
    let rate = |world: &mut World, verdict| world.with(0, |tasks, node, now| tasks.rate(node, now, id, verdict));
    assert_eq!(rate(&mut world, Verdict::Bad), Err(RateError::NotDone));
    world.finish();
    (0..3).for_each(|_| _ = rate(&mut world, Verdict::Bad).unwrap());
    assert_eq!(world.score(0, 1).experience.bad, 1.0);
    assert!(world.score(0, 1).is_avoided);
    assert_eq!(world.batch(&[0], 3, MS, &Needs::default()), [(1, 3)].into(), "there is no other worker");
    rate(&mut world, Verdict::Good).unwrap();
    assert!(world.score(0, 1).value > 0.6);
}

#[test]
fn failures_lower_a_score_but_take_no_worker_out() {
    let mut world = World::new(2, 4, 2);
    world.failing.insert(2);
    world.batch(&[0], 3, MS, &only(2));
    world.failing.clear();
    world.run(15 * S);
    assert!([0, 1].iter().all(|at| world.score(*at, 2).value < 0.45 && !world.score(*at, 2).is_avoided));
    assert!(world.batch(&[0], 40, MS, &Needs::default())[&2] > 10);
}

#[test]
fn workers_with_higher_scores_get_more_offers() {
    let mut world = World::new(3, 9, 1);
    world.failing.extend(1..5);
    (1..5).for_each(|worker| _ = world.batch(&[0], 4, MS, &only(worker)));
    world.failing.clear();
    (5..9).for_each(|worker| world.judge(&[0], worker, Verdict::Good, 10));
    let starts = world.batch(&[0], 40, 500 * MS, &Needs::default());
    assert!(starts.range(..5).map(|(_, starts)| starts).sum::<usize>() < 12, "{starts:?}");
}

#[test]
fn the_opinion_of_a_newcomer_counts_little_at_first() {
    let mut world = World::new(4, 2, 1);
    world.run(600 * S);
    world.start(2, None);
    world.run(2 * S);
    world.judge(&[2], 1, Verdict::Bad, 4);
    world.run(2 * S);
    assert!((0.48..Score::NEUTRAL).contains(&world.score(0, 1).value));
    world.run(600 * S);
    assert!(world.score(0, 1).is_avoided && world.score(0, 1).others_weight == 0.3);
}

#[test]
fn a_proven_liar_has_no_trust_and_no_voice() {
    let mut world = World::new(5, 4, 2);
    world.judge(&[0], 2, Verdict::Good, 10);
    world.judge(&[2], 3, Verdict::Bad, 1);
    world.run(2 * S);
    assert!(world.score(0, 3).is_avoided);
    let liar = world.lab.id(2);
    world.with(0, |tasks, _, now| tasks.trust_mut().convict(now, liar));
    assert_eq!([2, 3].map(|of| world.score(0, of).value), [0.0, Score::NEUTRAL]);
    assert_eq!(world.batch(&[0], 150, MS, &Needs::default()), [(3, 150)].into());
    assert!(world.score(1, 2).is_avoided && !world.score(1, 2).has_lied);
}

#[test]
fn experience_outlives_a_restart_and_the_application_sees_no_key() {
    let mut world = World::new(6, 3, 2);
    let changes = |world: &mut World| world.lab.with(1, |above, _, _| above.1).unwrap();
    let before = changes(&mut world);
    world.judge(&[0], 2, Verdict::Bad, 2);
    world.run(60 * S);
    assert_eq!((changes(&mut world), world.score(1, 2).opinions), (before, 1));
    let (own, snapshot) = (world.score(0, 2).own.unwrap(), world.with(0, |_, node, _| node.snapshot().to_vec()));
    // From the other members, and then from the disk alone.
    world.start(0, None);
    world.run(5 * S);
    assert!((world.score(0, 2).own.unwrap() - own).abs() < 0.01);
    (1..3).for_each(|member| _ = world.lab.crash(member));
    world.start(0, Some(snapshot));
    assert!((world.score(0, 2).own.unwrap() - own).abs() < 0.01);
}

#[test]
fn no_value_of_the_key_moves_a_score_beyond_the_limit() {
    let mut world = World::new(7, 3, 2);
    world.judge(&[1], 2, Verdict::Good, 1);
    world.run(2 * S);
    let real =
        world.with(1, |_, node, _| node.kv().get(Scope::Own(node.identity().id), OPINIONS).unwrap().value.to_vec());
    let mut counted = 0;
    for round in 0..200 {
        let mut value = real[..1].to_vec();
        for _ in 0..[1, 2, 200][round % 3] {
            value.extend(&real[1..9]);
            (0..6).for_each(|_| value.push([0, 255, world.lab.below(256) as u8][world.lab.below(3)]));
        }
        value.truncate(value.len().saturating_sub(world.lab.below(20).saturating_sub(15)));
        let expires = [None, Some(60 * S), Some(86_400 * S), Some(Duration::from_secs(1 << 32))][round % 4];
        let options = WriteOptions { expires, ..WriteOptions::default() };
        world.with(1, |_, node, now| {
            let me = Scope::Own(node.identity().id);
            node.kv_mut(now).set_with(me, OPINIONS, &value, &options).unwrap();
        });
        world.run(300 * MS);
        let score = world.score(0, 2);
        assert!((0.35..=0.65).contains(&score.value) && score.opinions <= 1, "{score:?}");
        counted += score.opinions;
    }
    assert!(counted > 30, "{counted}");
}

#[test]
fn unchecked_results_do_not_outweigh_the_verdicts_of_others() {
    let mut world = World::new(8, 4, 2);
    world.batch(&[0], 12, MS, &only(2));
    world.judge(&[1], 2, Verdict::Bad, 1);
    world.run(2 * S);
    assert!(world.score(0, 2).is_avoided);
    assert_eq!(world.batch(&[0], 40, MS, &Needs::default()), [(3, 40)].into());
}

/// Lets a new member join, rate a worker, and leave.
fn visit(world: &mut World, member: usize, worker: usize, verdict: Verdict) {
    world.start(member, None);
    world.run(3 * S);
    world.judge(&[member], worker, verdict, 3);
    world.run(3 * S);
    world.lab.with(member, |_, node, now| node.leave(now));
    world.run(5 * S);
    world.lab.crash(member);
}

#[test]
fn verdicts_outlive_their_author_and_fade() {
    let mut world = World::new(9, 3, 1);
    visit(&mut world, 3, 1, Verdict::Bad);
    (4..8).for_each(|member| visit(&mut world, member, 1, Verdict::Good));
    world.start(8, None);
    world.run(5 * S);
    assert!([0, 8].iter().all(|at| world.score(*at, 1).is_avoided && world.score(*at, 1).opinions == 1));

    // A member that knows the author only from its store.
    let snapshot = world.with(8, |_, node, _| node.snapshot().to_vec());
    world.start(8, Some(snapshot));
    assert!(world.score(8, 1).is_avoided);
    world.run(46 * 60 * S);
    assert!(!world.score(0, 1).is_avoided);
}

#[test]
fn a_machine_gains_no_voice_by_joining_again() {
    let mut world = World::new(10, 4, 2);
    world.judge(&[1], 2, Verdict::Good, 3);
    (4..10).for_each(|member| visit(&mut world, member, 2, Verdict::Bad));
    world.run(600 * S);
    let score = world.score(0, 2);
    assert!(!score.is_avoided && score.opinions == 1, "{score:?}");
}
