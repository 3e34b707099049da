//! Logs that are damaged or cannot be written.

use gossip_committee::Trouble;

use super::world::{SECOND, World};

#[test]
fn a_refused_write_is_repeated_and_the_member_goes_on_voting() {
    let mut world = World::seated(1, 3, 3);
    world.crash(2);
    world.full.insert(1);
    let ticket = world.ask(0);
    world.run(6 * SECOND);
    assert!(!world.outcomes.contains_key(&(0, ticket)), "a vote left before it was on disk");
    assert!(matches!(world.troubles(0)[..], [Trouble::Stalled { .. }]));
    assert!(matches!(world.troubles(1)[..], [Trouble::LogRefused { .. }]));
    world.full.clear();
    world.outcome(0, ticket, 3 * SECOND).unwrap();
    world.wait_for_health(SECOND);
    world.start(1);
    assert!(world.has_vote(1), "its log is whole");
}

#[test]
fn a_flipped_bit_in_the_last_synced_record_costs_the_vote_until_the_others_give_it_back() {
    let mut world = World::seated(1, 3, 3);
    world.write(1, SECOND);
    world.crash(0);
    world.crash(1);
    let log = world.logs.get_mut(&1).unwrap();
    let last = log.len() - 1;
    log[last] ^= 1;
    world.start(1);
    let ticket = world.ask(2);
    world.run(10 * SECOND);
    assert!(!world.has_vote(1) && !world.outcomes.contains_key(&(2, ticket)));
    let is_named = |it: &Trouble| matches!(it, Trouble::LogDamaged { offset, .. } if (1..last).contains(offset));
    assert!(world.troubles(1).iter().any(is_named));
    world.start(0);
    world.wait_for_votes(&[0, 1, 2]);
    world.wait_for_health(5 * SECOND);
}
