//! Measures the figures quoted in `docs/internals/measurements.md`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip_sim::internal::world::Application;
use gossip_tasks::{Needs, Verdict};

use super::cluster::{Cluster, MS, S, needs, only, skills};
use crate::size;

fn seeds() -> RangeInclusive<u64> {
    crate::seeds::seeds(1..=size(1, 10))
}

#[test]
fn a_new_submitter_avoids_workers_that_others_found_wrong() {
    let (members, tasks) = size((16, 200), (64, 1000));
    for seed in seeds() {
        let raters: Vec<usize> = (0..members / 8).collect();
        let mut cluster = Cluster::new(seed, members, raters.len());
        cluster.wrong.extend(members - members / 8..members);
        // The share of a newcomer's tasks with wrong results. The newcomer itself rates nothing.
        let share = |cluster: &mut Cluster, member: usize, pause: Duration| {
            cluster.start(member, None);
            cluster.run(5 * S);
            let starts = cluster.batch(&[member], tasks, pause, &Needs::default());
            100.0 * cluster.wrong.iter().filter_map(|it| starts.get(it)).sum::<usize>() as f64 / tasks as f64
        };
        let unwarned = share(&mut cluster, members, 50 * MS);
        cluster.raters.extend(&raters);
        cluster.batch(&raters, 12 * members, 20 * MS, &Needs::default());
        cluster.run(10 * S);
        let (calm, flooded) =
            (share(&mut cluster, members + 1, 50 * MS), share(&mut cluster, members + 2, Duration::ZERO));
        println!(
            "seed {seed}: wrong results {unwarned} % without verdicts; {calm} % with them, {flooded} % with all workers busy"
        );
        assert!(unwarned > 6.0 && calm <= 2.0 && flooded <= 2.0);
    }
}

#[test]
fn slander_by_a_third_moves_a_score_little_and_leaves_the_worker_its_work() {
    let members = size(12, 64);
    for (seed, honest_rate) in seeds().flat_map(|seed| [(seed, true), (seed, false)]) {
        let (submitters, victim) = ([0, 1, 2], 3);
        let gang: Vec<usize> = (members - members / 3..members).collect();
        let mut cluster = Cluster::new(seed, members, victim);
        cluster.raters.extend(submitters.iter().filter(|_| honest_rate));
        let before = cluster.batch(&submitters, 20 * members, 20 * MS, &Needs::default())[&victim];
        cluster.run(20 * S);
        let honest = 0..gang[0];
        let scores: Vec<f64> = honest.clone().map(|at| cluster.score(at, victim).value).collect();

        cluster.judge(&gang, victim, Verdict::Bad, 4);
        gang.iter().for_each(|friend| cluster.judge(&gang, *friend, Verdict::Good, 1));
        cluster.run(20 * S);
        let moved = honest.map(|at| (scores[at] - cluster.score(at, victim).value).abs()).fold(0.0, f64::max);
        let after = cluster.batch(&submitters, 20 * members, 20 * MS, &Needs::default()).remove(&victim).unwrap_or(0);
        // Only the slander is known here.
        cluster.start(members, None);
        cluster.run(5 * S);
        assert!(cluster.score(members, victim).is_avoided);
        let trials =
            cluster.batch(&[members], size(200, 1000), 20 * MS, &Needs::default()).remove(&victim).unwrap_or(0);
        println!(
            "seed {seed}, honest members rate: {honest_rate}: moved by {moved:.3}; tasks {before} before, {after} after, {trials} of a newcomer"
        );
        assert!(moved > 0.1 && moved <= 0.3 && after > 0 && trials > 0);
    }
}

