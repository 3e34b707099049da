//! Claims and their lease.

use gossip_committee::registry::Held;

use super::world::{SECOND, World};

#[test]
fn a_lock_stays_with_its_holder_until_it_is_released() {
    let mut world = World::seated(1, 3, 3);
    let (first, second) = (world.claim(1, "door"), world.claim(2, "door"));
    world.run(30 * SECOND);
    let Held::Granted(token) = world.held(1, first) else { panic!("the lease was not renewed") };
    assert_eq!(world.held(2, second), Held::Waiting);
    world.with(1, |client, node, now| client.release(node, now, first));
    world.wait(SECOND, |world| matches!(world.held(2, second), Held::Granted(next) if next > token));
    world.wait_for_health(SECOND);
}

#[test]
fn a_holder_that_is_cut_off_loses_the_lock_before_it_passes_on() {
    let mut world = World::seated(1, 3, 3);
    let (first, second) = (world.claim(1, "door"), world.claim(2, "door"));
    world.apart.borrow_mut().insert(1);
    world.wait(12 * SECOND, |world| world.holds(2, second));
    world.apart.borrow_mut().clear();
    world.run(10 * SECOND);
    assert_eq!(world.held(1, first), Held::Ended);
}

#[test]
fn the_lease_runs_on_during_a_suspend() {
    let mut world = World::seated(1, 3, 3);
    let number = world.claim(1, "door");
    let until = world.with(1, |client, _, _| client.valid_until()).unwrap();
    let shorter = world.with(1, |client, _, now| {
        client.suspended(now, 4 * SECOND);
        client.valid_until().unwrap()
    });
    assert_eq!(until.since(shorter), 4 * SECOND);
    assert!(world.holds(1, number));
    // A renewal is under way now. Its answer must not count from the end of the next suspend.
    world.run(SECOND / 1000);
    world.with(1, |client, _, now| client.suspended(now, 10 * SECOND));
    assert_eq!(world.held(1, number), Held::Ended);
    world.run(SECOND);
    assert_eq!(world.held(1, number), Held::Ended);
}

#[test]
fn a_waiter_that_was_away_for_many_decisions_hears_that_its_claim_has_ended() {
    let mut world = World::seated(1, 4, 3);
    world.claim(0, "door");
    let waiter = world.claim(3, "door");
    world.apart.borrow_mut().insert(3);
    world.run(12 * SECOND);
    (0..140).for_each(|_| world.write(0, 2 * SECOND));
    world.apart.borrow_mut().clear();
    world.wait(40 * SECOND, |world| world.held(3, waiter) == Held::Ended);
}
