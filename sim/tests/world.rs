//! Tests the `World` harness: its disks, shutdowns, alarms and recorded events.

use std::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Event, MemberChange, Status};
use gossip_member::Stored;
use gossip_sim::internal::world::{Application, World};

const SECOND: Duration = Duration::from_secs(1);

fn set_key(world: &mut World, key: &[u8]) {
    world.with_member(0, |_, node, now| node.kv_mut(now).set(Scope::Shared, key, b"value").map(drop)).unwrap();
}

/// Restarts member 0 without a contact, and tells whether its disk had the key.
fn has_key_after_restart(world: &mut World, key: &[u8]) -> bool {
    world.start(0, world.settings(0), None);
    world.with_member(0, |_, node, _| node.kv().get(Scope::Shared, key).is_some())
}

#[test]
fn a_restart_finds_the_keys_that_the_disk_has_accepted() {
    let mut world = World::new(1);
    world.replace_disk(0, Some(Stored::default()));
    world.start(0, world.settings(0), None);
    set_key(&mut world, b"saved");
    world.run(2 * SECOND);
    world.fill_disk(0);
    set_key(&mut world, b"refused");
    world.run(2 * SECOND);
    assert!(has_key_after_restart(&mut world, b"saved"));
    assert!(!has_key_after_restart(&mut world, b"refused"));
}

#[test]
fn a_member_that_stops_says_goodbye_and_saves_its_last_key() {
    let mut world = World::new(1);
    world.replace_disk(0, Some(Stored::default()));
    world.start(0, world.settings(0), None);
    world.start(1, world.settings(1), Some(0));
    world.run(2 * SECOND);
    set_key(&mut world, b"last");
    world.stop(0);
    world.wait(20 * SECOND, |world| !world.is_running(0));

    let id = world.id(0);
    assert_eq!(world.with_member(1, |_, node, _| node.members().get(id).unwrap().status), Status::Left);
    assert!(has_key_after_restart(&mut world, b"last"));
}

#[test]
fn a_restart_cancels_only_the_alarms_of_that_member() {
    struct Alarms {
        world: World<&'static str>,
        rung: Vec<(usize, &'static str)>,
    }

    impl Application<&'static str> for Alarms {
        fn world(&mut self) -> &mut World<&'static str> {
            &mut self.world
        }

        fn handle_news(&mut self, member: usize) {
            self.world.record_outputs(member);
        }

        fn handle_alarm(&mut self, member: usize, alarm: &'static str) {
            self.rung.push((member, alarm));
        }
    }

    let mut world = World::new(1);
    for member in 0..2 {
        world.start(member, world.settings(member), None);
        world.set_alarm(member, SECOND, "old");
    }
    world.start(0, world.settings(0), None);
    world.set_alarm(0, 2 * SECOND, "new");
    let mut alarms = Alarms { world, rung: Vec::new() };
    alarms.run(3 * SECOND);
    assert_eq!(alarms.rung, [(1, "old"), (0, "new")]);
}

#[test]
fn a_member_records_that_it_declares_the_other_side_of_a_partition_down() {
    let mut world = World::new(1);
    world.record_events(|event| matches!(event, Event::Members(_)));
    world.start(0, world.settings(0), None);
    world.start(1, world.settings(1), Some(0));
    let is_down = |event: &Event<u64>| match event {
        Event::Members(changes) => changes.iter().any(|it| it.change == MemberChange::Down),
        _ => false,
    };
    let has_recorded = |world: &mut World| {
        world.with(0, |member, _, _| member.events().iter().any(|(_, event)| is_down(event))).unwrap()
    };
    assert_eq!(world.try_wait(30 * SECOND, has_recorded), None);
    world.split_off([1]);
    assert!(world.try_wait(30 * SECOND, has_recorded).is_some());
}
