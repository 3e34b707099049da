//! Locks of a member's earlier life.

use super::world::{SECOND, World};

#[test]
fn a_restart_frees_no_lock_before_its_lease_is_over() {
    for holder in [2, 3] {
        let mut world = World::seated(1, 4, 3);
        world.claim(0, "gate");
        world.claim(holder, "door");
        world.claim(holder, "gate");
        let waiter = world.claim(1, "door");
        let until = world.with(holder, |client, _, _| client.valid_until()).unwrap();
        world.start(holder);
        world.wait(5 * SECOND, |world| world.with(holder, |client, _, _| client.committee().id().is_some()));
        let other = world.claim(holder, "another");
        assert!(world.holds(holder, other), "other locks do not wait for the old lease");
        world.wait(11 * SECOND, |world| world.holds(1, waiter));
        assert!(world.lab.now() >= until, "the old holder may still run");
        world.run(20 * SECOND);
        assert!(world.holds(holder, other));
        let claims = world.with(0, |client, _, _| {
            client.committee().machine().unwrap().locks.iter().map(|(_, lock)| lock.claims.len()).collect::<Vec<_>>()
        });
        assert_eq!(claims, [1, 1, 1], "nothing of the old life is left");
    }
}

#[test]
fn a_member_that_restarts_again_and_again_does_not_keep_its_old_lock() {
    let mut world = World::seated(1, 4, 3);
    world.claim(3, "door");
    let waiter = world.claim(1, "door");
    for _ in 0..6 {
        world.start(3);
        world.wait(5 * SECOND, |world| world.with(3, |client, _, _| client.committee().id().is_some()));
        world.claim(3, "door");
        world.run(4 * SECOND);
    }
    assert!(world.holds(1, waiter));
}
