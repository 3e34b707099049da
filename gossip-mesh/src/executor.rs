//! The runtime of one member.

use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tracing::{Instrument as _, Span};

use crate::lock;
use crate::transport::{Runtime, Work};

/// Time after which a call that would not wait lets other tasks have a turn.
const YIELD_INTERVAL: Duration = Duration::from_millis(5);

/// A runtime whose tasks log in the span of their member.
pub(crate) struct Executor {
    runtime: Arc<dyn Runtime>,
    pub(crate) span: Span,
    last_yield: Mutex<Instant>,
}

impl Executor {
    pub(crate) fn new(runtime: Arc<dyn Runtime>, span: Span) -> Self {
        Self { last_yield: Mutex::new(runtime.now()), runtime, span }
    }

    pub(crate) fn spawn(&self, work: Work) {
        self.runtime.spawn(self.in_span(work));
    }

    pub(crate) fn in_span(&self, work: Work) -> Work {
        if self.span.is_disabled() { work } else { Box::pin(work.instrument(self.span.clone())) }
    }

    /// Yields now and then. A loop of calls that never wait would otherwise keep the member from its thread.
    pub(crate) async fn cooperate(&self) {
        if self.is_yield_due() {
            self.runtime.yield_now().await;
        }
    }

    fn is_yield_due(&self) -> bool {
        let now = self.runtime.now();
        let mut last_yield = lock(&self.last_yield);
        let is_due = now.saturating_duration_since(*last_yield) >= YIELD_INTERVAL;
        if is_due {
            *last_yield = now;
        }
        is_due
    }

    #[cfg(feature = "committee")]
    pub(crate) fn lease_clock(&self) -> LeaseClock {
        LeaseClock(Arc::clone(&self.runtime))
    }
}

impl Deref for Executor {
    type Target = dyn Runtime;

    fn deref(&self) -> &Self::Target {
        &*self.runtime
    }
}

/// Leases follow the runtime's clock, which is virtual in tests.
#[cfg(feature = "committee")]
pub(crate) struct LeaseClock(Arc<dyn Runtime>);

#[cfg(feature = "committee")]
impl gossip_committee_handle::LeaseClock for LeaseClock {
    fn now(&self) -> Instant {
        self.0.now()
    }

    fn sleep(&self, time: Duration) -> Work {
        self.0.alarm(time)
    }
}
