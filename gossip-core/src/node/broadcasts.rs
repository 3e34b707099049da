//! Gives access to the broadcast protocol.

use super::{Node, Shared};
use crate::broadcast::{Broadcasts, BroadcastsMut};
use crate::event::Event;
use crate::internal::BroadcastsExt as _;
use crate::peer::Peer;
use crate::time::Instant;
#[cfg(test)]
use crate::{broadcast, protocol::Cx};

/// # Broadcast messages
impl<P: Peer> Node<P> {
    /// Returns a handle for publishing messages and managing subscriptions.
    pub fn broadcasts_mut(&mut self, now: Instant) -> BroadcastsMut<'_, P> {
        #[cfg(feature = "kv")]
        let is_searching = self.kv.startup == crate::kv::Completeness::Searching;
        #[cfg(not(feature = "kv"))]
        let is_searching = self.shared.table.live().len() <= 1 && self.membership.is_joining();
        BroadcastsMut::new(&mut self.broadcast, &self.membership, self.shared.cx(now), is_searching)
    }

    /// Returns a read-only view of the broadcast protocol.
    pub fn broadcasts(&self) -> Broadcasts<'_> {
        let Shared { config, table, now, .. }: &Shared<P> = &self.shared;
        self.broadcast.facade(*now, table.live().len().saturating_sub(1), config)
    }

    /// Excludes messages that were published before `now` from [`Node::poll_event`]. Call it before you join.
    ///
    /// By default, a node that joins or restarts receives the messages from the last `broadcast.history`, including
    /// those that it handled before the restart. Message ages are accurate to a few tenths of a second, so a message
    /// that was published just before `now` may still be delivered. The node still relays the excluded messages.
    pub fn skip_history(&mut self, now: Instant) {
        self.shared.advance(now);
        self.shared.skips_before = Some(now);
    }

    /// Returns `event`, or the next one in the queue that [`Node::skip_history`] does not exclude.
    #[inline]
    pub(super) fn first_not_skipped(&mut self, mut event: Option<Event<P>>) -> Option<Event<P>> {
        while let Some(time) = self.shared.skips_before
            && let Some(Event::Broadcast(message)) = &event
            && self.broadcasts().was_sent_before(message.id, time)
        {
            event = self.shared.events.pop();
        }
        event
    }

    /// Returns the addresses of this node's neighbours in the broadcast overlay: a few nearby members, a random one,
    /// and those that selected this node.
    pub fn neighbours(&self) -> impl Iterator<Item = &P> + '_ {
        self.broadcast.neighbours()
    }

    /// Returns the broadcast protocol's state and the `Cx` that its methods take, for unit tests.
    #[cfg(test)]
    pub(crate) fn broadcast_parts(&mut self, now: Instant) -> (&mut broadcast::Broadcast<P>, Cx<'_, P>) {
        (&mut self.broadcast, self.shared.cx(now))
    }
}
