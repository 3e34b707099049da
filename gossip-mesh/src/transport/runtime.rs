//! The things that a member needs of an async runtime.

use std::fmt::Debug;
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_lite::future::or;
use tokio::sync::oneshot;

use crate::error::{Error, Result};

/// A boxed future that can run as a task.
pub type Work<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Tasks, threads and clocks. All methods may be called from any thread.
pub trait Runtime: Debug + Send + Sync + 'static {
    /// Runs a task to its end.
    fn spawn(&self, work: Work);

    /// Runs a call that blocks.
    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>);

    /// Returns a future that ends after a time, counted from this call.
    fn sleep(&self, time: Duration) -> Work;

    /// The Unix time in milliseconds.
    fn unix_ms(&self) -> u64 {
        let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
    }

    /// A short text that is equal for all members on this machine. Linux has an id for each boot, which the containers
    /// of a machine share. Other systems have none.
    fn host(&self) -> Option<String> {
        let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        boot_id.get(..8).map(String::from)
    }
}

impl dyn Runtime {
    /// Waits for a future, but not longer than `limit`.
    pub(crate) async fn timeout<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        let over = async {
            self.sleep(limit).await;
            None
        };
        or(async { Some(future.await) }, over).await
    }

    /// Waits for a call that blocks.
    pub(crate) async fn unblock<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> Result<T> {
        let (to, result) = oneshot::channel();
        self.spawn_blocking(Box::new(move || _ = to.send(call())));
        result.await.map_err(|_| Error::stopped())
    }
}

/// A tokio runtime with I/O and time enabled.
#[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
#[derive(Clone, Debug)]
pub struct Tokio(tokio::runtime::Handle);

#[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
impl Tokio {
    /// The runtime of the calling task.
    ///
    /// # Errors
    /// If it is called outside a tokio runtime.
    pub fn current() -> Result<Self> {
        tokio::runtime::Handle::try_current().map(Self).map_err(|_| {
            Error::invalid("the member must be started inside a tokio runtime")
                .hint("for any other executor, turn the feature `smol` of gossip-mesh on")
        })
    }
}

#[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
impl Runtime for Tokio {
    fn spawn(&self, work: Work) {
        self.0.spawn(work);
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        self.0.spawn_blocking(call);
    }

    fn sleep(&self, time: Duration) -> Work {
        let _inside = self.0.enter();
        Box::pin(tokio::time::sleep(time))
    }
}

/// smol's global executor, which has a thread of its own.
#[cfg(feature = "smol")]
#[derive(Debug)]
pub(crate) struct Smol;

#[cfg(feature = "smol")]
impl Runtime for Smol {
    fn spawn(&self, work: Work) {
        smol::spawn(work).detach();
    }

    fn spawn_blocking(&self, call: Box<dyn FnOnce() + Send>) {
        smol::unblock(call).detach();
    }

    fn sleep(&self, time: Duration) -> Work {
        let timer = smol::Timer::after(time);
        Box::pin(async { _ = timer.await })
    }
}
