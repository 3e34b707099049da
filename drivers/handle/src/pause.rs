//! Makes all calls on a thread yield together, so that their task has to return to its executor.
//!
//! One yielding call is not enough, because a task that awaits several futures continues with the next ready one, which
//! may belong to another node. For the same reason, yields are counted for each call: a single poll of the task may make
//! any number of calls, but polls each of them once.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Number of times that one call yields. Once would let the driver run, but not receive: tokio polls 61 tasks before it
/// checks its sockets, and a packet may then have to pass through several tasks.
pub(crate) const YIELDS: u8 = 100;
/// Time after which a call that has already yielded ends the pause, because the polls or other tasks are slow.
const TIMEOUT: Duration = Duration::from_millis(10);
/// Time after which any call ends the pause, because the application drops its futures instead of polling them again.
const ABANDON_TIMEOUT: Duration = Duration::from_millis(100);
/// Minimum time between two pauses, in which the application makes progress.
const INTERVAL: Duration = Duration::from_millis(10);

thread_local! {
    static STATE: Cell<State> = const { Cell::new(State::Running { next_pause: None }) };
}

#[derive(Clone, Copy)]
enum State {
    Running { next_pause: Option<Instant> },
    Paused { since: Instant },
}

/// What a call finds when it is polled.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The thread is not paused.
    Run,
    /// The call must yield.
    Yield,
    /// The call has ended the pause, because it has yielded often enough.
    Completed,
    /// The call has ended the pause, because that took too long.
    TimedOut,
}

/// The yields of one future or stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Yields {
    /// The start of the pause to which `count` belongs.
    pause: Option<Instant>,
    count: u8,
}

impl Yields {
    /// Pauses this thread, unless its last pause was too recent. Returns whether it did, in which case the call yields.
    pub(crate) fn try_pause(&mut self, now: Instant) -> bool {
        if matches!(STATE.get(), State::Running { next_pause: Some(next_pause) } if now < next_pause) {
            return false;
        }
        STATE.set(State::Paused { since: now });
        *self = Self { pause: Some(now), count: 1 };
        true
    }

    /// Records a poll of the call. The clock is read only during a pause.
    pub(crate) fn step(&mut self, clock: impl FnOnce() -> Instant) -> Step {
        let State::Paused { since } = STATE.get() else { return Step::Run };
        if self.pause != Some(since) {
            *self = Self { pause: Some(since), count: 0 };
        }

        let now = clock();
        let timeout = if self.count == 0 { ABANDON_TIMEOUT } else { TIMEOUT };
        let is_late = now >= since + timeout;
        if !is_late && self.count < YIELDS {
            self.count += 1;
            return Step::Yield;
        }

        STATE.set(State::Running { next_pause: Some(now + INTERVAL) });
        if is_late { Step::TimedOut } else { Step::Completed }
    }
}

/// Returns whether the calls on this thread are yielding. The clock is read only during a pause.
pub(crate) fn is_paused(clock: impl FnOnce() -> Instant) -> bool {
    matches!(STATE.get(), State::Paused { since } if clock() < since + ABANDON_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_poll_of_many_calls_does_not_end_a_pause() {
        let now = Instant::now();
        let mut first = Yields::default();
        assert!(first.try_pause(now));
        assert!((0..10_000).all(|_| Yields::default().step(|| now + 2 * TIMEOUT) == Step::Yield));
        assert_eq!(first.step(|| now + 2 * TIMEOUT), Step::TimedOut);
    }

    #[test]
    fn yields_of_an_earlier_pause_do_not_count() {
        let mut call = Yields::default();
        let start = Instant::now();
        for now in [start, start + INTERVAL] {
            assert!(Yields::default().try_pause(now));
            assert!((0..YIELDS).all(|_| call.step(|| now) == Step::Yield));
            assert_eq!(call.step(|| now), Step::Completed);
        }
    }

    #[test]
    fn a_pause_ends_although_no_call_is_polled_twice() {
        let now = Instant::now();
        assert!(Yields::default().try_pause(now));
        assert_eq!(Yields::default().step(|| now + ABANDON_TIMEOUT), Step::TimedOut);
    }
}
