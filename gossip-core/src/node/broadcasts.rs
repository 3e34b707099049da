//! Gives access to the broadcast protocol.

use super::{Node, Shared};
use crate::broadcast::{Broadcasts, BroadcastsMut};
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
