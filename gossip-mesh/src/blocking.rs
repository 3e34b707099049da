//! A blocking API for use without an async runtime.
//!
//! Start the member with [`Builder::own_thread`](crate::Builder::own_thread), and write `.wait()` instead of `.await`.
//! [`Mesh::serve_blocking`](crate::Mesh::serve_blocking) and `Mesh::work_blocking` take handlers that block.
//!
//! ```
//! use gossip_mesh::Mesh;
//! use gossip_mesh::blocking::Wait;
//!
//! let mesh = Mesh::builder("a").bind("127.0.0.1:0").own_thread().start().wait()?;
//! mesh.serve_blocking("shout", |request| Ok(request.input.to_ascii_uppercase()))?;
//! assert_eq!(mesh.request("a", "shout", "hi").wait()?, "HI");
//!
//! let mut changes = mesh.keys("config/").watch();
//! mesh.keys("config/").set("colour", gossip_mesh::Bytes::from("blue")).wait()?;
//! if let Some(change) = changes.next().wait() {
//!     println!("{change:?}");
//! }
//! mesh.leave().wait();
//! # Ok::<(), gossip_mesh::BoxError>(())
//! ```

use std::time::Duration;

use futures_lite::future::or;
use gossip_handle::Alarm;

/// Blocks the calling thread until a future completes. Do not use it in async code: it stalls the thread's other tasks,
/// and deadlocks if the member is one of them.
pub trait Wait: Future + Sized {
    /// Blocks until the future completes, with no timeout.
    fn wait(self) -> Self::Output {
        block_on(self)
    }

    /// Blocks for at most the given duration. On timeout, drops the future and returns `None`.
    fn wait_timeout(self, time: Duration) -> Option<Self::Output> {
        let over = async {
            Alarm::after(time).await;
            None
        };
        block_on(or(async { Some(self.await) }, over))
    }
}

impl<F: Future> Wait for F {}

fn block_on<F: Future>(call: F) -> F::Output {
    // A task of tokio has a budget of calls, which is renewed only when it returns to its runtime.
    #[cfg(any(feature = "tokio", feature = "libp2p", feature = "testing"))]
    let call = tokio::task::coop::unconstrained(call);
    #[cfg(feature = "testing")]
    let call = crate::testing::refuse_to_wait(call);
    futures_lite::future::block_on(call)
}
