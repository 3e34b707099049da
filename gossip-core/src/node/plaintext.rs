//! Replaces the receiving half of `sealed.rs` in builds without encryption.

use super::Node;
use super::relayed::Origin;
use crate::error::PacketError;
use crate::lane::Lane;
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::Packet;

/// An unencrypted packet proves nothing about its sender.
#[derive(Clone, Copy)]
pub(super) struct Proof;

impl Proof {
    /// Whether a packet from a member's address may be treated as coming from a member. Without encryption, the address
    /// is the only evidence.
    pub(super) fn permits_member(self, _is_in_table: bool) -> bool {
        true
    }
}

impl From<Proof> for Origin {
    fn from(_: Proof) -> Self {
        Self::Claimed
    }
}

impl<P: Peer> Node<P> {
    /// Validates a packet.
    #[inline]
    pub(super) fn open<'b>(
        &self,
        _now: Instant,
        _lane: Lane,
        _from: &P,
        bytes: &'b [u8],
    ) -> Result<(Packet<'b>, Proof), PacketError> {
        Ok((Packet::decode::<P>(&self.shared.hashes, bytes)?, Proof))
    }
}
