//! Reports a node's counters and the usage of its queues.

use super::Node;
use crate::event_queue::{Limits, Loss};
use crate::peer::Peer;
use crate::stats::{Queues, Stats};

/// # Metrics
impl<P: Peer> Node<P> {
    /// Returns the node's counters, for use as metrics.
    pub fn stats(&self) -> &Stats {
        &self.shared.stats
    }

    /// Returns the peak sizes and limits of the membership and broadcast tables and queues.
    pub fn queues(&self) -> Queues {
        let queues = self.membership.queues(&self.shared.table, &self.shared.config.membership);
        #[cfg(feature = "broadcast")]
        let queues = Queues { broadcast: self.broadcast.queues(&self.shared.config), ..queues };
        queues
    }

    /// Returns the limits of the event queue, so that a driver can apply them to its own queues.
    #[doc(hidden)]
    pub fn event_limits(&self) -> Limits {
        self.shared.events.limits
    }

    /// Returns the details of the most recently polled `Event::Lagged`.
    #[doc(hidden)]
    pub fn last_loss(&self) -> &Loss {
        self.shared.events.last_loss()
    }
}
