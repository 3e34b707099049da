//! Tests the inputs and the limits of a worker's trust score.

use std::time::Duration;

use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::reserved::key::OPINIONS;
use gossip_sim::internal::world::Application;
use gossip_tasks::{Needs, RateError, Score, Verdict};

use super::cluster::{Cluster, MS, S, only};

#[test]
fn a_verdict_counts_once_and_can_be_corrected() {
    let mut cluster = Cluster::new(1, 2, 1);
    let id = cluster.submit(0, &Needs::default());
    let rate = |cluster: &mut Cluster, verdict| cluster.with(0, |tasks, node, now| tasks.rate(node, now, id, verdict));
    assert_eq!(rate(&mut cluster, Verdict::Bad), Err(RateError::NotDone));
    cluster.finish();
    (0..3).for_each(|_| _ = rate(&mut cluster, Verdict::Bad).unwrap());
    assert_eq!(cluster.score(0, 1).experience.bad, 1.0);
    assert!(cluster.score(0, 1).is_avoided);
    assert_eq!(cluster.batch(&[0], 3, MS, &Needs::default()), [(1, 3)].into(), "there is no other worker");
    rate(&mut cluster, Verdict::Good).unwrap();
    assert!(cluster.score(0, 1).value > 0.6);
}

#[test]
fn failures_lower_a_score_but_take_no_worker_out() {
    let mut cluster = Cluster::new(2, 4, 2);
    cluster.failing.insert(2);
    cluster.batch(&[0], 3, MS, &only(2));
    cluster.failing.clear();
    cluster.run(15 * S);
    assert!([0, 1].iter().all(|at| cluster.score(*at, 2).value < 0.45 && !cluster.score(*at, 2).is_avoided));
    assert!(cluster.batch(&[0], 40, MS, &Needs::default())[&2] > 10);
}

#[test]
fn workers_with_higher_scores_get_more_offers() {
    let mut cluster = Cluster::new(3, 9, 1);
    cluster.failing.extend(1..5);
    (1..5).for_each(|worker| _ = cluster.batch(&[0], 4, MS, &only(worker)));
    cluster.failing.clear();
    (5..9).for_each(|worker| cluster.judge(&[0], worker, Verdict::Good, 10));
    let starts = cluster.batch(&[0], 40, 500 * MS, &Needs::default());
    assert!(starts.range(..5).map(|(_, starts)| starts).sum::<usize>() < 12, "{starts:?}");
}

#[test]
fn the_opinion_of_a_newcomer_counts_little_at_first() {
    let mut cluster = Cluster::new(4, 2, 1);
    cluster.run(600 * S);
    cluster.start(2, None);
    cluster.run(2 * S);
    cluster.judge(&[2], 1, Verdict::Bad, 4);
    cluster.run(2 * S);
    assert!((0.48..Score::NEUTRAL).contains(&cluster.score(0, 1).value));
    cluster.run(600 * S);
    assert!(cluster.score(0, 1).is_avoided && cluster.score(0, 1).others_weight == 0.3);
}

#[test]
fn a_proven_liar_has_no_trust_and_no_voice() {
    let mut cluster = Cluster::new(5, 4, 2);
    cluster.judge(&[0], 2, Verdict::Good, 10);
    cluster.judge(&[2], 3, Verdict::Bad, 1);
    cluster.run(2 * S);
    assert!(cluster.score(0, 3).is_avoided);
    let liar = cluster.world.id(2);
    cluster.with(0, |tasks, _, now| tasks.trust_mut().convict(now, liar));
    assert_eq!([2, 3].map(|of| cluster.score(0, of).value), [0.0, Score::NEUTRAL]);
    assert_eq!(cluster.batch(&[0], 150, MS, &Needs::default()), [(3, 150)].into());
    assert!(cluster.score(1, 2).is_avoided && !cluster.score(1, 2).has_lied);
}

