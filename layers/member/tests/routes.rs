//! Blocked UDP is reported although TCP bridges it, but the brief fallbacks of a healthy cluster are not.

use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::internal::NodeExt as _;
use gossip_member::{Kind, Problem};
use gossip_sim::internal::world::{Application, World};
use gossip_sim::lab::Filter;

const SECOND: Duration = Duration::from_secs(1);
const NO_UDP: Filter = Filter::TcpOnly { sends_udp: false };

fn start(world: &mut World, member: usize) {
    let mut settings = world.settings(member);
    settings.config.transport.stream = Some(TransportConfig::FRAME);
    world.start(member, settings, [usize::from(member == 0)]);
}

fn problems(world: &mut World, member: usize) -> Vec<Problem> {
    world.with_member(member, |services, node, now| services.problems(node, now))
}

fn reports_udp(world: &mut World) -> bool {
    world.running().into_iter().any(|member| problems(world, member).iter().any(|it| it.kind == Kind::UdpBlocked))
}

#[test]
fn blocked_udp_is_a_warning_at_both_ends_with_any_number_of_relays() {
    for size in [2, 3, 5] {
        let mut world = World::new(1);
        let blocked = size - 1;
        world.set_filter(blocked, Some(NO_UDP));
        (0..size).for_each(|member| start(&mut world, member));
        world.run(20 * SECOND);

        let own = problems(&mut world, blocked);
        assert!(matches!(&own[..], [it] if it.kind == Kind::UdpBlocked && !it.is_failure), "{size}: {own:#?}");
        let of_others: Vec<Problem> = (0..blocked).flat_map(|member| problems(&mut world, member)).collect();
        // Two members cannot tell which of them is behind the firewall.
        let peer = if size == 2 { "other members".into() } else { format!("n{blocked}") };
        let names_it = |problem: &Problem| problem.message.contains(&format!("between this agent and {peer}"));
        assert!(of_others.iter().any(names_it), "{size}: {of_others:#?}");

        world.set_filter(blocked, None);
        world.wait(20 * SECOND, |world| !reports_udp(world));
    }
}

#[test]
fn brief_fallback_to_tcp_is_not_reported() {
    let mut world = World::new(1);
    world.set_filter(2, Some(NO_UDP));
    (0..3).for_each(|member| start(&mut world, member));
    world.wait(20 * SECOND, |world| {
        world.with_member(2, |_, node, _| node.route(node.identity().id).is_some_and(|route| route.is_stream_only))
    });
    world.set_filter(2, None);
    assert_eq!(world.try_wait(20 * SECOND, reports_udp), None);
}

#[test]
fn rolling_restart_reports_neither_blocked_udp_nor_a_pause() {
    let mut world = World::new(1);
    world.network.loss = 0.02;
    (0..4).for_each(|member| start(&mut world, member));
    world.run(10 * SECOND);
    for (round, member) in (0..8).zip((0..4).cycle()) {
        assert_eq!(world.with_member(member, |_, node, _| node.paused()), Duration::ZERO);
        if round < 4 {
            world.stop(member);
        } else {
            world.crash(member);
        }
        assert_eq!(world.try_wait(2 * SECOND, reports_udp), None);
        start(&mut world, member);
        assert_eq!(world.try_wait(10 * SECOND, reports_udp), None);
    }
}
