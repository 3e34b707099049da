//! Non-voting members, which follow the committee without a seat.

use gossip_committee::registry::Held;
use gossip_committee::{Answer, KEY};
use gossip_core::kv::Scope;
use gossip_member::Stored;
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

#[test]
fn the_first_command_of_a_member_without_a_seat_gets_its_answer() {
    for seats in [1, 3] {
        let mut cluster = Cluster::seated(1, 9, seats);
        (seats..9).for_each(|member| cluster.write(member, 2 * SECOND));
    }
}

#[test]
fn a_member_that_was_away_finds_the_seats_that_replaced_all_it_knew() {
    // Member 2 has a seat in one case, and only follows in the other.
    for seats in [&[0][..], &[0, 2, 3]] {
        let mut cluster = Cluster::new(1, 4);
        cluster.set_members(0, seats);
        cluster.wait_for_votes(seats);
        cluster.run(2 * SECOND);
        cluster.write(2, 2 * SECOND);
        cluster.world.split_off([2]);
        cluster.ask(2);
        cluster.set_members(0, &[1]);
        cluster.wait_for_votes(&[1]);
        cluster.run(10 * SECOND);
        cluster.crash(0);
        cluster.crash(3);
        cluster.world.heal();
        let new = cluster.world.id(1).to_string();
        cluster.wait(60 * SECOND, |cluster| {
            let notice = cluster.with(2, |_, node, _| node.kv().get(Scope::Shared, KEY).unwrap().value.to_vec());
            String::from_utf8(notice).unwrap().contains(&new)
        });
        cluster.write(2, 8 * SECOND);
    }
}

fn delete_notice(cluster: &mut Cluster, member: usize) {
    cluster.with(member, |_, node, now| node.kv_mut(now).delete(Scope::Shared, KEY)).unwrap();
}

#[test]
fn a_new_committee_is_founded_after_the_majority_is_gone_for_good() {
    for founder in [0, 3] {
        let mut cluster = Cluster::seated(1, 6, 3);
        cluster.write(3, 2 * SECOND);
        let old = cluster.claim(5, "door");
        (0..3).for_each(|member| cluster.crash(member));
        cluster.world.replace_disk(0, Some(Stored::default()));
        cluster.start(0);
        cluster.run(2 * SECOND);
        delete_notice(&mut cluster, 4);
        cluster.run(SECOND);
        let ticket = cluster.set_members(founder, &[0, 3, 4]);
        assert_eq!(cluster.outcome(founder, ticket, 5 * SECOND), Ok(Some(Answer::Roster)));
        cluster.wait_for_votes(&[0, 3, 4]);
        cluster.run(2 * SECOND);
        assert_eq!(cluster.held(5, old), Held::Ended);
        let new = cluster.claim(5, "gate");
        assert!(cluster.holds(5, new));
        cluster.wait_for_health(5 * SECOND);
    }
}

#[test]
fn a_notice_that_is_deleted_by_mistake_ends_no_lock() {
    let mut cluster = Cluster::seated(1, 4, 3);
    let number = cluster.claim(3, "door");
    delete_notice(&mut cluster, 3);
    cluster.run(20 * SECOND);
    assert!(cluster.holds(3, number));
}

#[test]
fn the_failure_of_any_seat_leaves_a_holder_its_time_to_stop() {
    for (seat, pause) in (0..3).flat_map(|seat| (0..4).map(move |pause| (seat, pause))) {
        let mut cluster = Cluster::seated(1, 4, 3);
        cluster.claim(3, "door");
        cluster.run(pause * SECOND);
        cluster.crash(seat);
        for _ in 0..100 {
            cluster.run(SECOND / 10);
            let left = cluster.with(3, |client, _, now| client.valid_until().unwrap().since(now));
            assert!(left > 4 * SECOND, "seat {seat} failed, and {left:?} are left");
        }
    }
}
