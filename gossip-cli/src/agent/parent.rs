//! Detects when the agent's parent process exits.

use std::io;
use std::time::Duration;

use rustix::fs::{FileType, fstat};
use rustix::process::getppid;
use tokio::sync::oneshot;

/// Interval at which the id of the parent is compared.
const INTERVAL: Duration = Duration::from_millis(250);

/// Waits until the parent has ended. Without `watch` it waits for ever.
///
/// Two checks are needed, because each misses a case. A pipe on standard input stays open in the parent's forks. The
/// parent PID does not change if the parent calls `exec`, or exited before this call.
pub(super) fn ended(watch: bool) -> impl Future<Output = ()> {
    let parent = getppid();
    let (closed, has_closed) = oneshot::channel();
    if watch && fstat(io::stdin()).is_ok_and(|stat| FileType::from_raw_mode(stat.st_mode) == FileType::Fifo) {
        // A thread of the runtime would delay the agent's end for as long as it reads. At the thread limit, only the
        // parent PID is checked.
        _ = crate::task::spawn_thread(move || closed.send(io::copy(&mut io::stdin(), &mut io::sink())).is_ok());
    }
    let adopted = async move {
        while getppid() == parent {
            tokio::time::sleep(INTERVAL).await;
        }
    };
    async move {
        tokio::select! {
            Ok(_) = has_closed => {}
            () = adopted, if watch => {}
            else => std::future::pending::<()>().await,
        }
    }
}
