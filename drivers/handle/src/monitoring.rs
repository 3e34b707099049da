//! Subscribing to the node's events, and reading its counters.

use gossip_core::{Peer, Stats};

use crate::events::Events;
use crate::filter::EventFilter;
use crate::handle::Handle;
use crate::internal::HandleExt as _;
use crate::metrics::Metrics;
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

    /// Returns the metrics of the node and its adapter, under the same names as an agent's. Add any application metrics,
    /// and then call [`Metrics::into_text`] to get the Prometheus text format.
    pub fn metrics(&self) -> Metrics {
        let mut page = Metrics::default();
        self.with(|node, _| page.node(node));
        page.transport(&self.transport());
        page
    }
}
