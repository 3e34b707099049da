//! Wraps a member's async runtime, adding its tracing span and cooperative yielding.

use std::ops::Deref;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use tracing::{Instrument as _, Span};

use crate::lock;
use crate::transport::{Runtime, Work};

/// Time for which a task of the member may wait for its turn before calls yield to it.
const MAX_DELAY: Duration = Duration::from_millis(5);

/// A runtime whose tasks log in the span of their member.
pub(crate) struct Executor {
    runtime: Arc<dyn Runtime>,
    pub(crate) span: Span,
    probe: Mutex<Probe>,
}

/// A task that does nothing. It shows whether the runtime gets to run tasks.
struct Probe {
    spawned: Instant,
    /// The task holds the other end until it has run.
    waiting: Weak<()>,
}

impl Executor {
    pub(crate) fn new(runtime: Arc<dyn Runtime>, span: Span) -> Self {
        Self { probe: Mutex::new(Probe { spawned: runtime.now(), waiting: Weak::new() }), runtime, span }
    }

    pub(crate) fn spawn(&self, work: Work) {
        self.runtime.spawn(self.in_span(work));
    }

    pub(crate) fn in_span(&self, work: Work) -> Work {
        if self.span.is_disabled() { work } else { Box::pin(work.instrument(self.span.clone())) }
    }

    /// Yields if the member's background tasks are starved. A loop of calls that complete immediately would otherwise
    /// monopolise the thread.
    pub(crate) async fn cooperate(&self) {
        if self.is_starved() {
            futures_lite::future::yield_now().await;
        }
    }

    fn is_starved(&self) -> bool {
        let now = self.runtime.now();
        let mut probe = lock(&self.probe);
        if now.saturating_duration_since(probe.spawned) < MAX_DELAY {
            return false;
        }
        if probe.waiting.strong_count() > 0 {
            return true;
        }
        let waiting = Arc::new(());
        *probe = Probe { spawned: now, waiting: Arc::downgrade(&waiting) };
        self.runtime.spawn(Box::pin(async { drop(waiting) }));
        false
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
