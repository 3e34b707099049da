//! A refusal must lock out an expelled member, but not one that was refused because of a conflicting access list or a
//! wrong clock.

use gossip_core::NodeId;
use gossip_core::access::{Change, Invite, Refusal};
use gossip_core::internal::NodeAccessExt as _;
use gossip_sim::lab::{Lab, Nat, NatKind};

use super::cluster::{Cluster, DAY, S};

/// Starts `size` members. The last one has its own invite, which is returned.
fn start(size: usize) -> (Cluster, Invite) {
    let mut cluster = Cluster::new(Lab::new(1));
    let founding = cluster.founding.clone();
    (0..size - 1).for_each(|member| cluster.start(member, &founding, [0]));
    let invite = cluster.invite(0, None);
    cluster.start(size - 1, &invite, [0]);
    cluster.run(10 * S);
    (cluster, invite)
}

fn expel(cluster: &mut Cluster, member: usize) {
    let member = cluster.lab.id(member);
    cluster.change(0, Change::Expel { member, all: false });
}

#[track_caller]
fn assert_replicates(cluster: &mut Cluster, from: usize, to: usize, name: &str) {
    cluster.write(from, name);
    cluster.wait(20 * S, |cluster| cluster.has(to, name));
}

#[test]
fn rival_list_does_not_silence_a_member_that_its_own_side_admits() {
    for rival_changes in [1, 2] {
        let (mut cluster, invite) = start(4);
        cluster.lab.network.reaches = Box::new(|a, b| a / 2 == b / 2);
        (1..rival_changes).for_each(|_| _ = cluster.change(0, Change::Rotate));
        expel(&mut cluster, 3);
        cluster.change(2, Change::Rotate);
        cluster.run(3 * S);

        cluster.lab.network.reaches = Box::new(|_, _| true);
        cluster.run(30 * S);
        assert!(cluster.status(2).has_rival);
        assert_replicates(&mut cluster, 3, 2, "running");

        cluster.start(3, &invite, [0, 2]);
        assert_replicates(&mut cluster, 3, 2, "restarted");

        cluster.crash(3);
        cluster.erase_disk(3);
        cluster.start(3, &invite, [0, 2]);
        cluster.wait(3 * S, |cluster| cluster.status(3).number.is_some() && cluster.status(3).refusal.is_none());
        assert_replicates(&mut cluster, 3, 2, "without a disk");

        // The merge applies the expulsion to both sides.
        cluster.change(2, Change::Rotate);
        cluster.wait(20 * S, |cluster| cluster.status(3).is_suspended && cluster.keys(0..3).len() == 1);
    }
}

#[test]
fn wrong_clock_does_not_silence_a_member_with_a_valid_invite() {
    for (is_ahead, refusal) in [(true, Refusal::Expired), (false, Refusal::NoDate)] {
        let (mut cluster, _) = start(2);
        let invite = cluster.invite(0, Some(cluster.date() + DAY));

        // Only member 0 has the new list, which does not include member 2.
        cluster.lab.network.reaches = Box::new(|a, b| a != 0 && b != 0);
        cluster.change(0, Change::Rotate);
        let date = if is_ahead { cluster.date() + 2 * DAY } else { cluster.date() - DAY };
        cluster.with(0, |node, now| node.handle_wall_clock(now, date));
        cluster.start(2, &invite, [0, 1]);
        cluster.run(5 * S);

        cluster.lab.network.reaches = Box::new(|a, b| a == 2 || b == 2);
        cluster.wait(20 * S, |cluster| cluster.status(2).refusal == Some(refusal));
        assert_replicates(&mut cluster, 2, 1, "refused");

        cluster.lab.network.reaches = Box::new(|_, _| true);
        assert_replicates(&mut cluster, 2, 0, "healed");
        assert_eq!(cluster.status(2).refusal, None);
    }
}

