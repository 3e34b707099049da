//! The node's timer on Linux. tokio's own timer wakes the thread once more on the way to each deadline that is over
//! 64 ms away, and whenever a deadline is brought forward.

use std::task::{Context, Poll, ready};
use std::time::Instant;

use gossip_udp::runtime::TimerFd;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub(super) struct KernelTimer {
    fd: AsyncFd<TimerFd>,
    /// The deadline for which the timer is armed, or `None` once it is due.
    armed_for: Option<Instant>,
}

impl KernelTimer {
    pub(super) fn open() -> Option<Self> {
        #[allow(deprecated, reason = "it is sound for an owned descriptor, and its replacement is unsafe")]
        let fd = AsyncFd::with_interest(TimerFd::open()?, Interest::READABLE).ok()?;
        Some(Self { fd, armed_for: None })
    }

    /// Moves the deadline. Returns `false` if tokio's timer has to take over.
    pub(super) fn try_reset(&mut self, at: Instant) -> bool {
        let is_unchanged = self.armed_for.replace(at) == Some(at);
        is_real_time() && (is_unchanged || self.fd.get_ref().set(at).is_ok())
    }

    pub(super) fn poll_due(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(at) = self.armed_for {
            // An error means that the runtime is shutting down, and is about to drop this task.
            let Ok(mut event) = ready!(self.fd.poll_read_ready(cx)) else { return Poll::Pending };
            event.clear_ready();
            // The event may belong to an earlier deadline. Arming the timer again guarantees another one.
            if Instant::now() >= at || self.fd.get_ref().set(at).is_err() {
                self.armed_for = None;
            }
        }
        Poll::Ready(())
    }
}

/// Whether tokio's clock is the system's. Paused time advances to the next deadline of tokio's own timers, so it would
/// skip those of the kernel.
fn is_real_time() -> bool {
    let before = Instant::now();
    let now = tokio::time::Instant::now().into_std();
    (before..=Instant::now()).contains(&now)
}
