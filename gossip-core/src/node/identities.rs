//! A node with a key pair.

use super::Node;
use crate::error::CommandError;
use crate::identity::NodeId;
#[cfg(feature = "kv")]
use crate::kv::Scope;
use crate::peer::Peer;
use crate::seal::{KeyPair, Roster};
use crate::time::Instant;

impl<P: Peer> Node<P> {
    /// Sets the key pair by which this node signs its statements. From now on it believes members only if they sign
    /// theirs, too, and if `roster` accepts them.
    ///
    /// Set it before [`Node::join`], on a node that was created with [`KeyPair::id`]. It may come before, between
    /// or after calls of [`Node::restore`].
    ///
    /// # Errors
    /// If the node has another id.
    pub fn set_key_pair(&mut self, now: Instant, key: KeyPair, roster: Roster) -> Result<(), CommandError> {
        if key.id() != self.shared.me.id {
            return Err(CommandError::OtherId);
        }
        let cx = &mut self.shared.cx(now);
        #[cfg(feature = "kv")]
        self.kv.set_own_key_pair(cx, Some(key.clone()).filter(|_| !roster.takes_unsigned()));
        self.membership.set_key_pair(cx, key, roster);
        Ok(())
    }

    /// Replaces the allow list while the node runs. Members that it does not accept any more count as left here. Does
    /// nothing without a key pair.
    pub fn set_roster(&mut self, now: Instant, roster: Roster) {
        let cx = &mut self.shared.cx(now);
        #[cfg(feature = "kv")]
        self.kv.set_own_key_pair(cx, self.membership.key_pair().filter(|_| !roster.takes_unsigned()));
        self.membership.set_roster(cx, roster);
    }

    /// Writes keys of this node anew that have lost their value or lack a signature.
    #[cfg(feature = "kv")]
    pub(super) fn repair_own_keys(&mut self, now: Instant) {
        let own = Scope::Own(self.shared.me.id);
        while let Some((key, value, options)) = self.kv.take_lost(now, self.shared.me.id) {
            // If the node leaves, its keys need no defence any more.
            _ = self.kv_mut(now).set_with(own, &key, &value, &options);
        }
        self.delete_unsigned_keys(now);
    }

    /// Deletes the unsigned own keys of members that are gone. New members refuse them, and would wait for them for ever.
    #[cfg(feature = "kv")]
    fn delete_unsigned_keys(&mut self, now: Instant) {
        for (owner, key) in self.kv.poll_unsigned_keys(now, self.shared.me.id) {
            let is_gone = match self.members().get(owner) {
                Some(member) => member.status == crate::Status::Left,
                // After a restart, an unknown owner may be a live member that this node has yet to meet.
                None => self.members().live() > 1 && self.absent_members() == 0,
            };
            if is_gone {
                // This fails only while the node leaves.
                _ = self.kv_mut(now).delete(Scope::Own(owner), &key);
            }
        }
    }

    /// Whether members without a key pair are accepted, too; `None` if this node has no key pair itself.
    #[doc(hidden)]
    pub fn takes_unsigned(&self) -> Option<bool> {
        self.membership.takes_unsigned()
    }

    /// Whether this member signs its statements. Always false if this node has no key pair.
    pub fn is_signed(&self, id: NodeId) -> bool {
        self.shared.table.find(id).is_some_and(|index| self.membership.is_signed(index))
    }
}
