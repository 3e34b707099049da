//! Keys that two members have for each other alone, so that no third one can send in the name of either.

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

/// A key for each row of the member table, made when it is needed first.
#[derive(Debug, Default)]
pub(super) struct PairKeys(Vec<Option<Box<PairKey>>>);

struct PairKey {
    /// The member's public key, and the secret that it shares with this node. To compute the secret takes long, so it is
    /// kept: anybody can send packets that name one line of the keyring after the other.
    with: [u8; 32],
    shared: Zeroizing<[u8; 32]>,
    /// The key, and the line of the keyring that it is for.
    bytes: Zeroizing<[u8; 32]>,
    line: u8,
}

impl fmt::Debug for PairKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PairKey")
    }
}

impl PairKeys {
    /// Makes the key for a member and a line of the keyring, unless it is there: HKDF-SHA-256 of their X25519 secret, with
    /// the line's key as salt. Returns false if one of the two members has no key pair.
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
            // Only outputs of more than 8 kB are refused.
            _ = Hkdf::<Sha256>::new(Some(line.secret()), &*known.shared).expand(b"gossip/1 pair", &mut *known.bytes);
        }
        true
    }

    /// The key that [`Self::agree`] made last for this row.
    pub(super) fn of(&self, row: MemberIndex, line: &Key) -> Option<Key> {
        Some(line.for_pair(&self.0.get(row.number())?.as_ref()?.bytes))
    }

    /// Forgets all keys, because the keyring has changed.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
