//! The version of the task protocol, and *outdated* members, which report a lower one.

use gossip_core::direct::Direct;
use gossip_core::reserved::port;
use gossip_core::{Event, Layer as _};
use gossip_member::Kind;
use gossip_sim::internal::world::Application;
use gossip_tasks::Outcome;

use crate::cluster::{Cluster, S};
use crate::stand_ins::{outcome_at, without_retries, work};

/// First byte of the response to a handshake.
const VERSION: u8 = 10;
const OUTDATED: usize = 2;

/// Returns the version in a response to a handshake.
fn version(event: &Event<u64>) -> Option<u8> {
    match event {
        Event::Direct(direct) if direct.port == port::TASKS && direct.data.first() == Some(&VERSION) => {
            direct.data.get(1).copied()
        }
        _ => None,
    }
}

/// Starts three members, of which member 0 takes [`OUTDATED`] for one with this version.
fn with_outdated_member(version: u8) -> Cluster {
    let mut cluster = Cluster::with_disks(1, 3);
    // The first task causes the handshakes, whose responses would replace the version.
    let first = cluster.submit(0, S);
    cluster.run(S);
    cancel(&mut cluster, first);

    let from = cluster.world.identity(OUTDATED);
    let event = Event::Direct(Direct { from, port: port::TASKS, data: vec![VERSION, version].into() });
    cluster.with(0, |tasks, node, now| tasks.handle_event(node, now, &event));
    cluster
}

fn cancel(cluster: &mut Cluster, job: usize) {
    let id = cluster.id(job);
    cluster.with(0, |tasks, node, now| tasks.cancel(node, now, id));
    cluster.run(S);
}

fn has_copy(cluster: &mut Cluster, member: usize, job: usize) -> bool {
    let id = cluster.id(job);
    cluster.with(member, |tasks, _, _| tasks.get(id).is_some())
}

fn reports_old_member(cluster: &mut Cluster) -> bool {
    let problems = cluster.world.with_member(0, |services, node, now| services.problems(node, now));
    problems.iter().any(|problem| problem.kind == Kind::OldMember)
}

/// Members of 0.1.8 send no claims to a member with a lower version, and exclude one that does not respond.
#[test]
fn a_handshake_gets_version_4_in_response() {
    let is_replicated_without = |dropped: fn(&Event<u64>) -> bool| {
        let mut cluster = Cluster::with_disks(1, 2);
        cluster.world.drop_events(0, dropped);
        let job = cluster.submit_task(0, S, without_retries());
        cluster.run(S);
        has_copy(&mut cluster, 1, job)
    };
    assert!(is_replicated_without(|event| version(event).is_some_and(|version| version != 4)));
    assert!(!is_replicated_without(|event| version(event) == Some(4)));
}

#[test]
fn an_outdated_member_keeps_its_rank_and_gets_a_task_with_claims_only_after_its_end() {
    for version in 1..4 {
        let mut cluster = with_outdated_member(version);
        let job = cluster.submit_task(0, S, without_retries());
        cluster.run(10 * S);
        assert!(has_copy(&mut cluster, 1, job) && !has_copy(&mut cluster, OUTDATED, job), "version {version}");

        let id = cluster.id(job);
        let [ours, theirs] = [0, OUTDATED].map(|it| cluster.with(it, |tasks, _, _| tasks.keepers(id.origin.id)));
        assert_eq!(ours, theirs);
        assert!(cluster.with(0, |tasks, node, _| tasks.copies(node, id)).unwrap().is_short());

        cancel(&mut cluster, job);
        assert_eq!(outcome_at(&mut cluster, OUTDATED, job), Some(Outcome::Cancelled));
    }
}

#[test]
fn a_task_without_retries_waits_until_its_outdated_replica_is_upgraded_or_stopped() {
    let upgrade = |cluster: &mut Cluster| cluster.start(OUTDATED, 0);
    let stop = |cluster: &mut Cluster| cluster.stop(&[OUTDATED]);
    for remedy in [upgrade, stop] {
        let mut cluster = with_outdated_member(3);
        let without = cluster.submit_task(0, S, without_retries());
        let with = cluster.submit(0, S);
        work(&mut cluster, 0);
        cluster.run(60 * S);
        assert_eq!(cluster.jobs[without].starts, []);
        assert_eq!(outcome_at(&mut cluster, 0, with), Some(Outcome::Done));
        assert!(reports_old_member(&mut cluster));

        remedy(&mut cluster);
        cluster.run(30 * S);
        assert_eq!(outcome_at(&mut cluster, 0, without), Some(Outcome::Done), "{}", cluster.explain(without));
        assert_eq!(cluster.jobs[without].starts.len(), 1);
        assert!(!reports_old_member(&mut cluster));
    }
}
