//! Members that a node knew before its restart and has not seen since.

#![cfg(feature = "kv")]

use gossip_core::internal::NodeJournalExt as _;
use gossip_core::kv::{KvError, Scope};
use gossip_core::{Config, Status};

use crate::cluster::{Cluster, id};

/// The snapshot and the member record of a node.
type Disk = (Vec<u8>, Vec<u8>);

fn five_members() -> Cluster {
    let mut cluster = Cluster::joined(5, &Config::lan());
    let now = cluster.now;
    cluster.node(5).set_metadata(now, b"five").unwrap();
    cluster.run(3);
    cluster
}

fn crash_with_disk(cluster: &mut Cluster, at: u64) -> Disk {
    let now = cluster.now;
    let disk = (cluster.node(at).snapshot().to_vec(), cluster.node(at).member_record(now));
    cluster.crash(at);
    disk
}

fn restart(cluster: &mut Cluster, at: u64, (snapshot, record): &Disk, hours_later: u64) {
    let now = cluster.now;
    cluster.start(at, 2 + hours_later, Config::lan());
    cluster.node(at).handle_wall_clock(now, 1_700_000_000_000 + hours_later * 3_600_000);
    let mut recovery = cluster.node(at).recover(now);
    recovery.snapshot(&mut [snapshot.clone()].into_iter()).unwrap();
    recovery.record(record).unwrap();
    _ = recovery.finish();
}

#[test]
fn the_keys_of_a_missing_member_can_be_deleted_only_after_it_is_removed() {
    let mut cluster = five_members();
    let scope = Scope::Own(id(5));
    cluster.with(5, |node, now| node.kv_mut(now).set(scope, b"k", b"v")).unwrap();
    cluster.run(3);
    let disks: Vec<Disk> = (1..=5).map(|at| crash_with_disk(&mut cluster, at)).collect();
    restart(&mut cluster, 1, &disks[0], 0);

    for seconds in [0, 12] {
        cluster.run(seconds);
        assert_eq!(cluster.with(1, |node, now| node.kv_mut(now).delete(scope, b"k")), Err(KvError::NotOwner));
    }
    cluster.with(1, |node, now| node.force_leave(now, id(5))).unwrap();
    cluster.with(1, |node, now| node.kv_mut(now).delete(scope, b"k")).unwrap();
}

#[test]
fn deleting_a_missing_key_of_another_member_depends_on_whether_it_has_left() {
    let mut cluster = five_members();
    let delete = |cluster: &mut Cluster| cluster.with(1, |node, now| node.kv_mut(now).delete(Scope::Own(id(5)), b"k"));
    assert_eq!(delete(&mut cluster), Err(KvError::NotOwner));

    cluster.with(5, |node, now| node.leave(now));
    cluster.run(3);
    assert_eq!(delete(&mut cluster), Err(KvError::NotFound));
}

#[test]
fn members_that_do_not_return_after_a_restart_of_all_are_down_until_they_do_or_are_removed() {
    let mut cluster = five_members();
    let disks: Vec<Disk> = (1..=5).map(|at| crash_with_disk(&mut cluster, at)).collect();
    restart(&mut cluster, 1, &disks[0], 0);
    restart(&mut cluster, 2, &disks[1], 0);
    assert!(cluster.nodes[&1].is_in_minority());
    assert_eq!(cluster.status(5, 1), None);

    cluster.run(12);
    let members = cluster.nodes[&1].members();
    assert_eq!(members.get(id(5)).map(|five| (five.status, five.metadata)), Some((Status::Down, &b"five"[..])));
    assert_eq!((members.live(), members.len(), members.iter().count(), members.since_start().len()), (2, 5, 5, 2));
    assert!(cluster.nodes[&2].is_in_minority());

    let now = cluster.now;
    cluster.node(1).force_leave(now, id(5)).unwrap();
    cluster.run(1);
    for node in cluster.nodes.values() {
        let five = node.members().get(id(5)).unwrap();
        assert_eq!((five.status, five.metadata, node.is_in_minority()), (Status::Left, &b"five"[..], false));
    }

    restart(&mut cluster, 3, &disks[2], 0);
    cluster.until(5, "3 is back", |cluster| cluster.status(3, 1) == Some(Status::Alive));
    assert_eq!(cluster.nodes[&1].members().iter().count(), 5);
}

#[test]
fn a_member_that_has_left_while_a_node_was_off_is_not_down_there() {
    let mut cluster = five_members();
    let disk = crash_with_disk(&mut cluster, 1);
    let now = cluster.now;
    cluster.node(5).leave(now);
    cluster.run(20);

    restart(&mut cluster, 1, &disk, 0);
    cluster.run(12);
    assert_eq!(cluster.status(5, 1), Some(Status::Left));
}

#[test]
fn restarts_do_not_keep_a_missing_member_for_ever() {
    let mut cluster = five_members();
    (2..=5).for_each(|at| cluster.crash(at));
    for (hours_later, is_remembered) in [(0, true), (20, true), (30, false)] {
        let disk = crash_with_disk(&mut cluster, 1);
        restart(&mut cluster, 1, &disk, hours_later);
        cluster.run(12);
        assert_eq!(cluster.status(5, 1).is_some(), is_remembered, "after {hours_later} h");
        assert_eq!(cluster.nodes[&1].is_in_minority(), is_remembered, "after {hours_later} h");
    }
}

#[test]
fn a_snapshot_alone_tells_a_node_that_it_is_in_a_minority() {
    let mut cluster = five_members();
    let (snapshot, _) = crash_with_disk(&mut cluster, 1);
    let now = cluster.now;
    cluster.start(1, 2, Config::lan());
    cluster.node(1).restore(now, &snapshot).unwrap();

    assert!(cluster.nodes[&1].is_in_minority());
    cluster.until(5, "it has met the others", |cluster| !cluster.nodes[&1].is_in_minority());
}

#[test]
fn a_node_that_was_off_learns_that_a_former_member_was_removed() {
    let mut cluster = five_members();
    let disks: Vec<Disk> = (1..=5).map(|at| crash_with_disk(&mut cluster, at)).collect();
    restart(&mut cluster, 1, &disks[0], 0);
    let now = cluster.now;
    cluster.node(1).force_leave(now, id(5)).unwrap();

    restart(&mut cluster, 2, &disks[1], 0);
    cluster.run(12);
    assert_eq!([4, 5].map(|of| cluster.status(of, 2)), [Some(Status::Down), Some(Status::Left)]);
}

#[test]
fn a_restarted_member_learns_within_a_second_who_has_left_while_it_was_off() {
    let mut cluster = five_members();
    let disk = crash_with_disk(&mut cluster, 1);
    let now = cluster.now;
    cluster.node(5).leave(now);
    cluster.run(4);
    cluster.crash(5);

    restart(&mut cluster, 1, &disk, 0);
    let now = cluster.now;
    cluster.node(1).join(now, 2).unwrap();
    cluster.run(1);
    (2..=4).for_each(|at| cluster.crash(at));
    cluster.run(12);
    assert_eq!(cluster.status(5, 1), Some(Status::Left));
}
