//! Pairwise encryption keys. Each is shared by only two members, so that no third member can impersonate either.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use hkdf::Hkdf;
use sha2::Sha256;
use zeroize::Zeroizing;

use super::SealContext;
use super::cipher::Key;
use super::keyring::KeyId;
use crate::membership::MemberIndex;
use crate::peer::Peer;

/// The pairwise keys, indexed like the member table and derived on first use.
#[derive(Debug, Default)]
pub(super) struct PairKeys(Vec<Option<Box<PairKey>>>);

struct PairKey {
    /// The member's public key.
    with: [u8; 32],
    /// The X25519 secret shared with the member. It is cached because it is expensive to compute, and anyone can force
    /// a new key derivation by sending packets that alternate between keyring entries.
    shared: Zeroizing<[u8; 32]>,
    /// The pairwise key.
    bytes: Zeroizing<[u8; 32]>,
    /// The byte that identifies the keyring entry from which the pairwise key is derived.
    line: u8,
}

impl fmt::Debug for PairKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PairKey")
    }
}

impl PairKeys {
    /// Derives the pairwise key for a member and a keyring entry, unless it is cached. Returns `false` if this node or
    /// the member has no key pair.
    ///
    /// The pairwise key is HKDF-SHA-256 of the X25519 secret shared with the member, with the keyring key as the salt.
    pub(super) fn agree<P: Peer>(&mut self, seal_cx: &SealContext<'_, P>, row: MemberIndex, line: &Key) -> bool {
        let Some(with) = seal_cx.membership.public_key(row).copied() else { return false };
        if self.0.len() <= row.number() {
            self.0.resize_with(row.number() + 1, || None);
        }
        let slot = &mut self.0[row.number()];
        if slot.as_ref().is_none_or(|known| known.with != with) {
            let Some(shared) = seal_cx.membership.agree(&with) else { return false };
            let (bytes, line) = (Zeroizing::default(), KeyId::UNSEALED);
            *slot = Some(Box::new(PairKey { with, shared, bytes, line }));
        }
        let mark = line.id().mark();
        if let Some(known) = slot.as_mut().filter(|known| known.line != mark) {
            known.line = mark;
            // This fails only for outputs of more than 8 kB.
            _ = Hkdf::<Sha256>::new(Some(line.secret()), &*known.shared).expand(b"gossip/1 pair", &mut *known.bytes);
        }
        true
    }

    /// Returns the key that [`Self::agree`] last derived for this member.
    pub(super) fn of(&self, row: MemberIndex, line: &Key) -> Option<Key> {
        Some(line.for_pair(&self.0.get(row.number())?.as_ref()?.bytes))
    }

    /// Discards all keys after a keyring change.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
