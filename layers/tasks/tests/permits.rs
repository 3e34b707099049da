//! At-most-once tasks, with start permits from a real committee.

use std::num::NonZeroU32;

use gossip_member::{Declared, Stored};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Needs, Outcome, Task};

use crate::cluster::{Cluster, MS, S, skill};
use crate::stand_ins::{outcome_at, work};

fn once() -> Task {
    Task { retries: 0, needs_permit: true, ..Task::new(skill(), b"") }
}

fn start(cluster: &mut Cluster, member: usize, slots: u16, horizons: u32) {
    let mut settings = cluster.world.settings(member);
    settings.committee = Some(Declared::Names(["n0", "n1", "n2"].map(String::from).into()));
    settings.horizons = NonZeroU32::new(horizons).unwrap();
    cluster.start_with(member, slots, settings);
}

fn with_committee(seed: u64, members: usize, horizons: u32) -> Cluster {
    let mut cluster = Cluster::empty(seed);
    for member in 0..members {
        cluster.world.replace_disk(member, Some(Stored::default()));
        start(&mut cluster, member, 0, horizons);
    }
    cluster.run(15 * S);
    cluster
}

#[test]
fn orderly_stops_lose_no_task_that_has_a_permit() {
    for seed in 1..=crate::sized(1, 2) {
        let mut cluster = with_committee(seed, 3, 1);
        (0..250).for_each(|_| _ = cluster.submit_task(0, 300 * MS, once()));
        (0..3).for_each(|member| work(&mut cluster, member));
        for stopped in [&[0][..], &[1], &[0], &[0, 1, 2], &[0, 1, 2]] {
            let results = |cluster: &Cluster| cluster.jobs.iter().map(|job| job.results).sum::<usize>();
            let goal = results(&cluster) + 10;
            let is_reached = (0..3000).any(|_| {
                cluster.run(10 * MS);
                results(&cluster) >= goal
            });
            assert!(is_reached, "seed {seed}: no progress before {stopped:?}");
            cluster.stop(stopped);
            cluster.run(3 * S);
            stopped.iter().for_each(|member| start(&mut cluster, *member, 4, 1));
        }

        cluster.run(60 * S);
        for job in 0..250 {
            let end = (cluster.jobs[job].starts.len(), outcome_at(&mut cluster, 0, job));
            assert_eq!(end, (1, Some(Outcome::Done)), "seed {seed}: {}", cluster.explain(job));
        }
    }
}

#[test]
fn an_idempotency_key_holds_in_the_whole_cluster() {
    let mut cluster = with_committee(1, 5, 1);
    let mut extras = Extras::default();
    extras.set_idempotency_key(b"order-17");
    let jobs = [3, 4].map(|member| (member, cluster.submit_with(member, S, once(), extras.clone())));
    work(&mut cluster, 1);
    assert!(cluster.finish(10 * S));
    assert_eq!(cluster.jobs.iter().map(|job| job.starts.len()).sum::<usize>(), 1);

    let (origin, first) = jobs.into_iter().find(|(_, job)| cluster.jobs[*job].results == 1).unwrap();
    assert_eq!(outcome_at(&mut cluster, 7 - origin, 1 - first), Some(Outcome::Failed));
    let id = cluster.id(first);
    let replica = (0..3).find(|member| cluster.with(*member, |tasks, _, _| tasks.get(id).is_some())).unwrap();
    assert_eq!(cluster.with(replica, |tasks, node, now| tasks.submit_with(node, now, once(), extras)), Ok(id));
}

/// An idempotency key, and a routing key as the only need.
fn nightly(routing_key: Option<&str>) -> Extras {
    let mut needs = Needs::default();
    needs.key = routing_key.map(String::from);
    let mut extras = Extras::default();
    extras.set_idempotency_key(b"2030-01-31");
    extras.set_needs(&needs).unwrap();
    extras
}

#[test]
fn an_idempotency_key_starts_one_task_for_each_set_of_needs() {
    for order in [[None, Some("a"), Some("b")], [Some("a"), None, Some("b")]] {
        let mut cluster = with_committee(1, 6, 1);
        work(&mut cluster, 1);
        for (members, routing_key) in [[0, 3], [1, 4], [2, 5]].into_iter().zip(order) {
            let jobs = members.map(|member| cluster.submit_with(member, S, once(), nightly(routing_key)));
            cluster.run(15 * S);
            let starts: usize = jobs.iter().map(|job| cluster.jobs[*job].starts.len()).sum();
            assert_eq!(starts, 1, "{routing_key:?} of {order:?}");
        }
    }
}

#[test]
fn old_permits_are_deleted_around_a_task_that_waits_for_weeks() {
    // A day takes 10 s.
    let mut cluster = with_committee(1, 5, 8640);
    cluster.run(50 * S);
    work(&mut cluster, 1);
    let mut extras = Extras::default();
    extras.set_delay(200 * S);
    let delayed = cluster.submit_with(4, S, once(), extras);
    let prompt = cluster.submit_task(4, S, once());
    let key = format!("started/{}/1", cluster.id(prompt));
    let has_permit = |cluster: &mut Cluster| {
        cluster.world.with_member(0, |it, _, _| it.committee().committee().machine().unwrap().keys.get(&key).is_some())
    };
    cluster.run(5 * S);
    assert!(has_permit(&mut cluster));
    cluster.run(190 * S);
    assert!(!has_permit(&mut cluster));

    cluster.run(10 * S);
    assert_eq!(cluster.jobs[delayed].results, 1);
}

#[test]
fn a_kill_of_the_owner_loses_no_task_that_waits_for_a_committee_without_a_majority() {
    let mut cluster = with_committee(1, 3, 1);
    let job = cluster.submit_task(0, S, once());
    cluster.stop(&[1, 2]);
    work(&mut cluster, 0);
    cluster.run(15 * S);
    cluster.crash(0);
    (0..3).for_each(|member| start(&mut cluster, member, 1, 1));
    cluster.run(30 * S);
    assert_eq!(outcome_at(&mut cluster, 0, job), Some(Outcome::Done));
}
