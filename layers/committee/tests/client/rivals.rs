//! Two committees in one cluster, and reports of a second committee that must not halt a healthy one.

use std::ops::Range;

use gossip_committee::registry::{Command, Condition, Held};
use gossip_committee::{Faults, KEY, PORT, Refused, Trouble};
use gossip_core::direct::Direct;
use gossip_core::kv::Scope;
use gossip_core::{Event, Layer as _};
use gossip_member::{Kind, Stored};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};
use crate::faults::cluster::seeds;

/// Starts clusters that have never met. The members of each are the seats of its committee.
pub(super) fn separate(seed: u64, groups: &[Range<usize>]) -> Cluster {
    let mut cluster = Cluster::new(seed, 0);
    for group in groups {
        let seats: Vec<usize> = group.clone().collect();
        for &member in &seats {
            cluster.world.replace_disk(member, Some(Stored::default()));
            cluster.start_with_contacts(member, (member > group.start).then_some(group.start).into_iter().collect());
        }
        cluster.run(3 * SECOND);
        cluster.set_members(group.start, &seats);
        cluster.wait_for_votes(&seats);
    }
    cluster
}

pub(super) fn join(cluster: &mut Cluster, member: usize, contact: usize) {
    let address = cluster.world.outer_address(contact);
    cluster.with(member, |_, node, now| node.join(now, address)).unwrap();
}

pub(super) fn is_halted(cluster: &mut Cluster, member: usize) -> bool {
    cluster.with(member, |client, _, _| client.committee().is_halted())
}

pub(super) fn wait_for_halt(cluster: &mut Cluster, members: Range<usize>) {
    cluster.wait(30 * SECOND, |cluster| members.clone().all(|member| is_halted(cluster, member)));
}

/// Checks that all running members use one committee, and that it decides.
pub(super) fn assert_recovers(cluster: &mut Cluster) {
    cluster.wait(60 * SECOND, |cluster| {
        let id = cluster.with(0, |client, _, _| client.committee().id());
        let running = cluster.world.running();
        running.into_iter().all(|member| cluster.with(member, |client, _, _| client.committee().id()) == id)
    });
    cluster.wait_for_health(30 * SECOND);
    for member in cluster.world.running() {
        cluster.write(member, 5 * SECOND);
    }
}

#[test]
fn committees_that_meet_grant_nothing_until_one_is_restored() {
    for seed in seeds(1..=3) {
        let size = 1 + seed as usize % 3;
        let mut cluster = separate(seed, &[0..size, size..2 * size]);
        let holder = cluster.claim(0, "door");
        let waiter = cluster.claim(size - 1, "door");
        join(&mut cluster, 0, size);
        wait_for_halt(&mut cluster, 0..2 * size);

        cluster.release(0, holder);
        cluster.run(30 * SECOND);
        assert_eq!(cluster.held(size - 1, waiter), Held::Waiting, "seed {seed}");
        let write = Command::Write { key: "k".into(), value: None, condition: Condition::Always };
        for member in 0..2 * size {
            assert_eq!(cluster.ask_for_lock(member, "gate"), Err(Refused::SecondCommittee));
            assert_eq!(cluster.with(member, |it, node, now| it.ask(node, now, &write)), Err(Refused::SecondCommittee));
            assert_eq!(cluster.failure(member).map(|problem| problem.kind), Some(Kind::SecondCommittee));
        }

        let restorer = cluster.world.below(2 * size);
        cluster.with(restorer, |client, node, now| {
            let registry = client.committee().machine().unwrap().clone();
            let seats = client.committee().seats();
            client.restore_from(node, now, registry, &seats, Faults::Crashes).unwrap();
        });
        assert_recovers(&mut cluster);
    }
}

#[test]
fn a_committee_resumes_once_the_other_is_discarded() {
    for seed in seeds(1..=2) {
        let mut cluster = separate(seed, &[0..2, 2..4]);
        // The notice of either committee may be the newer one.
        let writer = 2 * (seed as usize % 2);
        cluster.with(writer, |_, node, now| {
            let notice = node.kv().get(Scope::Shared, KEY).unwrap().value.to_vec();
            node.kv_mut(now).set(Scope::Shared, KEY, &notice).unwrap();
        });
        join(&mut cluster, 0, 2);
        wait_for_halt(&mut cluster, 0..4);

        (2..4).for_each(|member| cluster.crash(member));
        (2..4).for_each(|member| cluster.start_empty(member));
        assert_recovers(&mut cluster);
    }
}

