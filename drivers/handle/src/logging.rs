//! Moves log lines off threads that must not block.
//!
//! The application's `tracing` subscriber may block for any length of time, for example on the lock of standard output.
//! Code that can run on a member's own thread therefore logs through [`emit`].

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::{io, thread};

use tracing::Span;

/// Maximum number of lines that wait for a blocked subscriber. Further ones are dropped and counted.
const MAX_LINES: usize = 1024;

type Line = Box<dyn FnOnce() + Send>;

thread_local! {
    static CURRENT: RefCell<Option<LogThread>> = const { RefCell::new(None) };
}

/// Calls `log`, which writes a line. Inside [`LogThread::scope`], the call is queued for that thread instead.
pub fn emit(log: impl FnOnce() + Send + 'static) {
    match CURRENT.try_with(|current| current.borrow().clone()) {
        Ok(Some(log_thread)) => log_thread.send(Box::new(log)),
        _ => log(),
    }
}

/// A thread that writes log lines. It ends when all clones of this handle are dropped.
#[derive(Clone, Debug)]
pub struct LogThread {
    lines: SyncSender<(Span, Line)>,
    dropped: Arc<AtomicUsize>,
}

impl LogThread {
    /// Starts the thread.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be spawned.
    pub fn start() -> io::Result<Self> {
        let (lines, receiver) = mpsc::sync_channel(MAX_LINES);
        let dropped = Arc::<AtomicUsize>::default();
        let counter = Arc::clone(&dropped);
        thread::Builder::new().name("gossip-log".into()).spawn(move || write_lines(receiver, &counter))?;
        Ok(Self { lines, dropped })
    }

    /// Calls `f`, and redirects the lines that it [emits](emit) to this thread.
    pub fn scope<R>(&self, f: impl FnOnce() -> R) -> R {
        struct Restore(Option<LogThread>);

        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }

        let _restore = Restore(CURRENT.replace(Some(self.clone())));
        f()
    }

    fn send(&self, line: Line) {
        if self.lines.try_send((Span::current(), line)).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }
}

fn write_lines(lines: Receiver<(Span, Line)>, dropped: &AtomicUsize) {
    for (span, line) in lines {
        let _entered = span.enter();
        line();
        let count = dropped.swap(0, Relaxed);
        if count > 0 {
            tracing::warn!("{count} log lines were dropped because the `tracing` subscriber was blocked");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_keep_their_order_and_are_bounded_while_the_subscriber_is_blocked() {
        let log_thread = LogThread::start().unwrap();
        let (blocked_tx, blocked_rx) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let (written_tx, written_rx) = mpsc::channel();
        log_thread.scope(|| {
            emit(move || {
                blocked_tx.send(()).unwrap();
                _ = released.recv();
            });
            blocked_rx.recv().unwrap();
            for number in 0..MAX_LINES + 5 {
                let written_tx = written_tx.clone();
                emit(move || written_tx.send(number).unwrap());
            }
        });
        assert_eq!(log_thread.dropped.load(Relaxed), 5);

        drop((release, written_tx));
        assert!(written_rx.iter().eq(0..MAX_LINES));
    }

    #[test]
    fn outside_a_scope_a_line_is_written_immediately() {
        LogThread::start().unwrap().scope(|| ());
        let (thread_tx, thread_rx) = mpsc::channel();
        emit(move || thread_tx.send(thread::current().id()).unwrap());
        assert_eq!(thread_rx.try_recv(), Ok(thread::current().id()));
    }
}