#[test]
fn a_worker_that_turns_bad_is_avoided_and_comes_back_when_mended() {
    let (members, good_tasks) = size((7, 200), (64, 1000));
    for seed in seeds() {
        let (submitters, worker) = ([0, 1, 2, 3], 4);
        let mut cluster = Cluster::new(seed, members, worker);
        cluster.raters.extend(submitters);
        cluster.batch(&submitters, good_tasks, 100 * MS, &only(worker));
        assert!(submitters.iter().all(|at| cluster.score(*at, worker).value > 0.9));

        cluster.wrong.insert(worker);
        let turned = cluster.world.now();
        let mut wrong = 0;
        // A submitter needs wrong results of its own, and a worker with a falling score rarely wins its tasks.
        while !submitters.iter().all(|at| cluster.score(*at, worker).is_avoided) {
            assert!(cluster.world.now() < turned + 600 * S, "not avoided after {wrong} wrong results");
            wrong += cluster.batch(&submitters, 60 * members, 50 * MS, &Needs::default()).remove(&worker).unwrap_or(0);
        }

        cluster.wrong.clear();
        let recovered = cluster.world.now();
        while submitters.iter().any(|at| cluster.score(*at, worker).is_avoided) {
            cluster.batch(&submitters, 4, 15 * S, &Needs::default());
            assert!(cluster.world.now() < recovered + 3600 * S);
        }
        let minutes = cluster.world.now().since(recovered).as_secs() / 60;
        let back = cluster.batch(&submitters, 50 * members, 50 * MS, &Needs::default()).remove(&worker).unwrap_or(0);
        println!(
            "seed {seed}: avoided after {wrong} wrong results; back after {minutes} min, with {back} of {} tasks",
            50 * members
        );
        assert!(wrong <= 20 && back > 0);
    }
}

#[test]
fn opinions_cost_nothing_while_nothing_happens() {
    let members = size(8, 64);
    for seed in seeds() {
        let all: Vec<usize> = (0..members).collect();
        let mut cluster = Cluster::new(seed, members, 0);
        // The bytes of five idle minutes. No key changes in them.
        let idle = |cluster: &mut Cluster| {
            cluster.run(members as u32 * 10 * S + 60 * S);
            let state = |cluster: &mut Cluster| {
                let bytes: u64 = all.iter().map(|member| cluster.world.bytes(*member)).sum();
                (bytes, cluster.with(0, |_, node, _| node.kv().fingerprint()))
            };
            let before = state(cluster);
            cluster.run(300 * S);
            let after = state(cluster);
            assert_eq!(before.1, after.1);
            (after.0 - before.0) as f64
        };
        let without = idle(&mut cluster);
        all.iter().for_each(|worker| {
            cluster.judge(&all, *worker, [Verdict::Good, Verdict::Bad][usize::from(worker % 8 == 7)], 1);
        });
        let with = idle(&mut cluster);
        println!("seed {seed}: idle bytes with opinions {:+.2} %", 100.0 * (with / without - 1.0));
        assert!(cluster.score(0, 1).opinions == members - 2 && with <= without * 1.05);
    }
}

#[test]
fn only_the_keys_of_a_worker_that_leaves_move() {
    let (members, keys) = size((18, 64), (64, 400));
    for seed in seeds() {
        let mut cluster = Cluster::new(seed, members, members - 16);
        let place = |cluster: &mut Cluster, from: usize| -> BTreeMap<usize, usize> {
            let of = |key: usize| needs(|needs| needs.key = Some(format!("key {seed} {key}")));
            let ids: Vec<_> = (0..keys).map(|key| cluster.submit(from, &of(key))).collect();
            cluster.finish();
            let places: BTreeMap<_, _> = ids.iter().map(|id| cluster.run_of(*id).unwrap().worker).enumerate().collect();
            for (key, worker) in &places {
                let owners = cluster.with(0, |tasks, _, now| tasks.workers_for(now, &skills("a")[0], &of(*key)));
                assert_eq!(owners[0], cluster.world.id(*worker));
            }
            places
        };
        let before = place(&mut cluster, 0);
        assert_eq!(before, place(&mut cluster, 1));
        let gone = before[&0];
        cluster.world.with(gone, |_, node, now| node.leave(now));
        cluster.run(5 * S);
        cluster.world.crash(gone);
        let after = place(&mut cluster, 1);
        let moved: Vec<_> = before.keys().filter(|key| before[*key] != after[*key]).collect();
        let its: Vec<_> = before.keys().filter(|key| before[*key] == gone).collect();
        println!("seed {seed}: the worker had {} of {keys} keys, and {} moved", its.len(), moved.len());
        assert!(moved == its && its.len() < keys / 5);
    }
}
