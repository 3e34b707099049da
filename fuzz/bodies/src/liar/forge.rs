//! Builds signatures and encrypted packets without a node, following `docs/internals/wire-format.md`.

use std::sync::{LazyLock, OnceLock};

use aes_gcm_siv::Aes256GcmSiv;
use aes_gcm_siv::aead::{AeadInOut as _, KeyInit as _};
use ed25519_dalek::{Signer as _, SigningKey};
use gossip_collections::varint;
use gossip_core::internal::wire::membership::{Claim, Record};
use gossip_core::internal::wire::{ClusterKey, FLAG_ADDRESSED, FLAG_SEALED, Signature, Writer};
use gossip_core::{Identity, KeyPair, Keyring, NodeId};

/// The key of the keyring.
const LINE: [u8; 32] = [7; 32];
/// Number of the key pair that signs the passes. Members have the numbers below.
pub(crate) const ADMITS: usize = 5;

static KEYS: LazyLock<[(SigningKey, NodeId); ADMITS + 1]> =
    LazyLock::new(|| std::array::from_fn(|at| (SigningKey::from_bytes(&secret(at)), KeyPair::new(&secret(at)).id())));

static KEYRING: LazyLock<Keyring> = LazyLock::new(|| Keyring::parse(&Keyring::line(&LINE)).expect("a keyring"));

fn secret(at: usize) -> [u8; 32] {
    [at as u8 + 1; 32]
}

pub(crate) fn id(at: usize) -> NodeId {
    KEYS[at].1
}

/// Returns the key pair of a member, with its pass.
pub(crate) fn key_pair(at: usize) -> KeyPair {
    static PAIRS: LazyLock<[KeyPair; ADMITS]> = LazyLock::new(|| {
        let file = |at| [KeyPair::line(&secret(at)), KeyPair::new(&secret(ADMITS)).admit("", id(at))].join("\n");
        std::array::from_fn(|at| KeyPair::parse(&file(at)).expect("a key pair"))
    });
    PAIRS[at].clone()
}

pub(super) fn keyring() -> Keyring {
    KEYRING.clone()
}

fn label() -> [u8; 8] {
    ClusterKey::new("").body(b"sealed").to_be_bytes()
}

fn sign(by: usize, kind: &str, about: NodeId, rest: &[u8]) -> Signature {
    let (key, message) = (&KEYS[by].0, [kind.as_bytes(), &label(), about.as_bytes(), rest].concat());
    Signature { by: key.verifying_key().to_bytes(), bytes: key.sign(&message).to_bytes() }
}

fn claim(record: &Record<u64>) -> Vec<u8> {
    let numbers = [record.member.generation, record.incarnation].map(u64::to_be_bytes);
    [numbers.as_flattened(), &[u8::from(record.claim == Claim::Left)]].concat()
}

pub(super) fn statement(by: usize, record: &Record<u64>) -> Signature {
    let rest = [claim(record), [record.profile, record.addr].map(u64::to_be_bytes).concat()].concat();
    sign(by, "gossip/1 statement", record.member.id, &rest)
}

pub(super) fn verdict(by: usize, record: &Record<u64>) -> Signature {
    sign(by, "gossip/1 verdict", record.member.id, &claim(record))
}

pub(super) fn pass(by: usize, member: NodeId) -> Signature {
    sign(by, "gossip/1 pass", member, &[])
}

/// Everything of a sealed packet but its sections.
#[derive(Debug)]
pub(super) struct Envelope {
    pub(super) sender: Identity,
    pub(super) full: bool,
    pub(super) to: Option<Identity>,
    pub(super) number: u64,
    /// The two members whose key seals it; `None` for the key of the keyring.
    pub(super) pair: Option<(usize, usize)>,
}

impl Envelope {
    pub(super) fn seal(&self, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
        let (hashes, mut ids, mut plain) = (ClusterKey::new(""), Vec::new(), [0; 1400]);
        let mut writer = Writer::new(&mut plain, &mut ids, &hashes, self.sender, self.full).expect("room for a header");
        write(&mut writer);
        let len = writer.finish(&hashes);
        let high = (self.number >> 32) as u32;
        let mut sealed: Vec<u8> = match self.full {
            true => varint::encode(high.into()).chain(plain[5..len].iter().copied()).collect(),
            false => plain[9..len].to_vec(),
        };
        let first = plain[0] | FLAG_SEALED | self.to.map_or(0, |_| FLAG_ADDRESSED);
        let nonce = [hashes.short(self.sender), self.to.map_or(0, |to| hashes.short(to)), self.number as u32];
        let nonce @ [from, _, low] = nonce.map(u32::to_be_bytes);
        let high = if self.full || self.to.is_none() { 0 } else { high };
        let to = self.to.map_or(vec![0; 24], |to| [&to.id.as_bytes()[..], &to.generation.to_be_bytes()].concat());
        let data = [&label()[..], &[first, 0], &high.to_be_bytes(), &to].concat();
        let nonce = nonce.as_flattened().try_into().expect("12 bytes");
        let tag = Aes256GcmSiv::new(&self.key().into()).encrypt_inout_detached(nonce, &data, (&mut sealed[..]).into());
        let mark = KEYRING.ids().flatten().next().expect("a key").mark();
        [&[first, mark][..], &low, &from, &sealed, &tag.expect("a short text")].concat()
    }

    fn key(&self) -> [u8; 32] {
        self.pair.map_or(LINE, |(own, other)| pair_key(own, other))
    }
}

fn pair_key(own: usize, other: usize) -> [u8; 32] {
    static CACHE: [[OnceLock<[u8; 32]>; ADMITS]; ADMITS] = [const { [const { OnceLock::new() }; ADMITS] }; ADMITS];
    *CACHE[own][other].get_or_init(|| {
        let shared = KEYS[other].0.verifying_key().to_montgomery().mul_clamped(KEYS[own].0.to_scalar_bytes());
        let (hkdf, mut key) = (hkdf::Hkdf::<sha2::Sha256>::new(Some(&LINE), shared.as_bytes()), [0; 32]);
        hkdf.expand(b"gossip/1 pair", &mut key).expect("a short key");
        key
    })
}
