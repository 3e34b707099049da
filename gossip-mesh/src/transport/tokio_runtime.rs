//! Implements a member's runtime interface for tokio.

use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use gossip_handle::Alarm;
use gossip_handle::internal::has_spare_thread;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use super::blocking_pool::{BlockingPool, Call};
use super::{Runtime, Work};
use crate::error::{Error, Result};
use crate::lock;

/// Time after a blocking call for which tokio's pool is assumed to have a thread. By default, it keeps one for 10 s.
const POOL_KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A tokio runtime with I/O and time enabled.
#[derive(Clone)]
pub struct Tokio {
    handle: Handle,
    pool: BlockingPool,
    /// When tokio's blocking pool last accepted a call.
    last_enqueued: Arc<Mutex<Option<Instant>>>,
    sentinel: Arc<OnceLock<Sentinel>>,
}

/// A task that shows whether the runtime is alive. tokio's timers panic if they are polled after its shutdown, and it
/// drops all tasks before it shuts them down.
struct Sentinel {
    /// A read lock keeps the task, and so the timers, from being dropped.
    is_alive: Arc<RwLock<bool>>,
    /// The task ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

// The sender is only ever dropped, so a panic cannot leave it inconsistent.
impl UnwindSafe for Sentinel {}
impl RefUnwindSafe for Sentinel {}

struct ClearOnDrop(Arc<RwLock<bool>>);

impl Tokio {
    /// Returns the runtime of the calling task.
    ///
    /// # Errors
    /// Returns an error if it is called outside a tokio runtime.
    pub fn current() -> Result<Self> {
        Handle::try_current().map(Self::new).map_err(|_| {
            Error::invalid("the member must be started inside a tokio runtime")
                .hint("call `own_thread` before `start`, or enable the `smol` feature of gossip-mesh")
        })
    }

    pub(super) fn new(handle: Handle) -> Self {
        Self { handle, pool: BlockingPool::default(), last_enqueued: Arc::default(), sentinel: Arc::default() }
    }

    /// The runtime's own time, also on other threads.
    #[cfg(feature = "testing")]
    pub(crate) fn virtual_now(&self) -> tokio::time::Instant {
        let _inside = self.handle.enter();
        tokio::time::Instant::now()
    }

    /// Adds a call to tokio's blocking pool. Returns false if the pool may have no thread, and cannot start one.
    fn try_enqueue(&self, call: Call) -> bool {
        let now = Instant::now();
        let has_thread = lock(&self.last_enqueued).is_some_and(|last| now < last + POOL_KEEP_ALIVE);
        if !has_thread && !has_spare_thread() {
            return false;
        }

        // tokio still panics if another thread has taken the spare one, or if the pool has a shorter keep-alive.
        let is_enqueued = catch_unwind(AssertUnwindSafe(|| self.handle.spawn_blocking(call))).is_ok();
        *lock(&self.last_enqueued) = is_enqueued.then_some(now);
        is_enqueued
    }

    /// Calls `poll` unless the runtime has shut down.
    fn while_alive<T>(&self, poll: impl FnOnce() -> T) -> Option<T> {
        let sentinel = self.sentinel.get_or_init(|| Sentinel::spawn(&self.handle));
        let is_alive = sentinel.is_alive.read().unwrap_or_else(PoisonError::into_inner);
        is_alive.then(poll)
    }

    /// Whether the runtime may be idle: a current-thread runtime runs only inside its `block_on`.
    fn may_be_idle(&self) -> bool {
        self.handle.runtime_flavor() == RuntimeFlavor::CurrentThread
            && !Handle::try_current().is_ok_and(|current| current.id() == self.handle.id())
    }
}

impl Runtime for Tokio {
    fn spawn(&self, work: Work) {
        self.handle.spawn(work);
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.pool.spawn(self, call, |call| self.try_enqueue(call));
    }

    /// The future falls back on the process's timer thread if the runtime has shut down or may be idle.
    fn sleep(&self, time: Duration) -> Work {
        let began = Instant::now();
        let sleep = {
            let _inside = self.handle.enter();
            tokio::time::sleep(time)
        };
        let runtime = self.clone();
        Box::pin(async move {
            let mut sleep = pin!(sleep);
            let mut fallback = None;
            poll_fn(|cx| match runtime.while_alive(|| sleep.as_mut().poll(cx)) {
                Some(Poll::Ready(())) => Poll::Ready(()),
                Some(Poll::Pending) if !runtime.may_be_idle() => Poll::Pending,
                _ => {
                    let start = || Alarm::after(time.saturating_sub(began.elapsed()));
                    Pin::new(fallback.get_or_insert_with(start)).poll(cx)
                }
            })
            .await;
        })
    }
}

impl fmt::Debug for Tokio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Tokio").field(&self.handle).finish()
    }
}

impl Sentinel {
    fn spawn(handle: &Handle) -> Self {
        let is_alive = Arc::new(RwLock::new(true));
        let guard = ClearOnDrop(Arc::clone(&is_alive));
        let (stop, stopped) = oneshot::channel();
        handle.spawn(async move {
            let _guard = guard;
            _ = stopped.await;
        });
        Self { is_alive, _stop: stop }
    }
}

impl Drop for ClearOnDrop {
    fn drop(&mut self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = false;
    }
}
