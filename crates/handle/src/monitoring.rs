//! Subscribing to the node's events, and reading its counters.

use std::sync::Arc;

use gossip_core::unread::Arrears;
use gossip_core::{Instant, Peer, Stats};

use crate::events::Events;
use crate::filter::EventFilter;
use crate::handle::Handle;
use crate::recorder::KeyRecorder;
use crate::transport::TransportStats;

/// # Monitoring
impl<P: Peer> Handle<P> {
    /// Subscribes to all events from now on, except direct messages and their outcomes, which only
    /// [`Handle::try_inbox`] and [`Handle::send_to`] provide. On a closed node, the subscription ends immediately.
    pub fn events(&self) -> Events<P> {
        self.filtered_events(EventFilter::default()).cooperating(self.coop())
    }

    /// Returns the node's counters since it was created.
    pub fn stats(&self) -> Stats {
        self.shared().read(|state| state.node.node().stats().clone())
    }

    /// Returns the adapter's counters since the node was created.
    pub fn transport(&self) -> TransportStats {
        self.shared().transport().read()
    }

    /// Extends backpressure to queues outside this crate, whose lag `read` returns. The rules of [`Handle::with`] apply
    /// to `read`.
    #[doc(hidden)]
    pub fn watch_arrears(&self, read: impl Fn(Instant) -> Arrears + Send + 'static) {
        self.run(|state, _| state.readers.outer = Some(Box::new(read)));
    }

    /// Like [`Handle::events`], for selected kinds of events. A subscription that excludes messages causes no
    /// backpressure. The subscription never yields to the driver.
    #[doc(hidden)]
    pub fn filtered_events(&self, filter: EventFilter) -> Events<P> {
        self.run(|state, _| {
            let capacity = state.node.node().config().max_events;
            Events::new(state.hub.subscribe_kinds(capacity, filter))
        })
    }

    /// Passes all subsequent key changes to `recorder`.
    #[doc(hidden)]
    pub fn record_keys(&self, recorder: Arc<dyn KeyRecorder>) {
        self.run(|state, _| {
            if state.closed {
                recorder.handle_close(&mut state.woken);
            }
            state.recorders.push(recorder);
        });
    }
}
