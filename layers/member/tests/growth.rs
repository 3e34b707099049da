//! Voter selection for a committee that grows automatically.

use std::time::Duration;

use gossip_core::{Config, NodeId};
use gossip_member::{Growth, Settings, Stored};
use gossip_sim::internal::world::{Application, World};

type Tags<'a> = &'a [(&'a str, &'a str)];

/// Starts a member with a disk. A lower number has an older generation, so that member has run for longer.
fn start(world: &mut World, member: usize, change: impl FnOnce(&mut Settings<u64>)) {
    let mut settings = world.settings(member);
    settings.generation = member as u64 + 1;
    settings.config = Config::local();
    change(&mut settings);
    world.replace_disk(member, Some(Stored::default()));
    world.start(member, settings, (member > 0).then_some(0));
}

#[test]
fn seats_go_to_different_zones_and_to_the_longest_running() {
    let owned = |tags: Tags<'_>| tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let [a, b] = ["a", "b"].map(|zone| [("zone", zone), ("role", "db")]);
    let mut world = World::new(1);
    for (member, tags) in [&a[..], &a, &b, &b, &[("zone", "c")]].into_iter().enumerate() {
        start(&mut world, member, |settings| settings.profile.tags = owned(tags));
    }
    world.run(Duration::from_secs(10));
    let id: Vec<NodeId> = (0..5).map(|member| world.id(member)).collect();
    let mut fill = |size, tags: Tags<'_>, seats: &[NodeId]| {
        world.with(0, |_, node, _| Growth { size, tags: owned(tags) }.fill(seats, &node.members())).unwrap()
    };
    assert_eq!(fill(3, &[], &[]), [id[0], id[2], id[4]]);
    assert_eq!(fill(3, &[("role", "db")], &[]), [id[0], id[2], id[1]]);
    assert_eq!(fill(9, &[], &[]).len(), 5, "there are no more");
    assert_eq!(fill(2, &[], &[id[3]]), [id[3], id[0]], "a seat that exists stays");
}

#[test]
fn seats_go_to_different_hosts_and_the_tag_zone_means_the_configured_zone() {
    let mut world = World::new(2);
    for (member, (host, zone)) in [("x", "east"), ("x", "east"), ("y", "east"), ("z", "west")].into_iter().enumerate() {
        start(&mut world, member, |settings| {
            settings.config.membership.zone = zone.into();
            settings.host = Some(host.into());
        });
    }
    world.run(Duration::from_secs(10));
    let wish = Growth { size: 2, tags: [("zone".into(), "east".into())].into() };
    assert_eq!(world.with(0, |_, node, _| wish.fill(&[], &node.members())).unwrap(), [world.id(0), world.id(2)]);
}
