//! Polls a future again immediately if it wakes itself.
//!
//! hyper wakes its own task for each request with a body. tokio treats that as a yield, so it queues the task and unparks
//! another worker thread, which costs more than a small request does.

use std::future::poll_fn;
use std::mem;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// Maximum number of consecutive polls. A future that keeps waking itself then yields to other tasks.
const MAX_POLLS: usize = 3;

enum State {
    Polling,
    /// A wake-up has arrived since the latest poll began.
    Woken,
    /// The future is pending, and wake-ups go to its task.
    Waiting(Waker),
}

struct Signal(Mutex<State>);

impl Signal {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let previous = mem::replace(&mut *self.lock(), State::Woken);
        if let State::Waiting(task) = previous {
            task.wake();
        }
    }
}

/// Runs `future`, and handles the wake-ups that arrive during a poll without involving the scheduler.
pub(super) async fn repoll<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let signal = Arc::new(Signal(Mutex::new(State::Polling)));
    let waker = Waker::from(Arc::clone(&signal));

    poll_fn(|cx| {
        for _ in 0..MAX_POLLS {
            *signal.lock() = State::Polling;
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return Poll::Ready(output);
            }
            let mut state = signal.lock();
            if matches!(*state, State::Polling) {
                *state = State::Waiting(cx.waker().clone());
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a waker, and the signal that records its use.
    fn task() -> (Waker, Arc<Signal>) {
        let signal = Arc::new(Signal(Mutex::new(State::Polling)));
        (Waker::from(Arc::clone(&signal)), signal)
    }

    #[test]
    fn only_a_future_that_keeps_waking_itself_is_rescheduled() {
        for (self_wakes, is_rescheduled) in [(MAX_POLLS - 1, false), (usize::MAX, true)] {
            let mut polls = 0;
            let future = repoll(poll_fn(|cx| {
                polls += 1;
                if polls <= self_wakes {
                    cx.waker().wake_by_ref();
                }
                Poll::<()>::Pending
            }));
            let (waker, task) = task();
            assert!(Box::pin(future).as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            assert_eq!((polls, matches!(*task.lock(), State::Woken)), (MAX_POLLS, is_rescheduled));
        }
    }

    #[test]
    fn a_later_wake_up_reaches_the_task() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let mut future = pin!(repoll(receiver));
        let (waker, task) = task();
        assert!(future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

        sender.send(7).unwrap();
        assert!(matches!(*task.lock(), State::Woken));
        assert_eq!(future.poll(&mut Context::from_waker(&waker)), Poll::Ready(Ok(7)));
    }
}
