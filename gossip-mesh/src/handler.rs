//! Invokes the application's request and task handlers. They run off the member's thread if they block, or if the
//! member has a dedicated thread.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::FutureExt as _;
use tokio::sync::{Semaphore, oneshot};

use crate::error::BoxError;
use crate::executor::Executor;
use crate::transport::Work;

/// Time for which a call of a blocking handler waits until an earlier one has returned.
const THREAD_TIMEOUT: Duration = Duration::from_secs(5);

type Output = Result<Bytes, BoxError>;
/// The output of a handler, or its panic.
type Outcome = std::thread::Result<Output>;

/// A function of the application, with input `I`.
pub(crate) enum Handler<I> {
    Async(Arc<dyn Fn(I) -> Work<Output> + Send + Sync>),
    Blocking {
        call: Arc<dyn Fn(I) -> Output + Send + Sync>,
        /// A thread cannot be stopped. It keeps its permit even if nobody waits for its output any more.
        threads: Arc<Semaphore>,
    },
}

/// The reason why a handler has no output.
pub(crate) enum Failure {
    Error(String),
    Panic,
    /// The application's runtime has ended, while the member goes on.
    NoRuntime,
}

impl Failure {
    /// The text for the member that asked. `role` is "handler" or "worker".
    pub(crate) fn describe(self, role: &str) -> String {
        match self {
            Self::Error(message) => message,
            Self::Panic => format!("the {role} panicked"),
            Self::NoRuntime => format!("the {role}'s runtime has shut down"),
        }
    }
}

impl<I: Send + 'static> Handler<I> {
    pub(crate) fn new<F, T>(handler: impl Fn(I) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T, BoxError>> + Send + 'static,
        T: Into<Bytes>,
    {
        Self::Async(Arc::new(move |input| {
            let output = handler(input);
            Box::pin(async { output.await.map(Into::into) })
        }))
    }

    pub(crate) fn blocking<T: Into<Bytes>>(
        max_threads: usize,
        handler: impl Fn(I) -> Result<T, BoxError> + Send + Sync + 'static,
    ) -> Self {
        let call = Arc::new(move |input| handler(input).map(Into::into));
        Self::Blocking { call, threads: Arc::new(Semaphore::new(max_threads)) }
    }

    /// Calls the handler. Dropping the future drops that of an async handler.
    pub(crate) async fn call(self, executor: &Executor, input: I) -> Result<Bytes, Failure> {
        executor.cooperate().await;
        let outcome = match self {
            Self::Async(call) => run_async(executor, async move { call(input).await }).await?,
            Self::Blocking { call, threads } => run_blocking(executor, threads, move || call(input)).await?,
        };
        match outcome {
            Ok(output) => output.map_err(|error| Failure::Error(error.to_string())),
            Err(panic) => {
                warn!("a handler panicked: {}", message_of(&*panic));
                executor.handle_panic(message_of(&*panic));
                Err(Failure::Panic)
            }
        }
    }
}

impl<I> Clone for Handler<I> {
    fn clone(&self) -> Self {
        match self {
            Self::Async(call) => Self::Async(Arc::clone(call)),
            Self::Blocking { call, threads } => Self::Blocking { call: Arc::clone(call), threads: Arc::clone(threads) },
        }
    }
}

async fn run_async(
    executor: &Executor,
    call: impl Future<Output = Output> + Send + 'static,
) -> Result<Outcome, Failure> {
    let call = AssertUnwindSafe(call).catch_unwind();
    let Some(runtime) = executor.handlers() else { return Ok(call.await) };

    let (mut outcome_tx, outcome_rx) = oneshot::channel();
    runtime.spawn(executor.in_span(Box::pin(async move {
        let abandoned = async {
            outcome_tx.closed().await;
            None
        };
        if let Some(outcome) = abandoned.or(async { Some(call.await) }).await {
            _ = outcome_tx.send(outcome);
        }
    })));
    outcome_rx.await.map_err(|_| Failure::NoRuntime)
}

async fn run_blocking(
    executor: &Executor,
    threads: Arc<Semaphore>,
    call: impl FnOnce() -> Output + Send + 'static,
) -> Result<Outcome, Failure> {
    let permit = executor.timeout(THREAD_TIMEOUT, threads.acquire_owned()).await;
    let permit = permit.ok_or_else(|| Failure::Error("all threads are still busy with earlier calls".into()))?;
    let span = executor.span.clone();
    let (outcome_tx, outcome_rx) = oneshot::channel();
    let spawned = executor.spawn_blocking_handler(Box::new(move || {
        let outcome = span.in_scope(|| catch_unwind(AssertUnwindSafe(call)));
        drop(permit);
        _ = outcome_tx.send(outcome);
    }));
    spawned.map_err(|error| Failure::Error(format!("cannot start a thread: {error}")))?;
    outcome_rx.await.map_err(|_| Failure::NoRuntime)
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}
