//! Hash functions keyed by the cluster label, so that all members of a cluster compute the same values.

use core::hash::Hasher as _;

use siphasher::sip::SipHasher13;
use siphasher::sip128::{Hasher128 as _, SipHasher24};

use super::broadcast::TopicHash;
use crate::identity::{Identity, NodeId};

/// Hash inputs up to this length are copied into a stack buffer and hashed in a single call.
const SHORT: usize = 64;

/// The hash key of a cluster: SipHash-2-4-128 of `gossip/1 ` and the cluster label, using the all-zero key.
///
/// Every hash on the wire is SipHash-1-3 with this key, over a domain separation byte followed by big-endian fields.
#[derive(Clone, Debug)]
pub struct ClusterKey(SipHasher13);

impl ClusterKey {
    /// Derives the key of a cluster.
    pub fn new(label: &str) -> Self {
        let mut hasher = SipHasher24::new();
        hasher.write(b"gossip/1 ");
        hasher.write(label.as_bytes());
        Self(SipHasher13::new_with_key(&hasher.finish128().as_bytes()))
    }

    /// Returns a packet's checksum: the low 32 bits of the hash of the byte `P`, the packet's first byte, and
    /// everything after the checksum field.
    pub fn checksum(&self, packet: &[u8]) -> u32 {
        if let Some(to) = packet.len().checked_sub(3).filter(|len| *len <= SHORT) {
            // Most short packets are probes. Hashing them in a single call takes half as long as hashing them
            // incrementally.
            let mut bytes = [0; SHORT];
            [bytes[0], bytes[1]] = [b'P', packet[0]];
            bytes[2..to].copy_from_slice(&packet[5..]);
            return self.0.hash(&bytes[..to]) as u32;
        }
        let mut hasher = self.0;
        hasher.write(&[b'P', packet[0]]);
        hasher.write(&packet[5..]);
        hasher.finish() as u32
    }

    /// Returns the checksum of a payload that is sent in parts: the hash of the byte `B` and the payload.
    pub fn body(&self, payload: &[u8]) -> u64 {
        let mut hasher = self.0;
        hasher.write(b"B");
        hasher.write(payload);
        hasher.finish()
    }

    /// Returns a topic's hash: the low 32 bits of the hash of the byte `W` and the topic.
    pub fn topic(&self, topic: &[u8]) -> TopicHash {
        let mut hasher = self.0;
        hasher.write(b"W");
        hasher.write(topic);
        TopicHash(hasher.finish() as u32)
    }

    /// Returns a member's short name, which replaces its full identity in packets: the low 32 bits of the hash of the
    /// byte `S`, its id and its generation.
    pub fn short(&self, sender: Identity) -> u32 {
        self.hash::<25>(b'S', sender.id, &[sender.generation]) as u32
    }

    /// Returns an id's position in the member table: the high 32 bits of the hash of the byte `T` and the id. The top
    /// bits of the position select the bucket in a table digest.
    pub fn position(&self, id: NodeId) -> u32 {
        (self.hash::<17>(b'T', id, &[]) >> 32) as u32
    }

    /// Returns a live member's contribution to the member table's fingerprint: the hash of the byte `M`, id, generation
    /// and incarnation.
    pub fn member(&self, member: Identity, incarnation: u64) -> u64 {
        self.hash::<33>(b'M', member.id, &[member.generation, incarnation])
    }

    /// Hashes a range of one writer's versions, for the fingerprint of a causal context (the set of versions seen). The
    /// input is the byte `V`, the writer's id and generation, and the range's first and last counter.
    pub fn run(&self, writer: Identity, first: u64, last: u64) -> u64 {
        self.hash::<41>(b'V', writer.id, &[writer.generation, first, last])
    }

    /// Returns a write's contribution to the fingerprint of the key-value entries: the hash of the byte `E`, the
    /// writer's id and generation, and the counter.
    pub fn head(&self, writer: Identity, counter: u64) -> u64 {
        self.hash::<33>(b'E', writer.id, &[writer.generation, counter])
    }

    /// Returns the hash key for set reconciliation between key-value stores. Each half is the hash of the byte `I`, an
    /// all-zero id, and a number: 1 for the first half and 2 for the second.
    #[cfg(feature = "kv")]
    pub(crate) fn index(&self) -> [u8; 16] {
        let half = |number| self.hash::<25>(b'I', NodeId::from_bytes([0; 16]), &[number]).to_be_bytes();
        let mut secret = [0; 16];
        secret[..8].copy_from_slice(&half(1));
        secret[8..].copy_from_slice(&half(2));
        secret
    }

    /// Hashes `domain`, `id` and `numbers`, whose total length is `LEN` bytes. A single call takes half the time of
    /// incremental hashing.
    fn hash<const LEN: usize>(&self, domain: u8, id: NodeId, numbers: &[u64]) -> u64 {
        let mut bytes = [0; LEN];
        bytes[0] = domain;
        bytes[1..17].copy_from_slice(id.as_bytes());
        for (to, number) in bytes[17..].as_chunks_mut().0.iter_mut().zip(numbers) {
            *to = number.to_be_bytes();
        }
        self.0.hash(&bytes)
    }
}
