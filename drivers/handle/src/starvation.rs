//! Detects that calls which never wait are starving the node's driver.

use std::time::{Duration, Instant};

use crate::pause::{Step, Yields, is_paused};

/// Time for which calls may complete without a turn of the driver. It is then woken, which tells idle from starved.
const PROBE_AFTER: Duration = Duration::from_millis(10);
/// Time for which the woken driver may stay waiting. It is granted twice, because the first period may end during a long
/// frame. A program that then drains a queue within the second one is not interrupted.
const DRIVER_TIMEOUT: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(crate) struct Detector {
    state: State,
    turns: u32,
    /// A node that has stopped has no driver, but a loop on its calls may starve other nodes.
    has_stopped: bool,
}

#[derive(Debug, Default)]
enum State {
    /// No call has completed since the driver's last turn.
    #[default]
    Idle,
    /// Calls have been completing since this time.
    Busy { since: Instant },
    /// The driver has been woken, and should run before the deadline.
    Probing { deadline: Instant },
    /// A call has found the driver overdue. It is starved unless it runs before the deadline.
    Overdue { deadline: Instant },
    /// The driver runs only when the calls pause.
    Starved,
}

/// What a call must do before it runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Run,
    Yield,
    /// The driver's next turn will show that it is no longer starved.
    WakeDriverAndRun,
}

impl Detector {
    pub(crate) fn record_turn(&mut self, clock: impl FnOnce() -> Instant) {
        self.turns = self.turns.wrapping_add(1);
        // A turn during a pause does not show that the loop has ended.
        if !(matches!(self.state, State::Starved) && is_paused(clock)) {
            self.state = State::Idle;
        }
    }

    pub(crate) fn record_stop(&mut self) {
        self.has_stopped = true;
        self.state = State::Idle;
    }

    /// Returns a number that changes with each turn of the driver.
    pub(crate) fn turns(&self) -> u32 {
        self.turns
    }

    /// Decides whether the call that owns `yields` may run. The clock is read only if a driver may be starved.
    pub(crate) fn before_call(&mut self, yields: &mut Yields, clock: impl Fn() -> Instant) -> Action {
        match yields.step(&clock) {
            Step::Run if self.try_pause(yields, clock) => Action::Yield,
            Step::Run => Action::Run,
            Step::Yield => Action::Yield,
            Step::Completed => Action::WakeDriverAndRun,
            Step::TimedOut => {
                self.state = State::Idle;
                Action::Run
            }
        }
    }

    /// Pauses the thread if the driver is starved. Returns whether it did.
    fn try_pause(&mut self, yields: &mut Yields, clock: impl FnOnce() -> Instant) -> bool {
        if matches!(self.state, State::Idle | State::Busy { .. }) {
            return false;
        }
        let now = clock();
        match self.state {
            State::Probing { deadline } if now >= deadline => {
                self.state = State::Overdue { deadline: now + DRIVER_TIMEOUT };
            }
            State::Overdue { deadline } if now >= deadline => self.state = State::Starved,
            _ => {}
        }

        let has_paused = matches!(self.state, State::Starved) && yields.try_pause(now);
        if has_paused && self.has_stopped {
            // No turn will show that the loop has ended, so it has to be detected again.
            self.state = State::Idle;
        }
        has_paused
    }

    /// Records a call that has completed. Returns whether the caller must wake the driver.
    pub(crate) fn record_ready(&mut self, clock: impl Fn() -> Instant) -> bool {
        self.state = match self.state {
            State::Idle => State::Busy { since: clock() },
            State::Busy { since } if clock() >= since + PROBE_AFTER => {
                State::Probing { deadline: clock() + DRIVER_TIMEOUT }
            }
            _ => return false,
        };
        matches!(self.state, State::Probing { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pause::YIELDS;

    const MS: Duration = Duration::from_millis(1);

    /// A loop on the same thread as the driver, which runs only during a yield.
    struct Loop {
        detector: Detector,
        yields: Yields,
        now: Instant,
    }

    impl Loop {
        fn new() -> Self {
            Self { detector: Detector::default(), yields: Yields::default(), now: Instant::now() }
        }

        fn must_yield(&mut self) -> bool {
            self.detector.before_call(&mut self.yields, || self.now) == Action::Yield
        }

        fn turn(&mut self) {
            self.detector.record_turn(|| self.now);
        }

        /// Makes a call, and then works. Returns how often the call yielded, and whether it woke the driver.
        fn item(&mut self, work: Duration) -> (u8, bool) {
            let mut yields = 0;
            while self.must_yield() {
                if !self.detector.has_stopped {
                    self.turn();
                }
                yields += 1;
            }
            let has_woken = self.detector.record_ready(|| self.now);
            self.now += work;
            (yields, has_woken)
        }
    }

    #[test]
    fn a_loop_on_a_stopped_node_yields_every_110_ms() {
        let mut host = Loop::new();
        host.detector.record_stop();
        let items: Vec<_> = (0..70).filter(|_| host.item(5 * MS).0 > 0).collect();
        assert_eq!(items, [22, 44, 66]);
    }

    #[test]
    fn calls_stop_yielding_once_the_driver_runs_without_a_pause() {
        let mut host = Loop::new();
        while host.item(5 * MS).0 == 0 {}
        host.turn();
        assert!((0..20).all(|_| host.item(5 * MS).0 == 0));
    }

    #[test]
    fn a_starving_loop_yields_after_110_ms_and_then_every_10_ms() {
        let mut host = Loop::new();
        let yields: Vec<_> = (0..28).map(|item| (item, host.item(5 * MS).0)).filter(|(_, count)| *count > 0).collect();
        assert_eq!(yields, [(22, YIELDS), (24, YIELDS), (26, YIELDS)]);
    }

    #[test]
    fn a_loop_with_slow_items_soon_yields_for_each() {
        let mut host = Loop::new();
        let yields: Vec<_> = (0..5).map(|_| host.item(200 * MS).0).collect();
        assert_eq!(yields, [0, 0, 0, YIELDS, YIELDS]);
    }

    #[test]
    fn a_loop_never_yields_to_a_driver_that_runs_elsewhere() {
        let mut host = Loop::new();
        for _ in 0..1000 {
            let (yields, has_woken) = host.item(40 * MS);
            assert_eq!(yields, 0);
            if has_woken {
                host.turn();
            }
        }
    }

    #[test]
    fn a_quick_drain_after_a_long_frame_is_not_interrupted() {
        // An earlier call makes the last one before the frame wake the driver.
        for earlier_calls in 0..=2 {
            let mut host = Loop::new();
            (0..earlier_calls).for_each(|_| _ = host.item(20 * MS));
            host.item(1200 * MS);
            assert!((0..1000).all(|_| host.item(MS / 25).0 == 0), "after {earlier_calls} calls");
        }
    }

    #[test]
    fn a_caller_that_gives_up_on_a_yield_starts_afresh_in_its_next_frame() {
        let mut host = Loop::new();
        host.item(20 * MS);
        host.item(60 * MS);
        host.item(60 * MS);
        assert!(host.must_yield());

        host.turn();
        host.now += 16 * MS;
        assert!((0..1000).all(|_| host.item(MS / 25).0 == 0));
    }

    #[test]
    fn sparse_calls_do_not_wake_the_driver() {
        let mut host = Loop::new();
        for _ in 0..10 {
            host.turn();
            assert_eq!([host.item(MS), host.item(500 * MS)], [(0, false); 2]);
        }
    }
}
