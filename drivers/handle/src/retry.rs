//! A timer for calls that poll the node. The driver runs it, because this crate has no runtime.

use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use atomic_waker::AtomicWaker;
use gossip_core::Instant;

use crate::watchers::WaitList;

/// Bounds on the delay between two attempts. Callers can only estimate when an attempt will succeed.
const MIN_DELAY: Duration = Duration::from_millis(1);
const MAX_DELAY: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct RetryTimer {
    pub(crate) waiting: WaitList<()>,
    pub(crate) retry_at: Option<Instant>,
}

impl RetryTimer {
    /// Wakes the task of `cx` after about `delay`. The task owns `waker`, and cancels the wake-up by dropping it.
    pub(crate) fn schedule(
        &mut self,
        now: Instant,
        delay: Duration,
        waker: &mut Option<Arc<AtomicWaker>>,
        cx: &Context<'_>,
    ) {
        self.retry_at.get_or_insert(now + delay.clamp(MIN_DELAY, MAX_DELAY));
        waker.get_or_insert_with(|| self.waiting.add()).register(cx.waker());
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant, woken: &mut Vec<Waker>) {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.waiting.wake(woken);
        }
    }
}
