//! A libp2p peer as an address of [`gossip_core`].

use std::fmt;

use gossip_core::{InvalidPeer, NodeId, Peer};
use libp2p_identity::PeerId;
use sha2::{Digest, Sha256};

/// Maximum length of a PeerId: an inlined 42-byte key and a two-byte prefix.
const MAX_LEN: usize = 44;

/// The address of a member: the bytes of its [`PeerId`], stored inline. Ed25519 keys result in 38 bytes, secp256k1 keys
/// in 39, all others in 34.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Libp2pPeer {
    len: u8,
    bytes: [u8; MAX_LEN],
}

impl Libp2pPeer {
    /// Returns the id of the member at this address: the first 16 bytes of the SHA-256 of the PeerId. It is infeasible
    /// to find a second key with the same id, so a proof of the PeerId also proves the identity of the member.
    pub fn node_id(&self) -> NodeId {
        let digest = Sha256::digest(self.as_bytes());
        NodeId::from_bytes(digest.first_chunk().copied().expect("a SHA-256 has 32 bytes"))
    }

    /// Returns the bytes of the PeerId, which are a multihash.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

/// # Errors
/// Returns an error if the PeerId is longer than 44 bytes, which means that it is not derived from a key.
impl TryFrom<PeerId> for Libp2pPeer {
    type Error = InvalidPeer;

    fn try_from(peer: PeerId) -> Result<Self, InvalidPeer> {
        Self::decode(&peer.to_bytes())
    }
}

impl From<Libp2pPeer> for PeerId {
    fn from(peer: Libp2pPeer) -> Self {
        Self::from_bytes(peer.as_bytes()).expect("checked when it was made")
    }
}

/// Encoded as the bytes of the PeerId: a multihash of at most 44 bytes.
impl Peer for Libp2pPeer {
    const MAX_LEN: usize = MAX_LEN;

    fn encode(&self, to: &mut [u8]) -> usize {
        to[..self.as_bytes().len()].copy_from_slice(self.as_bytes());
        self.as_bytes().len()
    }

    fn decode(from: &[u8]) -> Result<Self, InvalidPeer> {
        let mut bytes = [0; MAX_LEN];
        bytes.get_mut(..from.len()).ok_or(InvalidPeer)?.copy_from_slice(from);
        PeerId::from_bytes(from).map_err(|_| InvalidPeer)?;
        Ok(Self { len: u8::try_from(from.len()).map_err(|_| InvalidPeer)?, bytes })
    }
}

impl fmt::Display for Libp2pPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        PeerId::from(*self).fmt(f)
    }
}

impl fmt::Debug for Libp2pPeer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use libp2p_identity::Keypair;

    use super::*;

    fn peer() -> PeerId {
        Keypair::ed25519_from_bytes([7; 32]).unwrap().public().to_peer_id()
    }

    #[test]
    fn a_peer_id_goes_there_and_back() {
        let there = Libp2pPeer::try_from(peer()).unwrap();
        assert_eq!((there.as_bytes().len(), PeerId::from(there)), (38, peer()));
        let mut buf = [0; Libp2pPeer::MAX_LEN];
        let len = there.encode(&mut buf);
        assert_eq!(Libp2pPeer::decode(&buf[..len]), Ok(there));
    }

    #[test]
    fn bytes_that_are_no_peer_id_are_no_address() {
        let bytes = peer().to_bytes();
        for bad in [&bytes[..37], &[&bytes[..], &[0]].concat(), &[0x80, 0, 1, 2], &[], &[0; 300]] {
            assert_eq!(Libp2pPeer::decode(bad), Err(InvalidPeer), "{bad:?}");
        }
    }

    #[test]
    fn the_member_behind_a_key_is_fixed() {
        let id = Libp2pPeer::try_from(peer()).unwrap().node_id();
        assert_eq!(id.to_string(), "f88ff96e561cd45e0f266f269a5e4c79");
    }
}
