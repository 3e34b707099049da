//! A node's clocks: the global simulation time, offset by injected clock jumps. A full member gets a new monotonic
//! clock at each start, with its own origin and rate.

use std::time::Duration;

use gossip_core::Instant;

use crate::random::Random;
use crate::scenario::spec::Jump;

const MILLION: i64 = 1_000_000;

/// Sum of all jumps of a node's clocks, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    monotonic: i64,
    wall: i64,
    /// Parts per million by which the monotonic clock is fast.
    drift: i64,
    /// The shared time since which the monotonic clock stands still.
    stopped: Option<Instant>,
}

impl Clock {
    /// Begins a new monotonic clock, at zero or at up to 30 years. `drift` is the largest error of its rate.
    pub(super) fn renew(&mut self, shared: Instant, drift: f64, random: &mut Random) {
        let drift = (drift * MILLION as f64) as i64 * (random.below(3) as i64 - 1);
        *self = Self { monotonic: 0, wall: self.wall, drift, stopped: None };
        let latest = Duration::from_secs([0, 100, 100_000, 1_000_000_000][random.below(4)]);
        self.monotonic =
            random.between(Duration::ZERO, latest).as_micros() as i64 - self.now(shared).as_micros() as i64;
    }

    /// Sets the monotonic clock to zero.
    pub(super) fn reset(&mut self, shared: Instant) {
        self.monotonic -= self.now(shared).as_micros() as i64;
    }

    /// Stops the monotonic clock, as in a machine that sleeps.
    pub(super) fn stop(&mut self, shared: Instant) {
        self.stopped.get_or_insert(shared);
    }

    /// Resumes a stopped clock, and returns how long it was stopped.
    pub(super) fn go_on(&mut self, shared: Instant) -> Option<Duration> {
        let since = self.stopped.take()?;
        let missed = self.now(shared).since(self.now(since));
        self.monotonic -= missed.as_micros() as i64;
        Some(missed)
    }

    pub(super) fn jump(&mut self, jump: Jump) {
        match jump {
            Jump::Wall(micros) => self.wall = self.wall.saturating_add(micros),
            Jump::Monotonic(micros) => self.monotonic = self.monotonic.saturating_add(micros),
        }
    }

    /// Current monotonic time on the node's clock.
    pub(super) fn now(&self, shared: Instant) -> Instant {
        let shared = self.stopped.unwrap_or(shared);
        shift(
            shared,
            self.monotonic.saturating_add((shared.as_micros() as i64).saturating_mul(self.drift).div_euclid(MILLION)),
        )
    }

    /// Current Unix time on the node's clock, in milliseconds.
    pub(super) fn wall(&self, shared: u64) -> u64 {
        shared.saturating_add_signed(self.wall / 1000)
    }

    /// Converts an instant on the node's clock to shared time.
    pub(super) fn shared(&self, instant: Instant) -> Instant {
        let run = shift(instant, self.monotonic.saturating_neg());
        if self.drift == 0 {
            return run;
        }
        let micros = (u128::from(run.as_micros()) * MILLION as u128).div_ceil((MILLION + self.drift) as u128);
        Instant::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }
}

fn shift(instant: Instant, by: i64) -> Instant {
    Instant::from_micros(instant.as_micros().saturating_add_signed(by))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_on_a_drifting_clock_is_met_at_the_first_possible_time() {
        let random = &mut Random::new(1, crate::random::Stream::Members);
        for _ in 0..100 {
            let (mut clock, start) = (Clock::default(), Instant::from_micros(random.below(1 << 30) as u64));
            clock.renew(start, 0.009, random);
            let deadline = clock.now(start) + random.between(Duration::from_secs(1), Duration::from_secs(100));
            let shared = clock.shared(deadline);
            assert!(clock.now(shared) >= deadline && clock.now(shift(shared, -1)) < deadline, "{clock:?}");
        }
    }

    #[test]
    fn jumps_add_up_and_leave_the_other_clock_alone() {
        let mut clock = Clock::default();
        clock.jump(Jump::Monotonic(3_600_000_000));
        clock.jump(Jump::Monotonic(-600_000_000));
        clock.jump(Jump::Wall(-5_000_000));
        let minute = Instant::from_micros(60_000_000);
        assert_eq!(clock.now(minute), Instant::from_micros(3_060_000_000));
        assert_eq!(clock.shared(clock.now(minute)), minute);
        assert_eq!(clock.wall(60_000), 55_000);
    }
}
