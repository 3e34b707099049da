//! The clock by which holders see their leases end.

use std::pin::Pin;
use std::time::{Duration, Instant};

/// The clock of leases. A holder must hear of the end in time, even if the tasks of its member do not run.
pub trait LeaseClock: Send + Sync + 'static {
    /// The current time.
    fn now(&self) -> Instant;

    /// Returns a future that ends after a time, counted from this call.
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

/// The time for which the machine was suspended: see [`gossip_handle::suspended`].
// The check of interfaces cannot follow a re-export from another crate.
pub fn suspended() -> Duration {
    gossip_handle::suspended()
}
