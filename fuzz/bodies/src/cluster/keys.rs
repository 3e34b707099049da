//! The encryption keys that members can have, and their use, following `docs/internals/wire-format.md`.

use std::sync::LazyLock;

use aes_gcm_siv::Aes256GcmSiv;
use aes_gcm_siv::aead::{AeadInOut as _, KeyInit as _};
use gossip_core::internal::wire::{ClusterKey, FLAG_ADDRESSED};
use gossip_core::{Identity, KeyPair, Keyring, Lane};
use hkdf::Hkdf;
use sha2::{Digest as _, Sha256};

/// Number of different cluster keys.
pub(super) const KEYS: usize = 12;
/// The first byte of an access packet.
pub(super) const ACCESS_BYTE: u8 = 0xa0;
const TAG_LEN: usize = 16;

pub(super) static HASHES: LazyLock<ClusterKey> = LazyLock::new(|| ClusterKey::new(""));
pub(super) static ADMIN: LazyLock<KeyPair> = LazyLock::new(|| KeyPair::new(&[99; 32]));

/// The cipher of each cluster key, with the byte that marks its packets.
static CLUSTER_CIPHERS: LazyLock<[(u8, Aes256GcmSiv); KEYS]> = LazyLock::new(|| {
    std::array::from_fn(|number| {
        let keyring = Keyring::from_keys([Some(&secret(number))]).expect("one key");
        let id = keyring.ids().flatten().next().expect("one key");
        (id.mark(), Aes256GcmSiv::new(&secret(number).into()))
    })
});

/// The cipher for requests for the cluster key, followed by the one for each cluster key's access list.
static ACCESS_CIPHERS: LazyLock<Vec<Aes256GcmSiv>> = LazyLock::new(|| {
    let realm = Sha256::new().chain_update(b"gossip/1 access realm").chain_update(ADMIN.id().as_bytes()).finalize();
    let derive = |secret: &[u8], purpose: &[u8]| {
        let mut key = [0; 32];
        Hkdf::<Sha256>::new(Some(&realm), secret).expand(purpose, &mut key).expect("a short key");
        Aes256GcmSiv::new(&key.into())
    };
    let lists = (0..KEYS).map(|number| derive(&secret(number), b"gossip/1 access list"));
    [derive(ADMIN.id().as_bytes(), b"gossip/1 access door")].into_iter().chain(lists).collect()
});

pub(super) fn secret(number: usize) -> [u8; 32] {
    [7 + number as u8; 32]
}

/// The part of an encrypted packet that is not encrypted: flags, the key's mark, the packet number and the sender.
pub(super) type Header = [u8; 10];

/// Everything that is needed to encrypt a packet again.
#[derive(Clone)]
pub(super) struct Seal {
    pub(super) header: Header,
    cipher: &'static Aes256GcmSiv,
}

impl Seal {
    /// Decrypts a packet, unless it uses the key of a pair of members or is meant for another receiver.
    pub(super) fn open(packet: &[u8], lane: Lane, to: Identity) -> Option<(Self, Vec<u8>)> {
        let (header, rest) = packet.split_first_chunk()?;
        let (encrypted, tag) = rest.split_last_chunk::<TAG_LEN>()?;
        let open_with = |cipher| {
            let seal = Self { header: *header, cipher };
            let (nonce, data) = seal.binding(lane, to);
            let mut text = encrypted.to_vec();
            seal.cipher.decrypt_inout_detached(&nonce.into(), &data, (&mut text[..]).into(), &(*tag).into()).ok()?;
            Some((seal, text))
        };
        if header[0] == ACCESS_BYTE {
            ACCESS_CIPHERS.iter().find_map(open_with)
        } else {
            CLUSTER_CIPHERS.iter().filter(|(mark, _)| *mark == header[1]).map(|(_, cipher)| cipher).find_map(open_with)
        }
    }

    pub(super) fn close(&self, mut text: Vec<u8>, lane: Lane, to: Identity) -> Vec<u8> {
        let (nonce, data) = self.binding(lane, to);
        let tag = self.cipher.encrypt_inout_detached(&nonce.into(), &data, (&mut text[..]).into());
        [&self.header[..], &text, &tag.expect("a short text")].concat()
    }

    pub(super) fn is_access(&self) -> bool {
        self.header[0] == ACCESS_BYTE
    }

    pub(super) fn number(&self) -> u32 {
        u32::from_be_bytes([self.header[2], self.header[3], self.header[4], self.header[5]])
    }

    pub(super) fn set_number(&mut self, number: u32) {
        self.header[2..6].copy_from_slice(&number.to_be_bytes());
    }

    /// Returns the nonce and the associated data. Packet numbers above 32 bits are not supported.
    fn binding(&self, lane: Lane, to: Identity) -> ([u8; 12], [u8; 38]) {
        let mut nonce = [0; 12];
        nonce[..4].copy_from_slice(&self.header[6..]);
        nonce[8..].copy_from_slice(&self.header[2..6]);
        let mut data = [0; 38];
        data[8] = self.header[0];
        if self.is_access() {
            return (nonce, data);
        }

        data[..8].copy_from_slice(&HASHES.body(b"sealed").to_be_bytes());
        data[9] = u8::from(lane == Lane::Stream);
        if self.header[0] & FLAG_ADDRESSED != 0 {
            nonce[4..8].copy_from_slice(&HASHES.short(to).to_be_bytes());
            data[14..30].copy_from_slice(to.id.as_bytes());
            data[30..].copy_from_slice(&to.generation.to_be_bytes());
        }
        (nonce, data)
    }
}