#[test]
fn suspended_member_returns_only_with_a_new_invite() {
    for nat in [None, Some(Nat { kind: NatKind::Strict, expires: 30 * S })] {
        let (mut cluster, invite) = start(3);
        cluster.lab.set_nat(&[2], nat);
        cluster.start(2, &invite, [0]);
        cluster.run(10 * S);
        expel(&mut cluster, 2);
        cluster.wait(10 * S, |cluster| cluster.status(2).is_suspended);
        cluster.write(2, "while suspended");
        cluster.run(120 * S);
        assert!(!cluster.has(1, "while suspended"));

        let invite = cluster.invite(0, None);
        cluster.reload(2, &invite);
        cluster.wait(5 * S, |cluster| cluster.has(1, "while suspended"));
        assert_replicates(&mut cluster, 1, 2, "readmitted");
    }
}

#[test]
fn suspended_member_stays_out_of_a_cluster_that_returns_to_its_key() {
    let (mut cluster, _) = start(2);
    // The expelled member is notified within three one-way trips.
    expel(&mut cluster, 1);
    cluster.run(3 * cluster.lab.network.latency.1);
    assert!(cluster.status(1).is_suspended);

    cluster.crash(0);
    cluster.erase_disk(0);
    cluster.start(0, &cluster.founding.clone(), [1]);
    cluster.write(0, "inside");
    cluster.write(1, "outside");
    cluster.run(30 * S);

    assert_eq!(cluster.key(0), cluster.key(1));
    assert!(!cluster.has(1, "inside") && !cluster.has(0, "outside"));
    assert_eq!(cluster.with(0, |node, _| node.members().live()), 1);
}

#[test]
fn unknown_key_is_reported_unless_a_change_explains_it() {
    let (mut cluster, _) = start(3);
    let reports = |cluster: &mut Cluster| cluster.lab.with(0, |observer, _, _| observer.unknown_keys).unwrap();
    expel(&mut cluster, 2);
    cluster.run(5 * S);
    assert_eq!(reports(&mut cluster), 0);

    // This member has only the original key, as if it had been missed when the admin was added.
    let keyring = cluster.founding.keyring.clone();
    cluster.lab.start(3, 1, cluster.config.clone(), None, |_| super::Observer::default());
    cluster.with(3, |node, now| {
        node.set_keyring(now, keyring);
        node.join(now, 0).unwrap();
    });
    cluster.wait(S, |cluster| reports(cluster) == 1);
}

#[test]
fn starting_member_does_not_join_an_expelled_contact_that_is_unaware() {
    for (is_revoked, contacts) in [(true, [0, 1]), (true, [1, 0]), (false, [0, 1]), (false, [1, 0])] {
        let (mut cluster, shared_invite) = start(2);
        let invite = if is_revoked { shared_invite } else { cluster.invite(0, None) };
        cluster.lab.network.latency = (S / 1000, S / 1000);
        cluster.lab.network.reaches = Box::new(|a, b| a == 2 || b == 2);
        expel(&mut cluster, 1);
        cluster.write(1, "outside");

        cluster.start(2, &invite, contacts);
        cluster.run(10 * S);

        let case = format!("revoked: {is_revoked}, contacts: {contacts:?}");
        assert!(!cluster.has(2, "outside"), "{case}");
        assert_eq!(cluster.status(2).is_shut_out, is_revoked, "{case}");
        assert_eq!(cluster.with(2, |node, _| node.members().live()), if is_revoked { 1 } else { 2 }, "{case}");
    }
}

#[test]
fn readmitted_member_leaves_its_expelled_generation_behind() {
    for is_suspended_first in [true, false] {
        let (mut cluster, _) = start(3);
        cluster.lab.network.reaches = Box::new(move |a, b| is_suspended_first || a != 2 && b != 2);
        expel(&mut cluster, 2);
        cluster.run(5 * S);
        assert_eq!(cluster.status(2).is_suspended, is_suspended_first);

        let invite = cluster.invite(0, None);
        cluster.reload(2, &invite);
        cluster.lab.network.reaches = Box::new(|_, _| true);
        assert_replicates(&mut cluster, 2, 1, "readmitted");
        assert!(cluster.with(2, |node, _| node.identity() > node.expelled()[0]));
    }
}

fn newly_expelled(cluster: &mut Cluster, at: usize) -> Vec<NodeId> {
    Vec::from_iter(cluster.with(at, |node, _| node.take_newly_expelled()))
}