#[test]
fn experience_outlives_a_restart_and_the_application_sees_no_key() {
    let mut cluster = Cluster::new(6, 3, 2);
    let changes = |cluster: &mut Cluster| cluster.world.with(1, |member, _, _| member.events().len()).unwrap();
    let before = changes(&mut cluster);
    cluster.judge(&[0], 2, Verdict::Bad, 2);
    cluster.run(60 * S);
    assert_eq!((changes(&mut cluster), cluster.score(1, 2).opinions), (before, 1));
    let (own, snapshot) = (cluster.score(0, 2).own.unwrap(), cluster.with(0, |_, node, _| node.snapshot().to_vec()));
    // From the other members, and then from the disk alone.
    cluster.start(0, None);
    cluster.run(5 * S);
    assert!((cluster.score(0, 2).own.unwrap() - own).abs() < 0.01);
    (1..3).for_each(|member| _ = cluster.world.crash(member));
    cluster.start(0, Some(snapshot));
    assert!((cluster.score(0, 2).own.unwrap() - own).abs() < 0.01);
}

#[test]
fn no_value_of_the_key_moves_a_score_beyond_the_limit() {
    let mut cluster = Cluster::new(7, 3, 2);
    cluster.judge(&[1], 2, Verdict::Good, 1);
    cluster.run(2 * S);
    let real =
        cluster.with(1, |_, node, _| node.kv().get(Scope::Own(node.identity().id), OPINIONS).unwrap().value.to_vec());
    let mut counted = 0;
    for round in 0..200 {
        let mut value = real[..1].to_vec();
        for _ in 0..[1, 2, 200][round % 3] {
            value.extend(&real[1..9]);
            (0..6).for_each(|_| value.push([0, 255, cluster.world.below(256) as u8][cluster.world.below(3)]));
        }
        value.truncate(value.len().saturating_sub(cluster.world.below(20).saturating_sub(15)));
        let expires = [None, Some(60 * S), Some(86_400 * S), Some(Duration::from_secs(1 << 32))][round % 4];
        let options = WriteOptions { expires, ..WriteOptions::default() };
        cluster.with(1, |_, node, now| {
            let me = Scope::Own(node.identity().id);
            node.kv_mut(now).set_with(me, OPINIONS, &value, &options).unwrap();
        });
        cluster.run(300 * MS);
        let score = cluster.score(0, 2);
        assert!((0.35..=0.65).contains(&score.value) && score.opinions <= 1, "{score:?}");
        counted += score.opinions;
    }
    assert!(counted > 30, "{counted}");
}

#[test]
fn unchecked_results_do_not_outweigh_the_verdicts_of_others() {
    let mut cluster = Cluster::new(8, 4, 2);
    cluster.batch(&[0], 12, MS, &only(2));
    cluster.judge(&[1], 2, Verdict::Bad, 1);
    cluster.run(2 * S);
    assert!(cluster.score(0, 2).is_avoided);
    assert_eq!(cluster.batch(&[0], 40, MS, &Needs::default()), [(3, 40)].into());
}

/// Lets a new member join, rate a worker, and leave.
fn visit(cluster: &mut Cluster, member: usize, worker: usize, verdict: Verdict) {
    cluster.start(member, None);
    cluster.run(3 * S);
    cluster.judge(&[member], worker, verdict, 3);
    cluster.run(3 * S);
    cluster.world.with(member, |_, node, now| node.leave(now));
    cluster.run(5 * S);
    cluster.world.crash(member);
}

#[test]
fn verdicts_outlive_their_author_and_fade() {
    let mut cluster = Cluster::new(9, 3, 1);
    visit(&mut cluster, 3, 1, Verdict::Bad);
    (4..8).for_each(|member| visit(&mut cluster, member, 1, Verdict::Good));
    cluster.start(8, None);
    cluster.run(5 * S);
    assert!([0, 8].iter().all(|at| cluster.score(*at, 1).is_avoided && cluster.score(*at, 1).opinions == 1));

    // A member that knows the author only from its store.
    let snapshot = cluster.with(8, |_, node, _| node.snapshot().to_vec());
    cluster.start(8, Some(snapshot));
    assert!(cluster.score(8, 1).is_avoided);
    cluster.run(46 * 60 * S);
    assert!(!cluster.score(0, 1).is_avoided);
}

#[test]
fn a_machine_gains_no_voice_by_joining_again() {
    let mut cluster = Cluster::new(10, 4, 2);
    cluster.judge(&[1], 2, Verdict::Good, 3);
    (4..10).for_each(|member| visit(&mut cluster, member, 2, Verdict::Bad));
    cluster.run(600 * S);
    let score = cluster.score(0, 2);
    assert!(!score.is_avoided && score.opinions == 1, "{score:?}");
}
