//! The public types that describe a write: its version, the scope of its key, and the event that reports it.
//!
//! A [writer](crate::kv) is represented as an [`Identity`] whose generation field holds the member's generation in its
//! upper 48 bits, and random bits in its lower 16. [`Version::life`] is that field.

use alloc::sync::Arc;
use core::fmt;

use gossip_crdt::{Codec, DecodeError, Dot, Reader};

use crate::identity::{Identity, NodeId};

/// Number of random low bits in a writer's generation field.
const SALT_BITS: u32 = 16;
/// The highest generation that fits above the random bits.
const MAX_WRITER_GENERATION: u64 = u64::MAX >> SALT_BITS;

/// Identifies one write for good: by the member that made it, the run of that member, and a counter within that run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The member that made the write.
    pub node: NodeId,
    /// The run of that member: its generation, at most 2^48 - 1, times 65 536, plus 16 random bits. The random bits
    /// keep versions distinct if two processes run under one identity by mistake.
    pub life: u64,
    /// The number of the write in that run, starting at 1.
    pub counter: u64,
}

impl Version {
    pub(crate) fn new(writer: Identity, counter: u64) -> Self {
        Self { node: writer.id, life: writer.generation, counter }
    }

    pub(crate) fn writer(&self) -> Identity {
        Identity { id: self.node, generation: self.life }
    }

    /// Returns the generation of the member that made the write.
    pub fn generation(&self) -> u64 {
        generation_of(self.life)
    }

    pub(crate) fn dot(&self) -> Dot<Identity> {
        Dot::new(self.writer(), self.counter)
    }
}

/// Returns the identity that a member's writes carry. `salt` holds the random bits of the current run.
pub(super) fn writer_of(me: Identity, salt: u16) -> Identity {
    Identity::new(me.id, me.generation.min(MAX_WRITER_GENERATION) << SALT_BITS | u64::from(salt))
}

/// The random bits that keep this process's versions distinct from those of another one with the same identity.
#[derive(Clone, Copy, Debug)]
pub(super) struct Salts {
    pub(super) first: u16,
    pub(super) current: u16,
}

impl Salts {
    /// Makes this process a new writer, within its generation.
    #[cfg(feature = "values")]
    pub(super) fn advance(&mut self) {
        *self = self.next();
    }

    /// Returns the salts of this process's next writer.
    pub(super) fn next(self) -> Self {
        Self { current: self.current.wrapping_add(1), ..self }
    }

    /// Whether this process was this writer before its current one.
    pub(super) fn was(self, me: Identity, writer: Identity) -> bool {
        let salt = writer.generation as u16;
        cfg!(feature = "values")
            && writer == writer_of(me, salt)
            && salt.wrapping_sub(self.first) < self.current.wrapping_sub(self.first)
    }
}

/// Returns the member's generation from a writer's generation field, by removing the random bits.
pub(super) fn generation_of(salted_generation: u64) -> u64 {
    salted_generation >> SALT_BITS
}

impl From<&Dot<Identity>> for Version {
    fn from(dot: &Dot<Identity>) -> Self {
        Self::new(dot.writer, dot.counter)
    }
}

/// The encoding of a writer in replicated values: the id, then the generation in LEB128.
impl Codec for Identity {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        to(self.id.as_bytes());
        self.generation.encode(to);
    }

    fn size(&self) -> usize {
        self.id.as_bytes().len() + self.generation.size()
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = from.bytes(16)?.try_into().map_err(|_| DecodeError::Truncated)?;
        Ok(Self { id: NodeId::from_bytes(id), generation: u64::decode(from)? })
    }
}

/// Gives each change to a counter, set, map or register its version. The methods that change such a value take one.
pub type Pen<'a> = gossip_crdt::Pen<'a, Identity>;

/// Shows the first eight hexadecimal digits of `node`, then `life` and `counter`: `0011aabb.115593420800000123.42`.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = u128::from_be_bytes(*self.node.as_bytes()) >> 96;
        write!(f, "{:08x}.{}.{}", node as u32, self.life, self.counter)
    }
}

/// The namespace of a key, which decides who may write it. The same name in two scopes makes two different keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// Any member may write the key.
    Shared,
    /// Only this member may write the key. It is shown as `@name/key`.
    Own(NodeId),
}

/// Reports that a key has changed. The store holds the new value or an even later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvEvent {
    /// The scope of the key.
    pub scope: Scope,
    /// The key.
    pub key: Arc<[u8]>,
    /// The write that changed the key. If the key expired or was removed without a write, this is its last write.
    pub version: Version,
    /// Whether the key no longer has a value.
    pub deleted: bool,
}
