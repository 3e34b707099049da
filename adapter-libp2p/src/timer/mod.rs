//! The timer that wakes the behaviour. It works on any runtime, because another thread waits for it.

#[cfg(target_os = "linux")]
mod kernel;

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use gossip_handle::Alarm;

/// Minimum timer delay, matching the resolution of runtime timers.
pub(crate) const RESOLUTION: Duration = Duration::from_millis(1);

pub(crate) struct Timer {
    source: Source,
    /// The time for which the timer is armed, or `None` once it has fired.
    armed_for: Option<Instant>,
}

enum Source {
    /// Each change allocates and takes a process-wide lock, so this timer is never postponed.
    Portable(Alarm),
    #[cfg(target_os = "linux")]
    Kernel(kernel::KernelTimer),
}

impl Timer {
    pub(crate) fn new() -> Self {
        // The swarm's own timers panic if their thread cannot be started, so start it before the process is at its limit.
        drop(futures_timer::Delay::new(Duration::ZERO));

        #[cfg(target_os = "linux")]
        if let Some(timer) = kernel::KernelTimer::start() {
            return Self { source: Source::Kernel(timer), armed_for: None };
        }
        Self::portable()
    }

    fn portable() -> Self {
        Self { source: Source::Portable(Alarm::after(Duration::ZERO)), armed_for: None }
    }

    /// Wakes the task by `deadline`. Ready once for each time that the timer fires, which may be early.
    pub(crate) fn poll_until(&mut self, cx: &mut Context<'_>, now: Instant, deadline: Instant) -> Poll<()> {
        let at = deadline.max(now + RESOLUTION);
        let can_postpone = !matches!(self.source, Source::Portable(_));
        if self.armed_for.is_none_or(|armed_for| at < armed_for || can_postpone && deadline > armed_for) {
            self.arm(now, at);
        }
        let fired = match &mut self.source {
            Source::Portable(alarm) => Pin::new(alarm).poll(cx),
            #[cfg(target_os = "linux")]
            Source::Kernel(timer) => timer.poll_fired(cx),
        };
        fired.map(|()| self.armed_for = None)
    }

    fn arm(&mut self, now: Instant, at: Instant) {
        match &mut self.source {
            Source::Portable(alarm) => *alarm = Alarm::after(at - now),
            #[cfg(target_os = "linux")]
            Source::Kernel(timer) => {
                if !timer.try_set(at) {
                    self.source = Source::Portable(Alarm::after(at - now));
                }
            }
        }
        self.armed_for = Some(at);
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Waker;

    use futures_lite::future::block_on;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn poll(timer: &mut Timer, deadline: Instant) -> Poll<()> {
        timer.poll_until(&mut Context::from_waker(Waker::noop()), Instant::now(), deadline)
    }

    #[test]
    fn a_timer_fires_once_after_it_is_brought_forward() {
        for mut timer in [Timer::new(), Timer::portable()] {
            for _ in 0..3 {
                let start = Instant::now();
                assert!(poll(&mut timer, start + HOUR).is_pending());
                block_on(poll_fn(|cx| timer.poll_until(cx, Instant::now(), start)));
            }
        }
    }

    #[test]
    fn frequent_polls_do_not_postpone_an_expired_deadline() {
        for mut timer in [Timer::new(), Timer::portable()] {
            let start = Instant::now();
            let first = poll(&mut timer, start);
            let armed_for = timer.armed_for;
            assert!(first.is_ready() || poll(&mut timer, start).is_ready() || timer.armed_for == armed_for);
        }
    }
}
