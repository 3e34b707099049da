//! Hidden methods that let the other crates of this workspace explain faults to an operator.

use core::time::Duration;

use super::Node;
use crate::peer::Peer;
use crate::time::Instant;

impl<P: Peer> Node<P> {
    /// Tests whether another node responds at the advertised address, if this node has no peers. A driver calls this
    /// when a contact resolves to that address, but its socket is not bound to it.
    #[doc(hidden)]
    pub fn test_own_address(&mut self, now: Instant) {
        // A node without the cluster key would request it instead, and then join whoever responds.
        #[cfg(feature = "access")]
        if self.awaits_key() {
            return;
        }
        self.membership.test_own_address(&mut self.shared.cx(now));
    }

    /// Returns the total duration of this process's pauses, counting only those of at least a second. Each is measured
    /// from the first timer that it delayed.
    #[doc(hidden)]
    pub fn paused(&self) -> Duration {
        self.shared.table.paths.own_delay.turns.paused()
    }
}