#[test]
fn an_unreachable_rival_counts_until_its_members_are_removed() {
    let mut cluster = separate(1, &[0..2, 2..4]);
    join(&mut cluster, 0, 2);
    let knows_both_rivals = |cluster: &mut Cluster, member| matches!(&cluster.troubles(member)[..], [Trouble::SecondCommittee { members, .. }] if members.len() == 2);
    cluster.wait(30 * SECOND, |cluster| (0..4).all(|member| knows_both_rivals(cluster, member)));

    cluster.world.split_off([2, 3]);
    cluster.run(60 * SECOND);
    assert!((0..4).all(|member| is_halted(&mut cluster, member)));

    for member in 2..4 {
        cluster.crash(member);
        let id = cluster.world.id(member);
        cluster.with(0, |_, node, now| node.force_leave(now, id)).unwrap();
    }
    assert_recovers(&mut cluster);
}

#[test]
fn a_single_seat_halts_itself_and_pauses_a_larger_committee_until_its_leases_end() {
    for seed in seeds(1..=2) {
        let (small, large) = if seed % 2 == 0 { (0..1, 1..4) } else { (3..4, 0..3) };
        let (single, seat) = (small.start, large.start);
        let mut groups = [small, large.clone()];
        groups.sort_by_key(|group| group.start);
        let mut cluster = separate(seed, &groups);
        let holder = cluster.claim(single, "door");
        join(&mut cluster, single, seat);
        wait_for_halt(&mut cluster, 0..4);

        cluster.wait(15 * SECOND, |cluster| large.clone().any(|member| !is_halted(cluster, member)));
        assert_eq!(cluster.held(single, holder), Held::Ended, "seed {seed}");
        cluster.run(30 * SECOND);
        cluster.write(seat, SECOND);
        assert!(is_halted(&mut cluster, single), "seed {seed}");
        assert!(matches!(cluster.troubles(seat)[..], [Trouble::SecondCommittee { .. }]), "seed {seed}");
    }
}

#[test]
fn a_leftover_seat_of_a_former_committee_costs_no_lease() {
    let mut cluster = Cluster::seated(1, 4, 3);
    (0..3).for_each(|member| cluster.crash(member));
    cluster.with(3, |_, node, now| node.kv_mut(now).delete(Scope::Shared, KEY).map(drop)).unwrap();
    (0..2).for_each(|member| cluster.start_empty(member));
    cluster.run(5 * SECOND);
    cluster.set_members(0, &[0, 1, 3]);
    cluster.wait_for_votes(&[0, 1, 3]);
    cluster.claim(3, "door");

    cluster.start(2);
    cluster.run_holding(3, 30 * SECOND);
    assert!(is_halted(&mut cluster, 2) && cluster.troubles(0).is_empty());
}

#[test]
fn a_forged_notice_costs_no_lease_and_is_overwritten() {
    let mut cluster = Cluster::seated(1, 6, 3);
    cluster.claim(0, "door");
    let listed = format!("{} {}", cluster.world.id(3), cluster.world.id(4));
    let forged = format!("committee 00000000000000ab\nfaults crashes\nheight 9\nseats {listed}\nwanted {listed}\n");
    cluster.with(5, |_, node, now| node.kv_mut(now).set(Scope::Shared, KEY, forged.as_bytes())).unwrap();

    cluster.run_holding(0, 15 * SECOND);
    cluster.write(5, 2 * SECOND);
}

#[test]
fn a_member_that_keeps_reporting_rivals_pauses_the_committee_only_once() {
    const RIVAL_KIND: u8 = 19;
    let mut cluster = Cluster::seated(1, 4, 3);
    let from = cluster.world.identity(3);
    for second in 1..=40 {
        // No committee, and a report with another committee number each time.
        let data = [&[0; 8][..], &[RIVAL_KIND], &[second; 8]].concat();
        for seat in 0..3 {
            let report = Event::Direct(Direct { from, port: PORT, data: data.clone().into() });
            cluster.with(seat, |client, node, now| client.handle_event(node, now, &report));
        }
        if second > 15 {
            cluster.write(0, SECOND);
        }
        cluster.run(SECOND);
    }
    cluster.wait_for_health(10 * SECOND);
}