/// Expels member 2 and rotates the key while member 1 is cut off.
fn skip_expulsion(cluster: &mut Cluster) {
    cluster.lab.network.reaches = Box::new(|_, _| false);
    expel(cluster, 2);
    cluster.change(0, Change::Rotate);
    assert!(cluster.with(0, |node, _| node.expelled().is_empty()));
    cluster.lab.network.reaches = Box::new(|_, _| true);
    cluster.wait(10 * S, |cluster| cluster.keys(0..2).len() == 1 && cluster.status(2).is_suspended);
}

#[test]
fn member_that_skips_a_list_learns_of_each_expulsion_once() {
    let (mut cluster, _) = start(3);
    skip_expulsion(&mut cluster);
    assert_eq!(newly_expelled(&mut cluster, 1), [cluster.lab.id(2)]);

    cluster.change(0, Change::Rotate);
    cluster.wait(10 * S, |cluster| cluster.keys(0..2).len() == 1);
    assert_eq!(newly_expelled(&mut cluster, 1), []);

    let invite = cluster.invite(0, None);
    cluster.reload(2, &invite);
    cluster.wait(20 * S, |cluster| (0..2).all(|at| cluster.view(at).invites().len() == 3));
    skip_expulsion(&mut cluster);
    assert_eq!(newly_expelled(&mut cluster, 1), [cluster.lab.id(2)]);
}

#[test]
fn consecutive_expulsions_suspend_their_targets_immediately() {
    let (mut cluster, _) = start(3);
    let invite = cluster.invite(0, None);
    cluster.start(3, &invite, [0]);
    cluster.run(10 * S);
    cluster.lab.network.latency = (S / 1000, S / 1000);
    for target in [2, 3] {
        expel(&mut cluster, target);
        cluster.run(S / 50);
        assert!(cluster.status(target).is_suspended, "{target}");
    }
}

/// Member 2 has a list that the others have lost, as after a restore from copies, and they have expelled it.
#[test]
fn starting_member_takes_the_stricter_of_two_rival_lists() {
    for (lost_changes, own_changes) in [(1, 0), (3, 0), (1, 2)] {
        let (mut cluster, _) = start(3);
        let invite = cluster.invite(0, None);
        cluster.lab.network.reaches = Box::new(|a, b| a != 2 && b != 2);
        (0..lost_changes).for_each(|_| _ = cluster.change(2, Change::Rotate));
        expel(&mut cluster, 2);
        (0..own_changes).for_each(|_| _ = cluster.change(0, Change::Rotate));
        cluster.write(2, "outside");
        cluster.write(0, "inside");
        cluster.run(3 * S);
        cluster.lab.network.reaches = Box::new(|_, _| true);

        for round in 0..12 {
            cluster.crash(3);
            cluster.erase_disk(3);
            cluster.start(3, &invite, (0..3).map(|contact| (contact + round) % 3));
            cluster.wait(10 * S, |cluster| cluster.has(3, "inside") || cluster.has(3, "outside"));
            assert!(!cluster.has(3, "outside"), "{lost_changes}, {own_changes}, {round}");
        }
    }
}

#[test]
fn rival_lists_neither_stop_a_start_nor_move_a_member_with_a_disk() {
    for is_revoked_on_both_sides in [false, true] {
        let (mut cluster, _) = start(4);
        let [invite, first, second] = [(); 3].map(|()| cluster.invite(0, None));
        let revoke = |invite: &Invite| Change::Revoke { invite: invite.ticket.as_ref().unwrap().id(), all: false };
        cluster.lab.network.reaches = Box::new(|a, b| a / 2 == b / 2);
        cluster.change(0, revoke(&first));
        let key = cluster.change(2, if is_revoked_on_both_sides { revoke(&second) } else { Change::Rotate });
        cluster.run(3 * S);
        cluster.lab.network.reaches = Box::new(|_, _| true);

        cluster.start(3, &invite, [0, 2]);
        cluster.start(4, &invite, [0, 2]);
        cluster.wait(10 * S, |cluster| cluster.with(4, |node, _| node.members().live()) > 1);
        cluster.run(3 * S);
        assert_eq!(cluster.key(3), Some(key));
    }
}
