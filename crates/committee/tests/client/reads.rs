//! Reads without a decision.

use gossip_committee::registry::Reply;
use gossip_committee::{Answer, Ticket};

use super::world::{SECOND, World};

fn ask(world: &mut World, member: usize) -> Ticket {
    world.with(member, |client, node, now| client.read(node, now, "k")).unwrap()
}

/// The version that a read has found.
fn version(world: &mut World, member: usize, ticket: Ticket) -> u64 {
    match world.outcome(member, ticket, 20 * SECOND) {
        Ok(Some(Answer::Machine(Reply::Value(agreed)))) => agreed.version,
        other => panic!("{member}: {other:?}"),
    }
}

fn newest(world: &mut World, member: usize) -> u64 {
    world.with(member, |client, _, _| client.committee().machine().unwrap().keys.get("k").unwrap().version)
}

#[test]
fn a_read_takes_no_decision_and_no_write() {
    for seats in [1, 3, 5] {
        let mut world = World::seated(1, 6, seats);
        world.write(5, 2 * SECOND);
        world.run(SECOND);
        let before = (world.height(0), world.written);
        for member in 0..6 {
            for ticket in [(); 3].map(|()| ask(&mut world, member)) {
                assert_eq!(version(&mut world, member, ticket), newest(&mut world, 0));
            }
        }
        world.run(SECOND);
        assert_eq!((world.height(0), world.written), before, "{seats} seats");
    }
}

#[test]
fn former_seats_that_missed_their_replacement_read_nothing_old() {
    let mut world = World::seated(1, 6, 3);
    world.write(2, SECOND);
    world.apart.borrow_mut().insert(2);
    world.set_members(0, &[3, 4, 5]);
    world.wait_for_votes(&[3, 4, 5]);
    world.write(3, 2 * SECOND);
    // Members 1 and 2 are a majority of the seats that member 2 knows.
    world.apart.borrow_mut().insert(1);
    let ticket = ask(&mut world, 2);
    world.run(3 * SECOND);
    assert!(!world.outcomes.contains_key(&(2, ticket)));
    world.apart.borrow_mut().clear();
    assert_eq!(version(&mut world, 2, ticket), newest(&mut world, 3));
}

#[test]
fn a_read_sees_a_write_whose_decision_all_seats_have_forgotten() {
    let mut world = World::seated(1, 3, 3);
    world.write(0, SECOND);
    world.run(SECOND);
    world.write(1, SECOND);
    let written = newest(&mut world, 1);
    (0..3).for_each(|member| world.crash(member));
    (0..3).for_each(|member| world.start(member));
    assert!(newest(&mut world, 2) < written, "only the votes are on disk");
    let ticket = ask(&mut world, 2);
    assert_eq!(version(&mut world, 2, ticket), written);
}
