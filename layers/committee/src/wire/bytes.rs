//! Primitive field encodings, shared by the committee's messages, log and snapshots.

use gossip_collections::{Cursor, varint};
use gossip_core::NodeId;

/// Decodes fields from network or disk input. Each method returns `None` if the input is invalid.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(Cursor<'a>);

impl<'a> Reader<'a> {
    /// Reads from the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(Cursor::new(bytes))
    }

    /// Whether everything has been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Number of bytes that are left.
    pub(crate) fn len(&self) -> usize {
        self.0.rest().len()
    }

    /// A single byte.
    pub fn byte(&mut self) -> Option<u8> {
        self.bytes(1).map(|byte| byte[0])
    }

    /// A byte that is 0 or 1.
    pub fn flag(&mut self) -> Option<bool> {
        self.byte().filter(|byte| *byte < 2).map(|byte| byte == 1)
    }

    /// An integer of variable length.
    pub fn integer(&mut self) -> Option<u64> {
        self.0.varint().ok()
    }

    /// An integer that will be incremented later. Values close to overflow are rejected.
    pub fn counter(&mut self) -> Option<u64> {
        self.integer().filter(|value| *value < 1 << 62)
    }

    /// A count of items of at least `size` bytes each. It is rejected if the remaining input cannot hold that many.
    pub fn count(&mut self, size: usize) -> Option<usize> {
        let count = usize::try_from(self.integer()?).ok()?;
        (count.checked_mul(size)? <= self.len()).then_some(count)
    }

    /// Eight bytes.
    pub fn fixed(&mut self) -> Option<u64> {
        self.0.array().map(u64::from_le_bytes)
    }

    /// The id of a member.
    pub fn node(&mut self) -> Option<NodeId> {
        self.0.array().map(NodeId::from_bytes)
    }

    /// Length-prefixed bytes.
    pub fn block(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.integer()?).ok()?;
        self.bytes(len)
    }

    /// Length-prefixed UTF-8 text.
    pub fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.block()?).ok()
    }

    /// This many bytes.
    pub fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.bytes(len)
    }
}

/// Writes fields at the end of a vector, in the forms that [`Reader`] reads.
pub trait Put {
    /// An integer of variable length.
    fn put_integer(&mut self, value: u64);
    /// Eight bytes.
    fn put_fixed(&mut self, value: u64);
    /// The id of a member.
    fn put_node(&mut self, id: NodeId);
    /// Length-prefixed bytes.
    fn put_block(&mut self, bytes: &[u8]);
}

impl Put for Vec<u8> {
    fn put_integer(&mut self, value: u64) {
        self.extend(varint::encode(value));
    }

    fn put_fixed(&mut self, value: u64) {
        self.extend_from_slice(&value.to_le_bytes());
    }

    fn put_node(&mut self, id: NodeId) {
        self.extend_from_slice(id.as_bytes());
    }

    fn put_block(&mut self, bytes: &[u8]) {
        self.put_integer(bytes.len() as u64);
        self.extend_from_slice(bytes);
    }
}
