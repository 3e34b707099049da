//! A timer that does not depend on an executor.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use crate::timeout::clamp_timeout;
use crate::timer_thread::Entry;

/// A future that completes after a duration, even if the node's executor is blocked or has stopped.
///
/// One thread serves all alarms of the process, and runs for as long as a node or an alarm exists. A node starts it in
/// advance, so alarms still work if the process later reaches its thread limit. After `fork`, the child starts its own.
pub struct Alarm {
    deadline: Instant,
    /// `None` while the timer thread cannot be started.
    entry: Option<Entry>,
}

impl Alarm {
    /// Returns an alarm that completes after `delay`, measured from this call.
    ///
    /// While the timer thread cannot be started, the alarm stays on time by having its task polled continuously. If you
    /// have another timer or can do without one, use [`Alarm::try_after`] instead.
    pub fn after(delay: Duration) -> Self {
        let deadline = Instant::now() + clamp_timeout(delay);
        Self { deadline, entry: Entry::insert(deadline) }
    }

    /// Like [`Alarm::after`], but returns `None` if the timer thread cannot be started.
    pub fn try_after(delay: Duration) -> Option<Self> {
        Some(Self::after(delay)).filter(|alarm| alarm.entry.is_some())
    }
}

impl Future for Alarm {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.entry.is_none() {
            if Instant::now() >= self.deadline {
                return Poll::Ready(());
            }
            self.entry = Entry::insert(self.deadline);
        }
        match &self.entry {
            Some(entry) => entry.poll_fired(cx),
            None => {
                cx.waker().wake_by_ref();
                Poll::Pending
            }
        }
    }
}

impl fmt::Debug for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Alarm").field("deadline", &self.deadline).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::task::{Wake, Waker};

    use super::*;

    const SHORT: Duration = Duration::from_millis(5);

    /// Reports a wake-up, and then panics.
    struct FaultyWaker(mpsc::Sender<()>);

    impl Wake for FaultyWaker {
        fn wake(self: Arc<Self>) {
            _ = self.0.send(());
            std::panic::resume_unwind(Box::new("a bug in the executor"));
        }
    }

    #[test]
    fn alarms_fire_on_time_despite_a_later_alarm_and_a_panicking_waker() {
        let mut never = Alarm::after(Duration::MAX);
        for _ in 0..3 {
            let (woken_tx, woken_rx) = mpsc::channel();
            let waker = Waker::from(Arc::new(FaultyWaker(woken_tx)));
            let started = Instant::now();
            let mut alarm = Alarm::after(SHORT);
            if Pin::new(&mut alarm).poll(&mut Context::from_waker(&waker)).is_pending() {
                woken_rx.recv_timeout(Duration::from_secs(60)).expect("the alarm fires");
            }
            assert!(started.elapsed() >= SHORT);
        }
        assert!(Pin::new(&mut never).poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}
