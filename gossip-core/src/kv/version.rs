//! Versions, which name writes, scopes, which separate keys, and the event of a changed key.

use alloc::sync::Arc;
use core::fmt;

use gossip_crdt::{Codec, DecodeError, Dot, Reader};

use crate::identity::{Identity, NodeId};

/// The permanent name of a write: its writer, the writer's life, and the number of the write in that life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// The member that made the write.
    pub node: NodeId,
    /// The life of that member: its generation, at most 2^48 - 1, times 65 536, plus 16 random bits. The random bits
    /// keep versions distinct if two processes run under one identity by mistake.
    pub life: u64,
    /// The number of the write in that life, from 1.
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

/// Returns a member's identity as a writer. `salt` has the random bits of its life.
pub(super) fn writer_of(me: Identity, salt: u16) -> Identity {
    Identity::new(me.id, me.generation.min((1 << 48) - 1) << 16 | u64::from(salt))
}

pub(super) fn generation_of(life: u64) -> u64 {
    life >> 16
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

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let id = from.bytes(16)?.try_into().map_err(|_| DecodeError::Truncated)?;
        Ok(Self { id: NodeId::from_bytes(id), generation: u64::decode(from)? })
    }
}

/// Writes changes to a value. Each change gets a dot of its own.
pub type Pen<'a> = gossip_crdt::Pen<'a, Identity>;

/// Shows the first eight hexadecimal digits of the node, the life and the counter: `0011aabb.115593420800000123.42`.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.as_bytes()[..4].iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        write!(f, ".{}.{}", self.life, self.counter)
    }
}

/// The space that a key is in. The same key in two spaces is two keys.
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
    /// The write that changed the key. If the key expired or is gone, its last write.
    pub version: Version,
    /// Whether the key holds nothing any more.
    pub deleted: bool,
}
