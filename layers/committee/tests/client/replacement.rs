//! The committee maintains its size by replacing failed voters.

use std::collections::BTreeMap;

use gossip_committee::Faults;
use gossip_member::Growth;
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

/// A cluster whose first members have the seats of a committee that keeps this size.
fn sized(members: usize, size: usize) -> Cluster {
    let mut cluster = Cluster::seated(1, members, size);
    let wish = Growth { size, tags: BTreeMap::new() };
    cluster.world.with_member(0, |services, _, now| services.resize_committee(now, wish, Faults::Crashes)).unwrap();
    cluster.run(SECOND);
    cluster
}

fn has_seat(cluster: &mut Cluster, observer: usize, member: usize) -> bool {
    let id = cluster.world.id(member);
    cluster.with(observer, |client, _, _| client.committee().seats().contains(&id))
}

#[test]
fn dead_seats_are_replaced_after_the_grace_period() {
    let mut cluster = sized(6, 3);
    cluster.claim(5, "door");
    for dead in 0..3 {
        cluster.crash(dead);
        cluster.run_holding(5, 30 * SECOND);
        assert!(has_seat(&mut cluster, 5, dead), "it had no time to restart");
        cluster.run_holding(5, 30 * SECOND);
        assert_eq!(cluster.spare(5), Some(1));
    }
    cluster.start(0);
    cluster.wait(10 * SECOND, |cluster| !cluster.has_vote(0));
}

#[test]
fn a_dead_seat_stays_if_it_is_named_or_has_no_successor() {
    for mut cluster in [Cluster::seated(1, 4, 3), sized(3, 3)] {
        cluster.crash(0);
        cluster.run(80 * SECOND);
        assert!(has_seat(&mut cluster, 1, 0));
    }
}

#[test]
fn a_seat_with_a_hung_disk_goes_to_a_member_whose_disk_works() {
    for (hung, sound) in [(3, 4), (4, 3)] {
        let mut cluster = sized(5, 3);
        cluster.claim(0, "door");
        cluster.world.hang_disk(0);
        cluster.world.hang_disk(hung);
        cluster.run_holding(0, 75 * SECOND);
        assert!(cluster.has_vote(sound) && !has_seat(&mut cluster, 1, 0));
    }
}

#[test]
fn a_crash_loop_of_the_first_seat_prevents_no_replacement() {
    let mut cluster = sized(4, 3);
    cluster.crash(2);
    for _ in 0..20 {
        cluster.start(0);
        cluster.run(4 * SECOND);
    }
    assert!(cluster.has_vote(3));
}
