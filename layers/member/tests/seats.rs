//! Committee seats across upgrades, and the readiness of members that have to catch up.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition};
use gossip_member::{Declared, Growth, Kind, Phase, Placement, Stored};
use gossip_sim::internal::world::{Application, World};
use gossip_sim::lab::Lab;

const SECOND: Duration = Duration::from_secs(1);
/// The member behind the low-bandwidth link, which carries almost four of [`write`]'s values per second.
const SLOW: usize = 2;

/// Starts or restarts a member. Its generation is the wall-clock time, as in an agent.
fn start(world: &mut World, member: usize, committee: &Declared) {
    let mut settings = world.settings(member);
    settings.generation = settings.unix_ms;
    settings.committee = Some(committee.clone());
    world.start(member, settings, [usize::from(member == 0)]);
}

fn add(world: &mut World, members: impl IntoIterator<Item = usize>, committee: &Declared) {
    for member in members {
        world.replace_disk(member, Some(Stored::default()));
        start(world, member, committee);
    }
    world.run(10 * SECOND);
}

fn seats(world: &mut World) -> Vec<usize> {
    let seats = world.with_member(0, |services, _, _| services.committee().committee().seats());
    (0..world.size()).filter(|member| seats.contains(&world.id(*member))).collect()
}

fn height(world: &mut World, member: usize) -> u64 {
    world.with_member(member, |services, _, _| services.committee().committee().moment().height)
}

fn is_ready(world: &mut World, member: usize) -> bool {
    world.with_member(member, |services, _, _| services.phase() == Phase::Ready)
}

fn reports_stall(world: &mut World, member: usize) -> bool {
    let problems = world.with_member(member, |services, node, now| services.problems(node, now));
    problems.iter().any(|problem| problem.kind == Kind::CommitteeStalled)
}

/// Writes 8 kB to a new agreed key, and runs for `pause`.
fn write(world: &mut World, pause: Duration) {
    world.with_member(0, |services, node, now| {
        let key = now.as_micros().to_string();
        let command = Command::Write { key, value: Some(vec![7; 8000]), condition: Condition::Always };
        services.committee().ask(node, now, &command).unwrap();
    });
    world.run(pause);
}

/// Starts [`SLOW`] after it has missed about 20 s worth of transfers. It has a seat if there are three.
fn lagging_member(seat_count: usize) -> World {
    let link = ("network.thin", r#"{ node = "n2", rate = "256kbit/s", buffer = "200ms" }"#);
    let mut world = World::new(1);
    *world = Lab::with_settings(1, &[("nodes", "3"), link]);
    world.network.latency = (SECOND / 200, SECOND / 200);
    let committee = Declared::Names((0..seat_count).map(|member| format!("n{member}")).collect());
    add(&mut world, 0..seat_count, &committee);
    world.crash(SLOW);
    world.run(10 * SECOND);
    (0..80).for_each(|_| write(&mut world, SECOND / 10));
    start(&mut world, SLOW, &committee);
    world
}

/// Keeps writing until [`SLOW`] is ready, and returns the number of decisions that it is missing then.
fn backlog_when_ready(write_interval: Duration) -> u64 {
    let mut world = lagging_member(3);
    let deadline = world.now() + 90 * SECOND;
    while !is_ready(&mut world, SLOW) {
        assert!(world.now() < deadline, "the member never becomes ready");
        write(&mut world, write_interval);
    }
    height(&mut world, 0) - height(&mut world, SLOW)
}

#[test]
fn a_returning_seat_is_not_ready_until_it_has_caught_up() {
    let backlog = backlog_when_ready(SECOND);
    assert!(backlog <= 2, "{backlog} decisions behind");
}

#[test]
fn a_seat_on_a_link_slower_than_the_write_rate_becomes_ready() {
    assert!(backlog_when_ready(SECOND / 5) > 50);
}

#[test]
fn a_seat_that_loses_the_majority_while_catching_up_becomes_ready() {
    let mut world = lagging_member(3);
    world.run(14 * SECOND);
    assert!(!is_ready(&mut world, SLOW));
    world.split_off([SLOW]);
    world.wait(13 * SECOND, |world| is_ready(world, SLOW));
}

#[test]
fn a_member_that_is_catching_up_reports_no_stall() {
    for seat_count in [2, 3] {
        let mut world = lagging_member(seat_count);
        let took = world.wait(60 * SECOND, |world| {
            assert!(!reports_stall(world, SLOW), "with {seat_count} seats");
            is_ready(world, SLOW)
        });
        assert!(took > 15 * SECOND, "{took:?}");
    }
}

#[test]
fn seats_with_directories_of_unknown_age_do_not_move() {
    let committee = Declared::Size(Growth { size: 3, tags: BTreeMap::new() });
    let mut world = World::new(1);
    add(&mut world, 0..3, &committee);
    add(&mut world, 3..5, &committee);
    assert_eq!(seats(&mut world), [0, 1, 2]);

    for founder in 0..3 {
        // The copy has no record of its creation, like a directory of version 0.1.4.
        let copy = world.stored(founder).clone();
        world.replace_disk(founder, Some(copy));
        start(&mut world, founder, &committee);
        world.run(10 * SECOND);
        assert_eq!(seats(&mut world), [0, 1, 2]);

        // Tasks rely on a directory never claiming a generation that it may not have had.
        let id = world.id(founder);
        let placement = world.with_member(4, |_, node, _| Placement::of(&node.members().get(id).unwrap()));
        assert_eq!(placement.first_generation, Some(world.generation(founder)));
    }
}
