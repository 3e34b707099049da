//! Implements the private methods that belong to no optional protocol.

use core::time::Duration;

use super::Node;
use crate::error::CommandError;
use crate::event_queue::{Limits, Loss};
use crate::identity::NodeId;
use crate::internal::NodeExt;
use crate::membership::{AddressSource, ME, Merge, name};
use crate::peer::Peer;
use crate::time::Instant;

impl<P: Peer> NodeExt<P> for Node<P> {
    fn join_once(&mut self, now: Instant, contact: P) -> Result<(), CommandError> {
        self.membership.join(&mut self.shared.cx(now), contact, AddressSource::Fallback)
    }

    fn test_own_address(&mut self, now: Instant) {
        // A node without the cluster key would request it instead, and then join whoever responds.
        #[cfg(feature = "access")]
        if self.awaits_key() {
            return;
        }
        self.membership.test_own_address(&mut self.shared.cx(now));
    }

    fn disable_relaying(&mut self) {
        self.relay.disable();
    }

    fn retry_join(&mut self, now: Instant, contact: &P) {
        self.membership.retry_join(&mut self.shared.cx(now), contact);
    }

    fn rejoin(&mut self, now: Instant, contact: &P) {
        let merge = if self.membership.address_book.has_keyring { Merge::Always } else { Merge::IfKnown };
        self.membership.send_single_join(&mut self.shared.cx(now), contact, merge);
    }

    fn set_profile(&mut self, now: Instant, object: &[u8]) -> Result<(), CommandError> {
        let metadata = name::join(object, self.own_metadata().1);
        self.publish_metadata(now, &metadata, object.len())?;
        self.profile_len = object.len();
        Ok(())
    }

    fn counted_members(&self) -> usize {
        self.membership.cluster_size(&self.shared.table)
    }

    fn hears_all(&self) -> bool {
        self.membership.hears_all(&self.shared.table)
    }

    fn absent_members(&self) -> usize {
        self.membership.absent_members()
    }

    #[cfg(feature = "identities")]
    fn takes_unsigned(&self) -> Option<bool> {
        self.membership.takes_unsigned()
    }

    fn test_direct_path(&mut self, now: Instant, id: NodeId) {
        if self.relay_hooks.is_none() {
            return;
        }
        let cx = &mut self.shared.cx(now);
        if let Some(row) = cx.table.find(id).filter(|row| *row != ME && cx.table.live_row(*row).is_some()) {
            self.relay.test_addresses(cx, row, 0, true);
        }
    }

    fn tested_by(&self, id: NodeId) -> Option<Instant> {
        self.relay.tested(&self.shared.table, self.shared.table.find(id)?)
    }

    fn paused(&self) -> Duration {
        self.shared.table.paths.own_delay.turns.paused()
    }

    fn slept(&self) -> Duration {
        self.shared.slept
    }

    fn event_limits(&self) -> Limits {
        self.shared.events.limits
    }

    fn last_loss(&self) -> &Loss {
        self.shared.events.last_loss()
    }

    #[cfg(feature = "broadcast")]
    fn known_publishers(&self) -> usize {
        self.broadcast.known_publishers()
    }
}
