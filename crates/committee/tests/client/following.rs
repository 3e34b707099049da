//! Members without a seat.

use super::world::{SECOND, World};

#[test]
fn the_first_command_of_a_member_without_a_seat_gets_its_answer() {
    for seats in [1, 3] {
        let mut world = World::seated(1, 9, seats);
        (seats..9).for_each(|member| world.write(member, 2 * SECOND));
    }
}
