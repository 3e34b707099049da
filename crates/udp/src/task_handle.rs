//! Tasks that end when their handle is dropped, on any runtime.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::thread;

use crate::runtime::Runtime;
use crate::signal::Signal;

/// A handle to one of a node's tasks. Dropping it aborts the task.
#[derive(Debug)]
pub(crate) struct TaskHandle {
    aborted: Arc<Signal>,
    ended: Arc<Signal>,
}

/// Signals the end of a task when it is dropped: after completion, an abort, a panic, or the end of the runtime.
#[derive(Debug, Default)]
struct Ended(Arc<Signal>);

impl TaskHandle {
    pub(crate) fn start(runtime: &impl Runtime, task: impl Future<Output = ()> + Send + 'static) -> Self {
        let (aborted, ended) = (Arc::<Signal>::default(), Ended::default());
        let task_handle = Self { aborted: Arc::clone(&aborted), ended: Arc::clone(&ended.0) };
        let work = async move {
            // Dropped last, after the task has closed its sockets.
            let _ended = ended;
            let mut task = pin!(task);
            poll_fn(|cx| match aborted.poll_raised(cx) {
                Poll::Ready(()) => Poll::Ready(()),
                Poll::Pending => task.as_mut().poll(cx),
            })
            .await;
        };
        runtime.spawn(Box::pin(tracing::Instrument::in_current_span(work)));
        task_handle
    }

    /// Aborts the task the next time that it is polled.
    pub(crate) fn abort(&self) {
        self.aborted.raise();
    }

    /// Waits until the task has ended and dropped everything it held.
    pub(crate) async fn ended(&self) {
        poll_fn(|cx| self.ended.poll_raised(cx)).await;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_raised()
    }
}

impl Drop for TaskHandle {
    fn drop(&mut self) {
        self.abort();
    }
}

impl Drop for Ended {
    fn drop(&mut self) {
        if thread::panicking() {
            tracing::error!("a node's background task panicked");
        }
        self.0.raise();
    }
}
