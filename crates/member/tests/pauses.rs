//! A node measures the pauses of its own process.

use std::time::Duration;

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
