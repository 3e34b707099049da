//! Large batches, and states beyond the limits of version 0.1.1.

use std::ops::Range;

use gossip_committee::registry::{Command, Condition, Reply};
use gossip_committee::{Answer, PORT, Trouble};
use gossip_core::direct::Direct;
use gossip_core::{Event, Identity, Layer as _};

use super::world::{SECOND, World};

/// Writes keys at the first three members, `at_once` at a time. Returns how many were refused as too many.
fn fill(world: &mut World, keys: Range<usize>, len: usize, at_once: usize) -> usize {
    let mut refused = 0;
    for some in keys.collect::<Vec<_>>().chunks(at_once) {
        let ask = |key: &usize| {
            let write =
                Command::Write { key: key.to_string(), value: Some(vec![1; len]), condition: Condition::Always };
            (key % 3, world.with(key % 3, |client, node, now| client.ask(node, now, &write)).unwrap())
        };
        for (member, ticket) in some.iter().map(ask).collect::<Vec<_>>() {
            match world.outcome(member, ticket, 20 * SECOND) {
                Ok(Some(Answer::Machine(Reply::Done(_)))) => {}
                Ok(Some(Answer::Machine(Reply::Full))) => refused += 1,
                other => panic!("{other:?}"),
            }
        }
        world.outcomes.clear();
    }
    refused
}

/// Has member 3 ask member 1 for the next decision as version 0.1.1 does: without naming its version.
fn follow_as_old(world: &mut World) {
    let from = Identity::new(world.lab.id(3), 4);
    world.with(1, |client, node, now| {
        let data = [&client.committee().id().unwrap().to_le_bytes()[..], &[3, 0xff, 0x7f][..]].concat();
        client.handle_event(node, now, &Event::Direct(Direct { from, port: PORT, data: data.into() }));
    });
}

fn are_equal(world: &mut World, one: usize, other: usize) -> bool {
    world.height(one) == world.height(other) && {
        let state = world.with(one, |client, _, _| client.committee().machine().cloned());
        world.with(other, |client, _, _| client.committee().machine() == state.as_ref())
    }
}

#[test]
fn many_writes_share_a_decision_with_and_without_a_stream_lane() {
    for mut world in [World::with_lane(1, 3, 3), World::seated(1, 3, 3)] {
        fill(&mut world, 0..60, 1000, 60);
        let before = world.height(0);
        fill(&mut world, 0..300, 1000, 150);
        let decisions = world.height(0) - before;
        assert!(decisions <= 20, "{decisions}");
    }
}

#[test]
fn the_old_limits_hold_while_an_old_member_follows() {
    let mut world = World::with_lane(1, 4, 3);
    assert_eq!(fill(&mut world, 0..500, 8192, 30), 0);
    world.crash(3);
    follow_as_old(&mut world);
    world.write(1, SECOND);
    let before = world.height(0);
    assert_eq!(fill(&mut world, 500..520, 8192, 20), 9);
    assert!(world.height(0) >= before + 19, "batches are small");
    world.start(1);
    world.run(SECOND);
    assert_eq!(fill(&mut world, 520..521, 8192, 1), 1, "its seat has restarted, and it may come back");
    world.run(12 * SECOND);
    assert_eq!(fill(&mut world, 500..520, 8192, 20), 0);
    follow_as_old(&mut world);
    assert!(matches!(world.troubles(1)[..], [Trouble::Outdated { .. }]));
}

#[test]
fn a_long_state_makes_no_write_dear_and_reaches_a_new_seat_under_load() {
    let (keys, len) = crate::size((600, 8000), (100_000, 1000));
    let mut world = World::with_lane(1, 4, 3);
    assert_eq!(fill(&mut world, 0..keys, len, 60_000 / len * 3), 0);
    // The first checkpoint after the filling is paid for by it.
    fill(&mut world, 0..130, 100, 1);
    let before = world.written;
    fill(&mut world, 0..200, 100, 1);
    let (writes, bytes) = (world.written.0 - before.0, world.written.1 - before.1);
    assert!(writes <= 200 * 9 / 2 && bytes < 200 * 3000, "{writes} writes with {bytes} bytes");

    world.set_members(0, &[0, 1, 2, 3]);
    let end = world.lab.now() + 600 * SECOND;
    while !world.has_vote(3) {
        assert!(world.lab.now() < end);
        fill(&mut world, 0..1, 100, 1);
    }
    world.run(SECOND);
    world.start(3);
    world.write(3, 5 * SECOND);
    world.wait(5 * SECOND, |world| are_equal(world, 0, 3));
}
