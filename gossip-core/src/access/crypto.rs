//! Cryptographic primitives for access control: Ed25519, SHA-256, HKDF, HPKE (RFC 9180), and the cipher that encrypts
//! packets.

use alloc::string::String;
use alloc::vec::Vec;

use chacha20::ChaCha20Rng;
use hkdf::Hkdf;
use hpke::aead::ChaCha20Poly1305 as Aead;
use hpke::kdf::HkdfSha256 as Kdf;
use hpke::kem::X25519HkdfSha256 as Kem;
use hpke::{Deserializable as _, Kem as _, OpModeR, OpModeS, Serializable as _};
use rand_core::Rng as _;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::identity::NodeId;
use crate::lane::Lane;
use crate::seal::cipher::{Binding, HEADER, Key, TAG};
use crate::seal::{KeyPair, id_of};

/// The first byte of every access packet. Nodes without this protocol treat it as an unknown version.
pub(crate) const FIRST_BYTE: u8 = 0xa0;

pub(super) type Secret = Zeroizing<[u8; 32]>;
/// The signer's public key, followed by the signature.
pub(super) type Signature = [u8; 96];
pub(super) type KeyHash = [u8; 16];
/// The HPKE encapsulated key, followed by the encrypted cluster key and its authentication tag.
pub(super) type WrappedKey = [u8; 80];

#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Invite,
    Card,
    List,
    Ask,
}

impl Purpose {
    fn name(self) -> &'static str {
        match self {
            Self::Invite => "access invite",
            Self::Card => "access card",
            Self::List => "access list",
            Self::Ask => "access ask",
        }
    }
}

/// Identifies a cluster and its admin. Every signature and derived key is bound to both.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Realm {
    pub(super) admin: NodeId,
    pub(super) cluster: String,
}

impl Realm {
    pub(super) fn digest(&self) -> [u8; 32] {
        hash(&[b"gossip/1 access realm", self.admin.as_bytes(), self.cluster.as_bytes()])
    }

    pub(super) fn sign(&self, signer: &KeyPair, purpose: Purpose, message: &[u8]) -> Signature {
        signer.sign_for(purpose.name(), &[&self.digest(), message].concat())
    }

    pub(super) fn is_signed(&self, by: NodeId, purpose: Purpose, message: &[u8], signature: &Signature) -> bool {
        KeyPair::has_signed(by, purpose.name(), &[&self.digest(), message].concat(), signature)
    }

    /// Returns the key that encrypts key requests and responses. It can be derived from any invite to this cluster, so
    /// it protects only against parties that have no invite.
    pub(super) fn handshake_key(&self) -> Key {
        self.derive(self.admin.as_bytes(), b"gossip/1 access door")
    }

    /// Returns the key that encrypts an access list in transit. Deriving it requires that list's cluster key.
    pub(super) fn list_key(&self, key: &Secret) -> Key {
        self.derive(&**key, b"gossip/1 access list")
    }

    fn derive(&self, secret: &[u8], purpose: &[u8]) -> Key {
        let mut bytes = Secret::default();
        // This fails only for outputs of more than 8 kB.
        _ = Hkdf::<Sha256>::new(Some(&self.digest()), secret).expand(purpose, &mut *bytes);
        Key::new(&bytes)
    }

    /// Encrypts the cluster key for an [`EphemeralKey`]. Returns `None` if the public key is invalid.
    pub(super) fn wrap(&self, key: &Secret, public: &[u8; 32], rng: &mut ChaCha20Rng) -> Option<WrappedKey> {
        let public = <Kem as hpke::Kem>::PublicKey::from_bytes(public).ok()?;
        let sealed = hpke::single_shot_seal_with_rng::<Aead, Kdf, Kem>(
            &OpModeS::Base,
            &public,
            &self.digest(),
            &**key,
            &[],
            rng,
        );
        let (encapsulated, encrypted) = sealed.ok()?;
        [&encapsulated.to_bytes()[..], &encrypted].concat().try_into().ok()
    }
}

/// An ephemeral X25519 key pair, which is discarded once it has been used to receive a key. An attacker who later
/// steals the disk therefore cannot decrypt a recorded exchange. One who reads the process's memory may be able to,
/// because the random number generator keeps its seed.
pub(super) struct EphemeralKey {
    secret: <Kem as hpke::Kem>::PrivateKey,
    pub(super) public: [u8; 32],
}

impl EphemeralKey {
    pub(super) fn new(rng: &mut ChaCha20Rng) -> Self {
        let (secret, public) = Kem::derive_keypair(&*random_secret(rng));
        Self { secret, public: public.to_bytes().into() }
    }

    pub(super) fn unwrap_key(&self, realm: &Realm, wrapped: &WrappedKey) -> Option<Secret> {
        let (encapsulated, encrypted) = wrapped.split_at(32);
        let encapsulated = <Kem as hpke::Kem>::EncappedKey::from_bytes(encapsulated).ok()?;
        let opened = hpke::single_shot_open::<Aead, Kdf, Kem>(
            &OpModeR::Base,
            &self.secret,
            &encapsulated,
            &realm.digest(),
            encrypted,
            &[],
        );
        Zeroizing::new(opened.ok()?)[..].try_into().ok().map(Secret::new)
    }
}

pub(super) fn random_secret(rng: &mut ChaCha20Rng) -> Secret {
    let mut secret = Secret::default();
    rng.fill_bytes(&mut *secret);
    secret
}

pub(super) fn hash(parts: &[&[u8]]) -> [u8; 32] {
    parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize().into()
}

pub(super) fn key_hash(key: &[u8; 32]) -> KeyHash {
    let digest = hash(&[b"gossip/1 access key", key]);
    core::array::from_fn(|at| digest[at])
}

/// Returns the id of the public key in a signature.
pub(super) fn signer(signature: &Signature) -> NodeId {
    id_of(&core::array::from_fn(|at| signature[at]))
}

pub(super) fn seal_packet(key: &Key, message: &[u8], nonce: u64) -> Vec<u8> {
    let mut header = [0; HEADER];
    header[0] = FIRST_BYTE;
    header[2..].copy_from_slice(&nonce.to_be_bytes());
    let mut packet = [&header, message, &[0; TAG]].concat();
    key.seal(&binding(header), &mut packet);
    packet
}

/// Decrypts a packet in place and returns its message. If decryption fails, the packet is unchanged.
pub(super) fn open_packet<'a>(key: &Key, packet: &'a mut [u8]) -> Option<&'a [u8]> {
    let header = *packet.first_chunk().filter(|header| header[1] == 0)?;
    key.open(&binding(header), packet).then(|| &packet[HEADER..packet.len() - TAG])
}

fn binding(header: [u8; HEADER]) -> Binding {
    Binding::new([0; 8], header, 0, Lane::Datagram, None)
}
