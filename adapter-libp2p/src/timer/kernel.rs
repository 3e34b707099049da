//! The timer on Linux. Its thread wakes only when a deadline passes, and not when one is moved.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll};
use std::thread;
use std::time::Instant;

use atomic_waker::AtomicWaker;
use gossip_handle::TimerFd;

pub(super) struct KernelTimer(Arc<Shared>);

struct Shared {
    fd: TimerFd,
    waker: AtomicWaker,
    has_fired: AtomicBool,
    is_stopped: AtomicBool,
}

impl KernelTimer {
    /// Starts the timer's thread. Returns `None` if no descriptor or no thread is available.
    pub(super) fn start() -> Option<Self> {
        let shared = Arc::new(Shared {
            fd: TimerFd::open()?,
            waker: AtomicWaker::new(),
            has_fired: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        });
        let for_thread = Arc::clone(&shared);
        thread::Builder::new().name("gossip-timer".into()).spawn(move || for_thread.run()).ok()?;
        Some(Self(shared))
    }

    /// Moves the deadline. Returns `false` if the timer no longer works.
    pub(super) fn try_set(&self, at: Instant) -> bool {
        !self.0.is_stopped.load(SeqCst) && self.0.fd.set(at).is_ok()
    }

    pub(super) fn poll_fired(&self, cx: &Context<'_>) -> Poll<()> {
        self.0.waker.register(cx.waker());
        if self.0.has_fired.swap(false, SeqCst) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Drop for KernelTimer {
    fn drop(&mut self) {
        self.0.waker.take();
        self.0.is_stopped.store(true, SeqCst);
        // The thread is not joined, because a waker that it calls may drop the behaviour.
        _ = self.0.fd.set(Instant::now());
    }
}

impl Shared {
    fn run(&self) {
        while !self.is_stopped.load(SeqCst) {
            self.is_stopped.fetch_or(self.fd.wait().is_err(), SeqCst);
            self.has_fired.store(true, SeqCst);
            self.waker.wake();
        }
    }
}
