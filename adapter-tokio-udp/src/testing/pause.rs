//! Freezes the tasks of a node.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use gossip_udp::runtime::Work;
use tokio::time::{Instant, sleep};

use super::lock;

/// Suspends the tasks of one member.
#[derive(Clone, Debug, Default)]
pub struct Pause(Arc<Mutex<Option<Paused>>>);

#[derive(Debug)]
struct Paused {
    until: Instant,
    /// The tasks that were woken during the pause.
    held: Vec<Waker>,
}

impl Pause {
    /// Starts a pause, or extends the current one.
    pub(super) fn begin(&self, time: Duration) {
        let until = Instant::now() + time;
        let mut state = lock(&self.0);
        let paused = state.get_or_insert(Paused { until, held: Vec::new() });
        paused.until = paused.until.max(until);

        let pause = self.clone();
        let over = sleep(time);
        tokio::spawn(async move {
            over.await;
            if lock(&pause.0).as_ref().is_some_and(|paused| paused.until <= until) {
                pause.end();
            }
        });
    }

    pub(super) fn end(&self) {
        let paused = lock(&self.0).take();
        paused.into_iter().flat_map(|paused| paused.held).for_each(Waker::wake);
    }

    /// Wraps a task so that it is suspended during each pause.
    pub fn apply_to(&self, mut work: Work) -> Work {
        let pause = self.clone();
        Box::pin(poll_fn(move |cx| if pause.holds(cx) { Poll::Pending } else { work.as_mut().poll(cx) }))
    }

    fn holds(&self, cx: &Context<'_>) -> bool {
        lock(&self.0).as_mut().map(|paused| paused.held.push(cx.waker().clone())).is_some()
    }
}
