//! Runs a member's blocking calls without queueing behind those of the application.
//!
//! A call goes to the runtime's blocking pool, because programs rely on what tokio does for those: paused time does not
//! advance while one runs, and dropping the runtime waits for it. If the pool has no thread for it, a new thread runs
//! the call instead. At the thread limit, a task runs it, because blocking the runtime is better than never writing.

use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use tokio::sync::oneshot;

use super::Runtime;
use crate::lock;

/// Time for which a call waits for a thread of the pool.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(10);

pub(super) type Call = Box<dyn FnOnce() + Send>;

/// A member's view of a blocking pool that it shares with the application.
#[derive(Clone, Debug, Default)]
pub(crate) struct BlockingPool {
    /// Refers to the last entry of the pool's queue that timed out. The pool is full for as long as that entry exists.
    overdue_entry: Arc<Mutex<Weak<()>>>,
}

/// A call that two threads may try to run. It stays locked while it runs, so the second one waits for the first.
struct Job(Mutex<Option<Call>>);

/// Waits for a job on another thread when it is dropped, so that the job does not outlive the runtime.
struct JoinOnDrop(Arc<Job>);

impl BlockingPool {
    /// Runs `call`. `try_enqueue` adds an entry to the queue of the runtime's pool, and returns whether it could.
    pub(super) fn spawn(&self, runtime: &impl Runtime, call: Call, try_enqueue: impl FnOnce(Call) -> bool) {
        let job = Arc::new(Job(Mutex::new(Some(call))));
        if lock(&self.overdue_entry).strong_count() > 0 {
            return runtime.spawn(Box::pin(run_on_new_thread(job)));
        }

        let (started_tx, started_rx) = oneshot::channel::<()>();
        let entry = Arc::new(());
        let weak_entry = Arc::downgrade(&entry);
        let queued_job = Arc::clone(&job);
        let is_enqueued = try_enqueue(Box::new(move || {
            drop((entry, started_tx));
            queued_job.run();
        }));
        if !is_enqueued {
            return runtime.spawn(Box::pin(run_on_new_thread(job)));
        }

        let timeout = runtime.sleep(QUEUE_TIMEOUT);
        let overdue_entry = Arc::clone(&self.overdue_entry);
        runtime.spawn(Box::pin(async move {
            futures_lite::future::or(async { _ = started_rx.await }, timeout).await;
            if weak_entry.strong_count() > 0 {
                *lock(&overdue_entry) = weak_entry;
                run_on_new_thread(job).await;
            }
        }));
    }
}

/// Runs a job on a thread of its own, or in this task if the process cannot start one.
async fn run_on_new_thread(job: Arc<Job>) {
    let (finished_tx, finished_rx) = oneshot::channel::<()>();
    let thread_job = Arc::clone(&job);
    let spawned = thread::Builder::new().name("gossip-blocking".into()).spawn(move || {
        thread_job.run();
        drop(finished_tx);
    });
    if spawned.is_err() {
        return job.run();
    }
    let _guard = JoinOnDrop(job);
    _ = finished_rx.await;
}

impl Job {
    fn run(&self) {
        let mut call = lock(&self.0);
        if let Some(call) = call.take() {
            call();
        }
    }
}

impl Drop for JoinOnDrop {
    fn drop(&mut self) {
        // A job that has not started is cancelled, as it would be in the pool.
        lock(&self.0.0).take();
    }
}
