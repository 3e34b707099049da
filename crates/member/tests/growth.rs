//! The choice of members for a committee that grows by itself.

use std::time::Duration;

use gossip_core::{Config, NodeId};
use gossip_member::{Growth, Profile};
use gossip_sim::lab::{Lab, NoLayer};

type Tags<'a> = &'a [(&'a str, &'a str)];

#[test]
fn seats_go_to_different_zones_and_to_the_longest_running() {
    let owned = |tags: Tags<'_>| tags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let [a, b] = ["a", "b"].map(|zone| [("zone", zone), ("role", "db")]);
    let mut lab = Lab::new(1);
    for (member, tags) in [&a[..], &a, &b, &b, &[("zone", "c")]].into_iter().enumerate() {
        lab.start(member, member as u64 + 1, Config::local(), (member > 0).then_some(0), |_| NoLayer);
        let metadata = Profile::new(&format!("m{member}"), owned(tags)).unwrap().encode(512).unwrap();
        lab.with(member, |_, node, now| node.set_metadata(now, &metadata).unwrap());
    }
    let end = lab.now() + Duration::from_secs(10);
    while lab.run_until(end).is_some() {}
    let id: Vec<NodeId> = (0..5).map(|member| lab.id(member)).collect();
    let mut fill = |size, tags: Tags<'_>, seats: &[NodeId]| {
        lab.with(0, |_, node, _| Growth { size, tags: owned(tags) }.fill(seats, &node.members())).unwrap()
    };
    assert_eq!(fill(3, &[], &[]), [id[0], id[2], id[4]]);
    assert_eq!(fill(3, &[("role", "db")], &[]), [id[0], id[2], id[1]]);
    assert_eq!(fill(9, &[], &[]).len(), 5, "there are no more");
    assert_eq!(fill(2, &[], &[id[3]]), [id[3], id[0]], "a seat that exists stays");
}

#[test]
fn seats_go_to_different_hosts_and_the_tag_zone_means_the_configured_zone() {
    let mut lab = Lab::new(2);
    for (member, (host, zone)) in [("x", "east"), ("x", "east"), ("y", "east"), ("z", "west")].into_iter().enumerate() {
        let mut config = Config::local();
        config.membership.zone = zone.into();
        lab.start(member, member as u64 + 1, config, (member > 0).then_some(0), |_| NoLayer);
        let metadata = format!(r#"{{"v":1,"n":"m{member}","h":"{host}"}}"#);
        lab.with(member, |_, node, now| node.set_metadata(now, metadata.as_bytes()).unwrap());
    }
    assert_eq!(lab.run(Duration::from_secs(10)), None);
    let wish = Growth { size: 2, tags: [("zone".into(), "east".into())].into() };
    assert_eq!(lab.with(0, |_, node, _| wish.fill(&[], &node.members())).unwrap(), [lab.id(0), lab.id(2)]);
}
