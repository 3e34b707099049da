//! The runtime of a member in virtual time.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Network;
use crate::lock;
use crate::transport::{Runtime, Tokio, Work};

/// The Unix time at the start, in milliseconds.
const UNIX_START: u64 = 1_800_000_000_000;

thread_local! {
    /// Whether this thread runs a blocking handler of a simulated member.
    static IS_IN_HANDLER: Cell<bool> = const { Cell::new(false) };
}

/// Panics if a call has to wait inside a blocking handler of a test. Nothing else runs meanwhile, so it would never end.
pub(crate) async fn refuse_to_wait<F: Future>(call: F) -> F::Output {
    let mut call = pin!(call);
    poll_fn(|cx| {
        let polled = call.as_mut().poll(cx);
        assert!(
            polled.is_ready() || !IS_IN_HANDLER.get(),
            "in the test kit, a blocking handler cannot wait for a call"
        );
        polled
    })
    .await
}

/// A runtime whose clocks are virtual, and whose blocking calls take no time.
#[derive(Debug)]
pub(super) struct Virtual {
    pub(super) tokio: Tokio,
    pub(super) network: Network,
    pub(super) name: String,
    pub(super) pause: Pause,
}

/// Holds the tasks of one member back.
#[derive(Clone, Debug, Default)]
pub(super) struct Pause(Arc<Mutex<Option<Paused>>>);

#[derive(Debug)]
struct Paused {
    until: Instant,
    /// The tasks that were woken meanwhile.
    held: Vec<Waker>,
}

impl Pause {
    /// Begins a pause, or makes the current one longer.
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

    fn holds(&self, cx: &Context<'_>) -> bool {
        lock(&self.0).as_mut().map(|paused| paused.held.push(cx.waker().clone())).is_some()
    }
}

impl Runtime for Virtual {
    fn spawn(&self, mut work: Work) {
        let pause = self.pause.clone();
        self.tokio
            .spawn(Box::pin(poll_fn(move |cx| if pause.holds(cx) { Poll::Pending } else { work.as_mut().poll(cx) })));
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.spawn(Box::pin(async { call() }));
    }

    fn sleep(&self, time: Duration) -> Work {
        self.tokio.sleep(time)
    }

    fn alarm(&self, time: Duration) -> Work {
        self.tokio.sleep(time)
    }

    fn spawn_blocking_handler(&self, call: Box<dyn FnOnce() + Send>) -> std::io::Result<()> {
        self.spawn_blocking(Box::new(|| {
            IS_IN_HANDLER.set(true);
            call();
            IS_IN_HANDLER.set(false);
        }));
        Ok(())
    }

    fn handle_panic(&self, message: &str) {
        self.network.panic.send_modify(|first| {
            first.get_or_insert_with(|| format!("a handler of {} panicked: {message}", self.name));
        });
    }

    fn now(&self) -> std::time::Instant {
        self.tokio.virtual_now().into_std()
    }

    fn unix_ms(&self) -> u64 {
        UNIX_START + self.network.elapsed().as_millis() as u64
    }

    fn host(&self) -> Option<String> {
        None
    }
}
