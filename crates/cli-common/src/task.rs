//! Boxed tasks: tokio's code is compiled once for each result type, not once for each future.

use std::future::Future;
use std::pin::Pin;

use tokio::task::JoinHandle;

use crate::exit::Failure;

/// Boxed future that can run as a task.
pub type Work<T> = Pin<Box<dyn Future<Output = T> + Send>>;

pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    start(Box::pin(future))
}

fn start<T: Send + 'static>(work: Work<T>) -> JoinHandle<T> {
    tokio::spawn(work)
}

/// Runs a command to completion on a new runtime.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    // Boxed, so that tokio's code is compiled once for each result type, not once for each future.
    let work: Pin<Box<dyn Future<Output = _>>> = Box::pin(work);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start the runtime: {error}")))?;
    let result = runtime.block_on(work);
    // DNS resolution cannot be cancelled, and an unresponsive name server must not delay the exit.
    runtime.shutdown_background();
    result
}
