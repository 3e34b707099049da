//! A member that advertises its contact's address is warned if another member responds there.

use std::time::Duration;

use gossip_core::access::Admin;
use gossip_core::internal::NodeExt as _;
use gossip_core::{Instant, KeyPair, Lane, Node};
use gossip_member::{AccessSettings, Kind, Member, Phase, Settings};

use crate::support::settings;

const ADVERTISED: u64 = 1;
const SECOND: Duration = Duration::from_secs(1);

/// Starts a member whose only contact is its advertised address.
fn start(mut settings: Settings<u64>) -> Member<u64> {
    settings.contacts = vec!["seed".into()];
    let mut member = Member::open(settings, None, [1; 32], Instant::ZERO).unwrap();
    member.services.handle_resolved(&mut member.node, Instant::ZERO, "seed", Ok(Vec::new()));
    member.handle_timeout(Instant::ZERO + SECOND);
    member
}

/// Returns the packets that the node sends.
fn transmits(node: &mut Node<u64>, now: Instant) -> Vec<Vec<u8>> {
    let mut buffer = [0; 2048];
    std::iter::from_fn(|| node.poll_transmit(now, Lane::Datagram, &mut buffer).map(|it| buffer[..it.len].to_vec()))
        .collect()
}

/// Tests the advertised address of `copy`, which is really at address 2, while `owner` receives the packets for it.
fn test_address(copy: &mut Member<u64>, owner: &mut Member<u64>, now: Instant) {
    copy.node.test_own_address(now);
    for _ in 0..3 {
        for mut packet in transmits(&mut copy.node, now) {
            _ = owner.node.handle_packet(now, Lane::Datagram, &2, &mut packet);
        }
        for mut packet in transmits(&mut owner.node, now) {
            _ = copy.node.handle_packet(now, Lane::Datagram, &ADVERTISED, &mut packet);
        }
    }
}

fn kinds(member: &Member<u64>, now: Instant) -> Vec<(Kind, bool)> {
    member.services.problems(&member.node, now).iter().map(|problem| (problem.kind, problem.is_failure)).collect()
}

#[test]
fn copied_address_is_a_warning_until_the_other_member_stops_responding() {
    let [mut owner, mut copy] = ["a", "b"].map(|name| start(settings(name, ADVERTISED, 1)));
    let now = Instant::ZERO + SECOND;
    test_address(&mut copy, &mut owner, now);

    assert_eq!(kinds(&copy, now + 60 * SECOND), [(Kind::Advertise, false)]);
    assert_eq!(copy.services.phase(), Phase::Ready);
    assert_eq!([&owner, &copy].map(|member| member.node.members().live()), [1, 1]);
    assert_eq!(kinds(&owner, now), []);
    assert_eq!(kinds(&copy, now + 80 * SECOND), []);
}

#[test]
fn address_that_leads_back_to_the_member_causes_no_warning() {
    let mut member = start(settings("a", ADVERTISED, 1));
    let now = Instant::ZERO + SECOND;
    member.node.test_own_address(now);
    for _ in 0..3 {
        for mut packet in transmits(&mut member.node, now) {
            _ = member.node.handle_packet(now, Lane::Datagram, &ADVERTISED, &mut packet);
        }
    }
    assert_eq!(kinds(&member, now), []);
}

#[test]
fn member_without_the_cluster_key_does_not_join_but_names_the_option() {
    let admin = Admin::new(KeyPair::new(&[1; 32]), "");
    let with_invite = |name, invite| {
        let mut settings = settings(name, ADVERTISED, 1);
        settings.access = Some(AccessSettings::new(invite, None));
        start(settings)
    };
    let mut owner = with_invite("a", admin.found(&[2; 32], &[3; 32], settings("a", 1, 1).unix_ms));
    let invite = admin.invite(&owner.node.access_view().unwrap(), None, &[4; 32]).unwrap();
    let mut copy = with_invite("b", invite);
    let now = Instant::ZERO + SECOND;

    copy.node.test_own_address(now);
    copy.handle_timeout(now + SECOND);
    assert_eq!(transmits(&mut copy.node, now + SECOND).len(), 0);
    test_address(&mut copy, &mut owner, now + SECOND);
    let problems = copy.services.problems(&copy.node, now + SECOND);
    assert!(problems.iter().any(|problem| problem.next.contains("--advertise")), "{problems:#?}");
}
