//! Runs blocking jobs. Unlike tokio's functions, these do not panic at the thread limit, but block a worker instead.

use gossip_mesh::transport::{Runtime as _, Tokio};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use crate::task::has_spare_thread;

/// Runs `job` on another thread. Returns `None` if it panicked or the runtime is shutting down.
pub(super) async fn unblock<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (output_tx, output_rx) = oneshot::channel();
    Tokio::current().ok()?.spawn_blocking(Box::new(move || _ = output_tx.send(job())));
    output_rx.await.ok()
}

/// Runs `job` on this thread, while the runtime's other tasks move to another one.
pub(super) fn block_in_place<T>(job: impl FnOnce() -> T) -> T {
    let has_workers = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_workers && has_spare_thread() { tokio::task::block_in_place(job) } else { job() }
}
