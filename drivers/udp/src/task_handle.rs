//! Tasks that end when their handle is dropped, on any runtime.

use std::future::{Future, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use std::task::{Context, Poll};
use std::thread;

use gossip_handle::logging;

use crate::runtime::{Runtime, Work};
use crate::signal::Signal;

/// A handle to one of a node's tasks. Dropping it aborts the task the next time that it is polled.
pub(crate) struct TaskHandle(Arc<Task>);

struct Task {
    /// The handle can drop the future, so that stopping does not depend on the executor. `None` once it has ended.
    future: Mutex<Option<Work>>,
    aborted: Signal,
    ended: Signal,
    /// Whether the runtime still has the task. Holding this lock prevents the runtime from shutting down.
    is_spawned: Mutex<bool>,
}

/// The runtime's share of a task. Dropping it ends the task: after completion, a panic, or the end of the runtime.
struct Spawned(Arc<Task>);

impl TaskHandle {
    pub(crate) fn start(runtime: &impl Runtime, future: impl Future<Output = ()> + Send + 'static) -> Self {
        let task = Arc::new(Task {
            future: Mutex::new(Some(Box::pin(future))),
            aborted: Signal::default(),
            ended: Signal::default(),
            is_spawned: Mutex::new(true),
        });
        let spawned = Spawned(Arc::clone(&task));
        let work = async move {
            // The block owns the guard, so that it is dropped as soon as the task completes or panics.
            let spawned = spawned;
            poll_fn(|cx| spawned.poll(cx)).await;
        };
        runtime.spawn(Box::pin(tracing::Instrument::in_current_span(work)));
        Self(task)
    }

    /// Ends the task, and waits until it has dropped everything it held. This works even if its executor has stopped.
    pub(crate) async fn stop(&self) {
        self.0.aborted.raise();
        match self.0.future.try_lock() {
            Ok(future) => self.0.end(future),
            Err(TryLockError::Poisoned(poisoned)) => self.0.end(poisoned.into_inner()),
            // Another thread is polling the task, and ends it afterwards.
            Err(TryLockError::WouldBlock) => {}
        }
        self.ended().await;
    }

    /// Waits until the task has ended and dropped everything it held.
    pub(crate) async fn ended(&self) {
        poll_fn(|cx| self.0.ended.poll_raised(cx)).await;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.0.ended.is_raised()
    }

    /// Calls `poll` unless the runtime has dropped the task. tokio's timers panic if they are polled after its shutdown.
    pub(crate) fn poll_while_spawned(&self, poll: impl FnOnce() -> Poll<()>) -> Poll<()> {
        let is_spawned = lock(&self.0.is_spawned);
        if *is_spawned { poll() } else { Poll::Pending }
    }
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        // The future is not dropped here, because the caller may hold a lock that its destructor needs.
        self.0.aborted.raise();
    }
}

impl Task {
    fn end(&self, mut future: MutexGuard<'_, Option<Work>>) {
        *future = None;
        drop(future);
        self.ended.raise();
    }
}

impl Spawned {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        let Self(task) = self;
        if task.aborted.poll_raised(cx).is_ready() {
            return Poll::Ready(());
        }
        let polled = lock(&task.future).as_mut().map_or(Poll::Ready(()), |future| future.as_mut().poll(cx));
        // `stop` may have found the future locked.
        if task.aborted.is_raised() { Poll::Ready(()) } else { polled }
    }
}

impl Drop for Spawned {
    fn drop(&mut self) {
        if thread::panicking() {
            logging::emit(|| tracing::error!("a node's background task panicked"));
        }
        self.0.end(lock(&self.0.future));
        *lock(&self.0.is_spawned) = false;
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
