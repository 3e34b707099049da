//! Leaves the cluster gracefully.

use super::Node;
use crate::peer::Peer;
use crate::time::Instant;

/// # Leaving the cluster
impl<P: Peer> Node<P> {
    /// Leaves the cluster gracefully.
    ///
    /// The node first spends up to half of `membership.leave_timeout` delivering the writes and messages that it has
    /// accepted, and then announces its departure until a member acknowledges the announcement. The node rejects
    /// commands in the meantime. Keep driving it until it emits [`Event::Left`](crate::Event::Left), which happens
    /// within `membership.leave_timeout`.
    #[inline(never)]
    pub fn leave(&mut self, now: Instant) {
        if !self.membership.accepts_commands() {
            return;
        }
        #[cfg(feature = "kv")]
        {
            // A drain must not reject these last writes.
            self.membership.is_draining = false;
            self.kv_mut(now).delete_ephemeral_keys();
            self.kv.leave();
        }
        #[cfg(any(feature = "broadcast", feature = "kv"))]
        self.hand_over(now);
        #[cfg(any(feature = "broadcast", feature = "kv"))]
        let drain_deadline = self.drain_deadline();
        #[cfg(not(any(feature = "broadcast", feature = "kv")))]
        let drain_deadline = now;
        self.membership.leave(&self.shared.cx(now), drain_deadline);
        self.say_goodbye_if_done(now);
    }

    /// Announces a leaving node's departure, unless writes or messages are still in flight.
    #[cold]
    pub(super) fn say_goodbye_if_done(&mut self, now: Instant) {
        #[cfg(any(feature = "broadcast", feature = "kv"))]
        if self.is_handing_over() {
            return;
        }
        #[cfg(feature = "direct")]
        if self.directs().pending() > 0 {
            return self.membership.limit_hand_over(&self.shared.cx(now));
        }
        self.membership.end_hand_over(&mut self.shared.cx(now));
    }
}
