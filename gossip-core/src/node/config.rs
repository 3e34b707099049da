//! Returns a node's configuration, and applies its memory budget.

use super::Node;
use crate::budget::Budget;
use crate::config::Config;
use crate::peer::Peer;

/// # Configuration
impl<P: Peer> Node<P> {
    /// Returns the configuration in effect.
    ///
    /// `transport.stream` is `None` unless the node has a stream lane. A [memory budget](Config::memory) lowers some
    /// limits, possibly below the ranges that [`Node::new`] accepts.
    pub fn config(&self) -> &Config {
        #[cfg(feature = "sealed")]
        if let Some(seal) = &self.seal {
            return seal.config();
        }
        &self.shared.config
    }

    /// Limits the stores and queues of a new node to their shares of `memory` bytes.
    pub(super) fn apply_budget(&mut self, memory: usize) {
        let shared = &mut self.shared;
        shared.budget = Budget::divide(memory, &mut shared.config);
        shared.events.limits.bytes = shared.budget.events;

        self.membership.keep_to(&shared.budget);
        self.relay.keep_to(&shared.budget);
        #[cfg(feature = "direct")]
        self.direct.keep_to(&shared.budget);
        #[cfg(feature = "broadcast")]
        self.broadcast.keep_to(&shared.budget);
        #[cfg(feature = "kv")]
        self.averages.keep_to(&shared.budget);
        #[cfg(feature = "kv")]
        self.kv.keep_to(&shared.cx(shared.now));
    }
}
