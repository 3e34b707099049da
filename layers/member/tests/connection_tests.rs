//! The TCP part of reachability tests. The tests act as the members' transports.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_member::Output;
use gossip_member::reach::{Broken, ConnectionResult, Findings, MAX_TARGETS, Untested};
use gossip_sim::internal::world::{Application, Recorded, World};
use gossip_sim::lab::{Nat, NatKind};

const S: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
enum Transport {
    Tcp,
    NoTcp,
    /// It has TCP but ignores offers, as version 0.1.8 does.
    Old,
    BehindNat,
}

use Transport::{BehindNat, NoTcp, Old, Tcp};

fn start(world: &mut World, member: usize, transport: Transport) {
    if transport == BehindNat {
        world.set_nat(&[member], Some(Nat { kind: NatKind::Strict, expires: 30 * S }));
    }
    let mut settings = world.settings(member);
    settings.config.transport.stream = (transport != NoTcp).then_some(TransportConfig::FRAME);
    world.start(member, settings, (member > 0).then_some(0));
    if matches!(transport, Tcp | BehindNat) {
        world.with_member(member, |services, _, _| services.reach().enable_connection_tests([member as u8; 16]));
    }
}

fn cluster(transports: &[Transport]) -> World {
    let mut world = World::new(1);
    for (member, transport) in transports.iter().enumerate() {
        start(&mut world, member, *transport);
    }
    world.run(10 * S);
    world.take_outputs();
    world
}

struct Round {
    findings: Findings,
    duration: Duration,
    /// The number of tests from one member to another.
    attempts: BTreeMap<(usize, usize), usize>,
}

/// Runs a round. `connect` gets both members and the number of the attempt, and returns `None` if the attempt hangs.
fn test(world: &mut World, connect: impl Fn(usize, usize, usize) -> Option<ConnectionResult>) -> Round {
    let began = world.now();
    world.with_member(0, |services, node, now| services.reach().ask(node, now, 5 * S)).unwrap();
    let mut attempts = BTreeMap::new();
    let mut findings = None;
    world.wait(6 * S, |world| {
        for Recorded { member: from, output, .. } in world.take_outputs() {
            match output {
                Output::TestConnection(test) => {
                    let to = usize::from(test.token[0]);
                    assert_eq!(test.to, world.id(to));
                    let attempt = attempts.entry((from, to)).or_insert(0);
                    *attempt += 1;
                    if let Some(result) = connect(from, to, *attempt) {
                        world.with_member(from, |services, node, now| {
                            services.reach().handle_connection_test(node, now, test, result);
                        });
                    }
                }
                Output::Reach(_, found) => findings = Some(found),
                _ => {}
            }
        }
        findings.is_some()
    });
    Round { findings: findings.unwrap(), duration: world.now().since(began), attempts }
}

fn test_open_network(world: &mut World) -> Round {
    test(world, |_, _, _| Some(ConnectionResult::Echoed))
}

#[test]
fn each_member_connects_to_each_other_once_and_the_round_ends_early() {
    let Round { findings, duration, attempts } = test_open_network(&mut cluster(&[Tcp; 4]));
    assert_eq!((findings.tcp_working, findings.all_reachable(), findings.tcp_untested), (12, true, vec![]));
    assert_eq!(attempts.into_values().collect::<Vec<_>>(), [1; 12]);
    assert!(duration < S, "{duration:?}");
}

#[test]
fn a_closed_port_is_found_with_its_direction_although_the_previous_round_passed() {
    let mut world = cluster(&[Tcp; 3]);
    for blocked in [None, Some(ConnectionResult::Failed)] {
        assert!(test_open_network(&mut world).findings.all_reachable());
        world.run(S);
        let findings =
            test(&mut world, |_, to, _| if to == 2 { blocked } else { Some(ConnectionResult::Echoed) }).findings;
        let mut broken = [0, 1].map(|from| Broken { from: world.id(from), to: world.id(2), back: Some(true) });
        broken.sort_unstable();
        assert_eq!(findings.tcp_broken, broken);
        assert_eq!((findings.tcp_working, findings.all_reachable(), findings.broken), (4, false, vec![]));
    }
}

#[test]
fn a_pair_without_tcp_in_either_direction_is_named_once() {
    let findings = test(&mut cluster(&[Tcp; 2]), |_, _, _| None).findings;
    assert!(matches!(findings.tcp_broken[..], [Broken { back: Some(false), .. }]), "{findings:?}");
}

#[test]
fn one_lost_attempt_is_not_a_blocked_port() {
    let findings =
        test(&mut cluster(&[Tcp; 3]), |_, _, attempt| (attempt > 1).then_some(ConnectionResult::Echoed)).findings;
    assert_eq!((findings.tcp_working, findings.all_reachable()), (6, true));
}

#[test]
fn a_local_error_is_not_a_blocked_port() {
    let mut world = cluster(&[Tcp; 2]);
    let result = |from| if from == 0 { ConnectionResult::Skipped } else { ConnectionResult::Echoed };
    let findings = test(&mut world, |from, _, _| Some(result(from))).findings;
    assert_eq!((findings.all_reachable(), findings.tcp_untested), (true, vec![(world.id(1), Untested::NoTester)]));
}

#[test]
fn a_member_that_cannot_be_tested_passes_and_gets_no_connection() {
    for (transport, reason, working) in
        [(NoTcp, Untested::Disabled, 2), (Old, Untested::Unsupported, 2), (BehindNat, Untested::BehindNat, 4)]
    {
        let mut world = cluster(&[Tcp, Tcp, transport]);
        let Round { findings, attempts, .. } = test_open_network(&mut world);
        assert_eq!((findings.tcp_working, findings.all_reachable()), (working, true), "{findings:?}");
        assert_eq!(findings.tcp_untested, [(world.id(2), reason)]);
        assert!(attempts.keys().all(|(_, to)| *to != 2), "{attempts:?}");
    }
}

#[test]
fn earlier_rounds_that_a_new_member_receives_do_not_keep_it_out_of_the_next() {
    for delay in [0, 500, 1100].map(Duration::from_millis) {
        let mut world = cluster(&[Tcp; 2]);
        for _ in 0..6 {
            test_open_network(&mut world);
            world.run(S);
        }
        start(&mut world, 2, Tcp);
        world.wait(5 * S, |world| world.with_member(2, |_, node, _| node.stats().direct_sent) > 0);
        world.run(delay);
        let findings = test_open_network(&mut world).findings;
        assert_eq!((findings.answered, findings.tcp_working), (3, 6), "{delay:?} after the first of them");
    }
}

#[test]
fn a_large_cluster_tests_a_bounded_sample() {
    let members = MAX_TARGETS + 6;
    let Round { findings, attempts, .. } = test_open_network(&mut cluster(&vec![Tcp; members]));
    assert_eq!((findings.all_reachable(), findings.tcp_working, findings.tcp_untested), (true, attempts.len(), vec![]));
    for member in 0..members {
        assert!(attempts.keys().filter(|(from, _)| *from == member).count() <= MAX_TARGETS);
    }
}
