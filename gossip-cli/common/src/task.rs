//! Tasks and threads. Tasks are boxed, so that tokio's code is compiled once for each result type, not once for each future.

use std::future::Future;
use std::io;
use std::pin::Pin;

pub use gossip_handle::internal::has_spare_thread;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::exit::Failure;

/// Boxed future that can run as a task.
pub type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;

type LocalWork<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    start(Box::pin(future))
}

fn start<T: Send + 'static>(work: Work<T>) -> JoinHandle<T> {
    tokio::spawn(work)
}

/// Runs `job` on a new thread, which does not delay the end of the process.
pub fn spawn_thread<T: Send + 'static>(job: impl FnOnce() -> T + Send + 'static) -> Result<(), Failure> {
    std::thread::Builder::new().spawn(job).map(drop).map_err(|_| thread_limit())
}

/// Returns the failure of a command that needs a thread, and cannot start one.
pub fn thread_limit() -> Failure {
    Failure::failed("cannot start a thread").hint(
        "raise the limit on processes and threads: `ulimit -u`, systemd's `TasksMax` or the container's PID limit",
    )
}

/// Runs a command to completion on a new runtime. At the thread limit, that runtime uses only the calling thread.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    run(Builder::new_multi_thread().enable_all().build().or_else(|_| single_threaded()), Box::pin(work))
}

/// Like [`block_on`], but always uses only the calling thread, so that input causes no thread switch. Other tasks do
/// not run while the command blocks, as it does on a full pipe.
pub fn block_on_this_thread<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    run(single_threaded(), Box::pin(work))
}

fn single_threaded() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// The work is boxed, so that tokio's code is compiled once for each result type, not once for each future.
fn run<T>(runtime: io::Result<Runtime>, work: LocalWork<'_, Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = runtime.map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let result = runtime.block_on(work);
    // DNS resolution cannot be cancelled, and an unresponsive name server must not delay the exit.
    runtime.shutdown_background();
    result
}
