//! A task waits only for members that have held a replica of it.

use gossip_core::internal::NodeExt as _;
use gossip_sim::internal::world::Application;
use gossip_tasks::{Outcome, Task};

use crate::cluster::{Cluster, S, skill};
use crate::stand_ins::{outcome_at, without_retries, work};

/// Adds members without disks, and kills them.
fn scale_up_and_down(cluster: &mut Cluster, count: usize, then: u32) {
    let passing = cluster.world.size()..cluster.world.size() + count;
    passing.clone().for_each(|member| cluster.start(member, 0));
    cluster.run(5 * S);
    passing.for_each(|member| cluster.crash(member));
    cluster.run(then * S);
}

fn is_in_minority(cluster: &mut Cluster) -> bool {
    cluster.with(0, |_, node, _| node.is_in_minority())
}

/// Three members with disks, which have lost five others.
fn survivors() -> Cluster {
    let mut cluster = Cluster::with_disks(1, 3);
    scale_up_and_down(&mut cluster, 5, 30);
    assert!(is_in_minority(&mut cluster));
    cluster
}

#[test]
fn a_successor_in_a_minority_starts_and_ends_the_tasks_that_it_was_handed() {
    let mut cluster = survivors();
    cluster.start(8, 0);
    cluster.run(5 * S);
    let sound = cluster.submit_task(8, S, without_retries());
    let failing = cluster.submit(8, S);
    cluster.jobs[failing].always_fails = true;
    let expiring =
        cluster.submit_task(8, S, Task { expires: Some(10 * S), ..Task::new("other".parse().unwrap(), b"") });
    cluster.stop(&[8]);
    work(&mut cluster, 0);
    cluster.run(20 * S);
    let outcomes = [sound, failing, expiring].map(|job| outcome_at(&mut cluster, 0, job));
    assert_eq!(outcomes, [Outcome::Done, Outcome::Failed, Outcome::Expired].map(Some));
}

#[test]
fn a_holder_that_has_crashed_counts_again_only_with_its_disk() {
    for (keeps_disk, starts) in [(true, 1), (false, 0)] {
        let mut cluster = survivors();
        let job = cluster.submit_task(0, S, without_retries());
        cluster.run(S);
        if !keeps_disk {
            cluster.world.replace_disk(1, Some(gossip_member::Stored::default()));
        }
        cluster.start(1, 0);
        cluster.run(2 * S);
        work(&mut cluster, 0);
        cluster.run(20 * S);
        assert_eq!(cluster.jobs[job].starts.len(), starts);
    }
}

#[test]
fn a_minority_waits_for_the_word_of_each_holder() {
    let mut cluster = survivors();
    let job = cluster.submit_task(0, S, without_retries());
    cluster.run(S);
    cluster.world.cut([(0, 2), (2, 0)]);
    work(&mut cluster, 0);
    cluster.run(20 * S);
    assert_eq!(cluster.jobs[job].starts, []);
    cluster.world.heal();
    assert!(cluster.finish(20 * S));
}

#[test]
fn a_copy_that_a_replica_has_passed_on_counts() {
    for (is_cut_off, starts) in [(true, 0), (false, 1)] {
        let mut cluster = survivors();
        let job = cluster.submit_task(0, S, without_retries());
        let id = cluster.id(job);
        cluster.start(8, 0);
        cluster.run(5 * S);
        // The owner does not hear the question, so a replica answers it.
        cluster.world.drop_events(0, |event| matches!(event, gossip_core::Event::Direct(_)));
        cluster.with(8, |tasks, node, now| tasks.fetch(node, now, id));
        cluster.wait(10 * S, |cluster| cluster.with(8, |tasks, _, _| tasks.get(id).is_some()));
        cluster.world.split_off(is_cut_off.then_some(8));
        cluster.accept_copies(0);
        cluster.run(if is_cut_off { S } else { 150 * S });
        work(&mut cluster, 0);
        cluster.run(30 * S);
        assert_eq!(cluster.jobs[job].starts.len(), starts);
    }
}

#[test]
fn a_task_with_a_permit_needs_no_holder() {
    let mut cluster = survivors();
    let job = cluster.submit_task(0, S, Task { needs_permit: true, retries: 0, ..Task::new(skill(), b"") });
    let id = cluster.id(job);
    cluster.run(S);
    cluster.crash(0);
    work(&mut cluster, 1);
    let asks =
        |cluster: &mut Cluster, at| cluster.with(at, |tasks, _, _| tasks.why(id)) == Some(gossip_tasks::Why::NoPermit);
    cluster.wait(60 * S, |cluster| asks(cluster, 1) || asks(cluster, 2));
}

#[test]
fn members_that_a_majority_has_seen_down_for_minutes_count_no_more() {
    let mut cluster = Cluster::with_disks(1, 3);
    for _ in 0..3 {
        scale_up_and_down(&mut cluster, 2, 150);
        assert!(!is_in_minority(&mut cluster));
    }
    cluster.start(0, 0);
    cluster.run(20 * S);
    assert_eq!(cluster.with(0, |_, node, _| node.counted_members()), 3);

    cluster.start(3, 0);
    cluster.run(10 * S);
    cluster.world.split_off([0]);
    cluster.run(300 * S);
    assert_eq!(cluster.with(0, |_, node, _| node.counted_members()), 4);
}

#[test]
fn a_minority_writes_off_only_those_that_have_joined_it() {
    let mut cluster = survivors();
    scale_up_and_down(&mut cluster, 1, 300);
    assert_eq!(cluster.with(0, |_, node, _| node.counted_members()), 8);
}
