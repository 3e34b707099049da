//! Cooperative scheduling between the application's calls and the node's driver.
//!
//! A loop whose every `await` is ready never returns to its executor, so a driver on the same thread starves. A fixed
//! budget of calls cannot prevent that: it is too long for slow items, and interrupts a quick drain. Calls therefore
//! yield only after the driver has been woken and has failed to run.

use std::fmt;
use std::future::poll_fn;
use std::panic::RefUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use atomic_waker::AtomicWaker;

use crate::alarm::Alarm;
use crate::deferred::try_defer;
use crate::pause::Yields;
use crate::starvation::{Action, Detector};

/// Time within which a driver must respond to a wake-up after a call's timeout has expired.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_millis(500);

/// Wakes a node's driver, and lets calls yield to it. It is cheap to clone.
#[derive(Clone)]
pub struct Coop {
    inner: Arc<Inner>,
    /// The yields of the future or stream that owns this clone.
    yields: Yields,
}

struct Inner {
    driver: AtomicWaker,
    /// Whether a handle changed something that the driver has not seen yet.
    has_work: AtomicBool,
    /// False in virtual time, where the system clock says nothing about the driver.
    is_real_time: bool,
    is_closed: AtomicBool,
    detector: Mutex<Detector>,
}

// A panic cannot leave the waker half updated. The streams that hold a `Coop` have always been unwind safe.
impl RefUnwindSafe for Inner {}

impl Coop {
    pub(crate) fn new(is_real_time: bool) -> Self {
        let inner = Inner {
            driver: AtomicWaker::new(),
            has_work: AtomicBool::new(true),
            is_real_time,
            is_closed: AtomicBool::new(false),
            detector: Mutex::default(),
        };
        Self { inner: Arc::new(inner), yields: Yields::default() }
    }

    pub(crate) fn wake_driver(&self) {
        if !try_defer(self) {
            self.inner.has_work.store(true, Ordering::Release);
            self.inner.driver.wake();
        }
    }

    pub(crate) fn has_driver_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    pub(crate) fn poll_wake(&self, cx: &Context<'_>) -> Poll<()> {
        self.inner.driver.register(cx.waker());
        if self.inner.has_work.swap(false, Ordering::AcqRel) { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Records that the driver is running.
    pub(crate) fn record_turn(&self) {
        self.inner.detector().record_turn(Instant::now);
    }

    pub(crate) fn close(&self) {
        self.inner.is_closed.store(true, Ordering::Relaxed);
        self.inner.detector().record_stop();
    }

    /// Yields if the driver is starved. Every async call that can complete without waiting awaits this first.
    pub async fn cooperate(&self) {
        let mut coop = self.clone();
        poll_fn(|cx| coop.poll(cx, || Poll::Ready(()))).await;
    }

    /// Calls `poll`, unless the caller has to yield to a starved driver. Each future or stream needs its own clone.
    pub fn poll<T>(&mut self, cx: &Context<'_>, poll: impl FnOnce() -> Poll<T>) -> Poll<T> {
        // The no-op waker of `now_or_never` has no data. Its caller would mistake a yield for an empty queue.
        if !self.inner.is_real_time || cx.waker().data().is_null() {
            return poll();
        }
        let action = self.inner.detector().before_call(&mut self.yields, Instant::now);
        match action {
            Action::Run => {}
            Action::WakeDriverAndRun => self.wake_driver(),
            Action::Yield => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }

        let polled = poll();
        if polled.is_ready() {
            self.record_ready();
        }
        polled
    }

    fn record_ready(&self) {
        let should_probe = self.inner.detector().record_ready(Instant::now);
        if should_probe {
            self.wake_driver();
        }
    }

    /// Awaits a call that the node's own timers end after `timeout`. Returns `None` if that time has passed and the
    /// driver no longer runs, because its executor has stopped without dropping it.
    pub async fn unless_stalled<T>(&self, timeout: Duration, call: impl Future<Output = T>) -> Option<T> {
        let mut call = pin!(call);
        let mut stalled = pin!(self.stalled(timeout));
        poll_fn(|cx| match call.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => stalled.as_mut().poll(cx).map(|()| None),
        })
        .await
    }

    /// Waits for `delay`, and then until the driver ignores a wake-up. Its timers run on a thread of their own.
    pub async fn stalled(&self, delay: Duration) {
        if self.is_watched() {
            sleep_if_possible(delay).await;
        }
        while self.is_watched() {
            let turns = self.turns();
            self.wake_driver();
            sleep_if_possible(STALL_TIMEOUT).await;
            if self.turns() == turns && self.is_watched() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// Whether the driver runs in real time, so that the system clock can tell if it has stalled.
    pub(crate) fn is_watched(&self) -> bool {
        self.inner.is_real_time && !self.inner.is_closed.load(Ordering::Relaxed)
    }

    /// Returns a number that changes with each turn of the driver.
    pub(crate) fn turns(&self) -> u32 {
        self.inner.detector().turns()
    }
}

impl Inner {
    fn detector(&self) -> MutexGuard<'_, Detector> {
        self.detector.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Never completes if the timer thread cannot be started. Calls then work without stall detection.
async fn sleep_if_possible(delay: Duration) {
    match Alarm::try_after(delay) {
        Some(alarm) => alarm.await,
        None => std::future::pending().await,
    }
}

impl fmt::Debug for Coop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Coop").finish_non_exhaustive()
    }
}
