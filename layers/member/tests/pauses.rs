//! A node measures the pauses of its own process.

use std::time::Duration;

use gossip_core::Config;
use gossip_core::internal::NodeExt as _;
use gossip_core::kv::Scope;
use gossip_sim::internal::world::{Application, World};

use crate::support::Alone;

/// Runs the next timer late, and returns the total of all pauses.
fn run_late(alone: &mut Alone, delay: Duration) -> Duration {
    alone.now = alone.member.node.poll_timeout().unwrap().max(alone.now) + delay;
    alone.member.handle_timeout(alone.now);
    alone.poll();
    alone.member.node.paused()
}

#[test]
fn long_delays_add_up_but_a_slow_start_and_short_delays_do_not() {
    let mut alone = Alone::new();
    alone.member.node.join(alone.now, 2).unwrap();
    let totals = [5000, 900, 2000, 0, 1500].map(|millis| run_late(&mut alone, Duration::from_millis(millis)));
    assert_eq!(totals.map(|total| total.as_millis()), [0, 0, 2000, 2000, 3500]);
}

#[test]
fn long_idle_periods_are_not_pauses() {
    let mut world = World::new(1);
    world.network.loss = 0.05;
    let start = |world: &mut World, member: usize| {
        let mut settings = world.settings(member);
        settings.config = Config::wan();
        world.start(member, settings, [usize::from(member == 0)]);
    };
    (0..4).for_each(|member| start(&mut world, member));

    for (round, member) in (0..40).zip((0..4).cycle()) {
        world.run(Duration::from_millis(7300));
        world.with_member(member, |_, node, now| {
            assert_eq!(node.paused(), Duration::ZERO, "round {round}");
            match round % 3 {
                0 => _ = node.kv_mut(now).set(Scope::Shared, b"key", &[round; 5000]).unwrap(),
                1 => _ = node.broadcasts_mut(now).send(b"topic", &[round; 5000]).unwrap(),
                _ => {}
            }
        });
        if round % 7 == 6 {
            world.stop(member);
            world.run(Duration::from_secs(5));
            start(&mut world, member);
        }
    }
}
