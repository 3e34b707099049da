//! Members that reach no majority.

use gossip_committee::Trouble;

use super::world::{SECOND, World};

#[test]
fn a_member_that_is_cut_off_says_that_it_has_no_majority() {
    // Member 0 has a seat, and member 5 has never used the committee.
    for lone in [0, 5] {
        let mut world = World::seated(1, 6, 5);
        world.apart.borrow_mut().insert(lone);
        world.wait(25 * SECOND, |world| matches!(world.troubles(lone)[..], [Trouble::NoMajority { .. }]));
        assert_eq!(world.troubles(1), []);
        world.apart.borrow_mut().clear();
        world.wait_for_health(20 * SECOND);
    }
}
