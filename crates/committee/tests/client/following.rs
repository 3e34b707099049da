//! Members without a seat.

use gossip_committee::registry::Held;
use gossip_committee::{Answer, KEY};
use gossip_core::kv::Scope;

use super::world::{SECOND, World};

#[test]
fn the_first_command_of_a_member_without_a_seat_gets_its_answer() {
    for seats in [1, 3] {
        let mut world = World::seated(1, 9, seats);
        (seats..9).for_each(|member| world.write(member, 2 * SECOND));
    }
}

#[test]
fn a_member_that_was_away_finds_the_seats_that_replaced_all_it_knew() {
    // Member 2 has a seat in one case, and only follows in the other.
    for seats in [&[0][..], &[0, 2, 3]] {
        let mut world = World::new(1, 4);
        world.set_members(0, seats);
        world.wait_for_votes(seats);
        world.run(2 * SECOND);
        world.write(2, 2 * SECOND);
        world.apart.borrow_mut().insert(2);
        world.ask(2);
        world.set_members(0, &[1]);
        world.wait_for_votes(&[1]);
        world.run(10 * SECOND);
        world.crash(0);
        world.crash(3);
        world.apart.borrow_mut().clear();
        let new = world.lab.id(1).to_string();
        world.wait(60 * SECOND, |world| {
            let notice = world.with(2, |_, node, _| node.kv().get(Scope::Shared, KEY).unwrap().value.to_vec());
            String::from_utf8(notice).unwrap().contains(&new)
        });
        world.write(2, 8 * SECOND);
    }
}

fn delete_notice(world: &mut World, member: usize) {
    world.with(member, |_, node, now| node.kv_mut(now).delete(Scope::Shared, KEY)).unwrap();
}

#[test]
fn a_new_committee_is_founded_after_the_majority_is_gone_for_good() {
    for founder in [0, 3] {
        let mut world = World::seated(1, 6, 3);
        world.write(3, 2 * SECOND);
        let old = world.claim(5, "door");
        (0..3).for_each(|member| world.crash(member));
        world.logs.clear();
        world.start(0);
        world.run(2 * SECOND);
        delete_notice(&mut world, 4);
        world.run(SECOND);
        let ticket = world.set_members(founder, &[0, 3, 4]);
        assert_eq!(world.outcome(founder, ticket, 5 * SECOND), Ok(Some(Answer::Roster)));
        world.wait_for_votes(&[0, 3, 4]);
        world.run(2 * SECOND);
        assert_eq!(world.held(5, old), Held::Ended);
        let new = world.claim(5, "gate");
        assert!(world.holds(5, new));
        world.wait_for_health(5 * SECOND);
    }
}

#[test]
fn a_notice_that_is_deleted_by_mistake_ends_no_lock() {
    let mut world = World::seated(1, 4, 3);
    let number = world.claim(3, "door");
    delete_notice(&mut world, 3);
    world.run(20 * SECOND);
    assert!(world.holds(3, number));
}

#[test]
fn the_failure_of_any_seat_leaves_a_holder_its_time_to_stop() {
    for (seat, pause) in (0..3).flat_map(|seat| (0..4).map(move |pause| (seat, pause))) {
        let mut world = World::seated(1, 4, 3);
        world.claim(3, "door");
        world.run(pause * SECOND);
        world.crash(seat);
        for _ in 0..100 {
            world.run(SECOND / 10);
            let left = world.with(3, |client, _, now| client.valid_until().unwrap().since(now));
            assert!(left > 4 * SECOND, "seat {seat} failed, and {left:?} are left");
        }
    }
}
