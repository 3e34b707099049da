//! The clock that lock holders use to detect lease expiry.

use std::pin::Pin;
use std::time::{Duration, Instant};

/// A clock for lease expiry. Its timers must fire on time even if the member's background tasks are stalled.
pub trait LeaseClock: Send + Sync + 'static {
    /// The current time.
    fn now(&self) -> Instant;

    /// Returns a future that completes once `time` has elapsed since this call.
    fn sleep(&self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// The system's monotonic clock. One thread in the process serves its timers, so no runtime can delay them.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl LeaseClock for SystemClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, time: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(futures_timer::Delay::new(time))
    }
}

/// Returns how long the machine has been suspended. See [`gossip_handle::suspended`].
// This is a wrapper because the API compatibility check cannot follow a re-export from another crate.
pub fn suspended() -> Duration {
    gossip_handle::suspended()
}
