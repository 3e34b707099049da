//! The thread that fires the [alarms](crate::Alarm) of a process.
//!
//! `futures-timer` cannot do this job, because it panics if its thread cannot be started, and does not replace that
//! thread after `fork`.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Instant;
use std::{io, process, thread};

use atomic_waker::AtomicWaker;

/// A deadline, and a number that distinguishes equal ones.
type Key = (Instant, u64);

/// Keeps the thread running. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct TimerThread {
    /// The process that has the thread. A forked child inherits this value, but not the thread.
    process_id: u32,
    queue: Arc<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    signals: BTreeMap<Key, Arc<Signal>>,
    next_number: u64,
    /// When the thread's current wait times out. Only an earlier deadline has to interrupt it.
    wakes_at: Option<Instant>,
    is_stopped: bool,
}

#[derive(Debug, Default)]
struct Signal {
    has_fired: AtomicBool,
    waker: AtomicWaker,
}

// A panic cannot leave the waker half updated.
impl RefUnwindSafe for Signal {}

/// A deadline in the thread's queue. Dropping it removes the deadline.
pub(crate) struct Entry {
    thread: Arc<TimerThread>,
    key: Key,
    signal: Arc<Signal>,
}

impl TimerThread {
    /// Returns the thread of this process, and starts it if necessary. Returns `None` if that fails.
    pub(crate) fn current() -> Option<Arc<Self>> {
        static HAS_WARNED: AtomicBool = AtomicBool::new(false);

        let thread = Self::find_or_start().inspect_err(|error| {
            if !HAS_WARNED.swap(true, Ordering::Relaxed) {
                let message = format!("cannot start the timer thread: {error}; raise the limit on threads");
                crate::logging::emit(move || tracing::warn!("{message}"));
            }
        });
        thread.ok()
    }

    fn find_or_start() -> io::Result<Arc<Self>> {
        static CURRENT: Mutex<Weak<TimerThread>> = Mutex::new(Weak::new());

        let process_id = process::id();
        let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = current.upgrade().filter(|thread| thread.process_id == process_id) {
            return Ok(thread);
        }

        let queue = Arc::<Queue>::default();
        let thread_queue = Arc::clone(&queue);
        thread::Builder::new().name("gossip-alarms".into()).spawn(move || thread_queue.run())?;
        let thread = Arc::new(Self { process_id, queue });
        *current = Arc::downgrade(&thread);
        Ok(thread)
    }
}

impl Drop for TimerThread {
    fn drop(&mut self) {
        // The thread is not joined, because a waker that it calls may drop the last alarm.
        self.queue.lock().is_stopped = true;
        self.queue.changed.notify_one();
    }
}

impl Queue {
    fn run(&self) {
        while let Some(signal) = self.wait_until_due() {
            signal.has_fired.store(true, Ordering::Release);
            // One faulty waker must not stop the other alarms.
            _ = catch_unwind(AssertUnwindSafe(move || signal.waker.wake()));
        }
    }

    /// Blocks until a deadline has passed, and removes it. Returns `None` if the thread must end.
    fn wait_until_due(&self) -> Option<Arc<Signal>> {
        let mut state = self.lock();
        while !state.is_stopped {
            let now = Instant::now();
            state.wakes_at = state.signals.first_key_value().map(|((deadline, _), _)| *deadline);
            state = match state.wakes_at {
                Some(deadline) if deadline <= now => return state.signals.pop_first().map(|(_, signal)| signal),
                Some(deadline) => {
                    self.changed.wait_timeout(state, deadline - now).unwrap_or_else(PoisonError::into_inner).0
                }
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
            };
        }
        None
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Entry {
    /// Adds a deadline to the queue. Returns `None` if the thread cannot be started.
    pub(crate) fn insert(deadline: Instant) -> Option<Self> {
        let thread = TimerThread::current()?;
        let signal = Arc::<Signal>::default();

        let mut state = thread.queue.lock();
        let key = (deadline, state.next_number);
        state.next_number += 1;
        state.signals.insert(key, Arc::clone(&signal));
        let is_earliest = state.wakes_at.is_none_or(|wakes_at| deadline < wakes_at);
        drop(state);

        if is_earliest {
            thread.queue.changed.notify_one();
        }
        Some(Self { thread, key, signal })
    }

    pub(crate) fn poll_fired(&self, cx: &Context<'_>) -> Poll<()> {
        self.signal.waker.register(cx.waker());
        if self.signal.has_fired.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        // `self.signal` outlives the lock, so no waker is dropped under it.
        self.thread.queue.lock().signals.remove(&self.key);
    }
}
