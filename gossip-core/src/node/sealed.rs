//! Connects packet encryption ([`crate::seal`]) to the node: sets the keyring, and decrypts incoming packets.

use super::Node;
use super::relayed::Origin;
use crate::error::PacketError;
use crate::event::Event;
use crate::identity::NodeId;
use crate::lane::Lane;
use crate::peer::Peer;
use crate::protocol::Source;
use crate::seal::{Dropped, KeyId, Keyring, Proof, Seal, SealContext};
use crate::time::Instant;
use crate::wire::Packet;

impl From<Proof> for Origin {
    fn from(proof: Proof) -> Self {
        match proof {
            Proof::Unsealed => Self::Claimed,
            Proof::MaybeReplayed => Self::Old,
            Proof::Fresh => Self::Proved,
            #[cfg(feature = "identities")]
            Proof::Own => Self::Proved,
            #[cfg(feature = "identities")]
            Proof::Shared => Self::Shared,
        }
    }
}

/// # Encryption
impl<P: Peer> Node<P> {
    /// Sets the keyring, or replaces it at runtime. The node then drops packets that the keyring cannot decrypt,
    /// without responding to them. See [`Keyring`] for how to rotate keys without downtime.
    ///
    /// Set the first keyring before calling [`Node::join`]. Do not use a keyring with a transport that has its own
    /// encryption, such as libp2p. After `Node::set_access`, this method does nothing, because the admin manages the
    /// key.
    pub fn set_keyring(&mut self, now: Instant, keyring: Keyring) {
        self.shared.advance(now);
        #[cfg(feature = "access")]
        if self.access.is_some() {
            return;
        }
        self.replace_keyring(keyring);
    }

    pub(super) fn replace_keyring(&mut self, keyring: Keyring) {
        self.membership.address_book.has_keyring = true;
        match &mut self.seal {
            Some(seal) => seal.set_keyring(keyring),
            None => {
                let shared = &mut self.shared;
                let seal = Seal::new(keyring, &mut shared.config, &shared.budget, &shared.hashes, shared.me);
                self.seal = Some(alloc::boxed::Box::new(seal));
            }
        }
    }

    /// Returns the keyring, if one is set.
    pub fn keyring(&self) -> Option<&Keyring> {
        self.seal.as_ref().map(|seal| seal.keyring())
    }

    /// Returns each live peer and the key that encrypts packets to it. The key is `None` if the packets are sent in
    /// plaintext.
    ///
    /// Once no member uses a secondary key (any keyring line after the first), you can remove it from every member's
    /// keyring.
    pub fn keys_in_use(&self) -> impl Iterator<Item = (NodeId, Option<KeyId>)> + '_ {
        let table = &self.shared.table;
        let others = table.rows().skip(1).filter(|row| row.status.is_live()).map(|row| row.member.id);
        others.map(|id| {
            let key = self.seal.as_ref().zip(table.find(id)).and_then(|(seal, index)| seal.key_to(table, index));
            (id, key)
        })
    }

    /// Returns whether the key that a member last used has since been removed from this node's keyring. Such a member
    /// may be unable to decrypt this node's packets, which now use the key that [`Node::keys_in_use`] reports.
    pub fn has_dropped_key_of(&self, id: NodeId) -> bool {
        let table = &self.shared.table;
        self.seal.as_ref().zip(table.find(id)).is_some_and(|(seal, index)| seal.has_dropped_line_of(table, index))
    }

    /// Decrypts and validates a packet.
    pub(super) fn open<'b>(
        &mut self,
        now: Instant,
        lane: Lane,
        from: &P,
        bytes: &'b mut [u8],
    ) -> Result<(Packet<'b>, Proof), PacketError> {
        let Some(seal) = &mut self.seal else {
            return Ok((Packet::decode::<P>(&self.shared.hashes, bytes)?, Proof::Unsealed));
        };
        let len = bytes.len();
        let cx = &mut self.shared.cx(now);
        let seal_cx = SealContext {
            now: cx.now,
            table: cx.table,
            key: cx.hashes,
            me: *cx.me,
            peer: from,
            #[cfg(feature = "identities")]
            membership: &self.membership,
        };
        let Dropped { error, asks, foreign } = match seal.open(&seal_cx, lane, bytes) {
            Ok(opened) => return Ok(opened),
            Err(dropped) => dropped,
        };
        #[cfg(feature = "access")]
        if let Some(access) =
            self.access.as_mut().filter(|_| error == PacketError::Unopened && cx.table.find_addr(from).is_some())
        {
            access.state.ask(cx.now, from, lane);
        }
        #[cfg(feature = "access")]
        let foreign = match &self.access {
            Some(access) if foreign.is_some() && access.expects_other_key(cx.table, from) => {
                seal.reset_report_limit();
                None
            }
            _ => foreign,
        };
        if let Some(mark) = foreign {
            cx.events.push(Event::ForeignKey { peer: from.clone(), mark });
        }
        if asks {
            // Ask the sender to identify itself. The request must be shorter than the packet that triggered it, so that
            // two nodes with different keys soon stop responding to each other.
            let source =
                Source { addr: from, sender: *cx.me, row: None, max_answer: Some(len.saturating_sub(1) as u32), lane };
            self.membership.request_identity(cx, &source);
        }
        Err(error)
    }
}

impl Proof {
    /// Whether a packet from a member's address may be treated as coming from a member. An encrypted packet qualifies
    /// only if it cannot be a replay and its sender is in the member table.
    pub(super) fn permits_member(self, is_in_table: bool) -> bool {
        self == Self::Unsealed || self.is_fresh() && is_in_table
    }
}
