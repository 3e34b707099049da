//! Reports a node's counters and the usage of its queues.

use super::Node;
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
}
