//! Decoding of the wire format's primitives: fixed-width integers, varints, id references, addresses and byte strings.

use core::fmt;

use gossip_collections::{Cursor, varint};

use crate::identity::NodeId;
use crate::peer::Peer;

/// The reason why a packet could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The packet ends in the middle of a field.
    Truncated,
    /// Bytes are left over after the last field of a section.
    TrailingBytes,
    /// A value is not in its canonical form, or a reserved bit is set.
    NonCanonical,
    /// A value is outside its range.
    OutOfRange,
    /// A reference points outside the packet's id list, or a listed id is never referenced.
    IdReference,
    /// The packet has more than one request or response section; see [`super::tag::is_conversation`].
    Repeated,
    /// The bytes are not a valid address for this transport.
    InvalidPeer,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Truncated => "it ends in the middle of a field",
            Self::TrailingBytes => "bytes are left over after a section's last field",
            Self::NonCanonical => "a value is not in its canonical form",
            Self::OutOfRange => "a value is out of range",
            Self::IdReference => "the id list does not match the references to it",
            Self::Repeated => "it contains more than one request or response",
            Self::InvalidPeer => "an address is not valid for this transport",
        })
    }
}

impl core::error::Error for DecodeError {}

/// The item does not fit in the packet. The writer's position is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSpace;

/// A packet's id list. Reference 0 denotes the sender, and the listed ids are numbered from 1.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ids<'a> {
    pub(super) sender: NodeId,
    pub(super) listed: &'a [u8],
}

impl Ids<'_> {
    pub(super) fn len(&self) -> u64 {
        (self.listed.len() / 16) as u64
    }

    #[inline]
    fn get(&self, reference: u64) -> Option<NodeId> {
        let Some(index) = reference.checked_sub(1) else { return Some(self.sender) };
        let at = usize::try_from(index).ok()?.checked_mul(16)?;
        let bytes = self.listed.get(at..)?.first_chunk::<16>()?;
        Some(NodeId::from_bytes(*bytes))
    }
}

fn invalid(error: varint::Invalid) -> DecodeError {
    match error {
        varint::Invalid::Truncated => DecodeError::Truncated,
        varint::Invalid::NonCanonical => DecodeError::NonCanonical,
        varint::Invalid::OutOfRange => DecodeError::OutOfRange,
    }
}

/// A cursor that decodes the fields of a section's body.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: Cursor<'a>,
    ids: Ids<'a>,
    /// The highest index into the packet's id list seen so far, or [`VALIDATED`] if the packet has already been
    /// validated. Ids must first be referenced in list order, so a reference may exceed this value by at most 1.
    referred: u64,
}

/// The value of `Reader::referred` for a validated packet. It exceeds the number of id references in any packet.
const VALIDATED: u64 = u64::MAX;

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8], ids: Ids<'a>) -> Self {
        Self { rest: Cursor::new(bytes), ids, referred: 0 }
    }

    /// Creates a reader for bytes that have already been validated. It skips the packet-level checks.
    pub(super) fn checked(bytes: &'a [u8], ids: Ids<'a>) -> Self {
        Self { referred: VALIDATED, ..Self::new(bytes, ids) }
    }

    pub(super) fn is_validated(&self) -> bool {
        self.referred == VALIDATED
    }

    /// Creates a reader for bytes that contain no id references.
    pub(crate) fn plain(bytes: &'a [u8]) -> Self {
        Self::new(bytes, Ids { sender: NodeId::from_bytes([0; 16]), listed: &[] })
    }

    /// Creates a reader for `bytes` that inherits this reader's id list and the highest index referenced so far.
    #[inline]
    pub(super) fn over(&self, bytes: &'a [u8]) -> Self {
        Self { rest: Cursor::new(bytes), ..*self }
    }

    pub(super) fn referred(&self) -> u64 {
        self.referred
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest.rest()
    }

    #[inline]
    pub(super) fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        self.rest.bytes(len).ok_or(DecodeError::Truncated)
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.rest.array().ok_or(DecodeError::Truncated)
    }

    #[inline]
    pub(super) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    #[inline]
    pub(super) fn u16(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_be_bytes)
    }

    /// Reads a boolean byte, which must be 0 or 1.
    pub(super) fn flag(&mut self) -> Result<bool, DecodeError> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(DecodeError::NonCanonical),
        }
    }

    #[inline]
    pub(super) fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_be_bytes)
    }

    #[inline]
    pub(super) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_be_bytes)
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        self.rest.varint().map_err(invalid)
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(super) fn varint_usize(&mut self) -> Result<usize, DecodeError> {
        usize::try_from(self.varint()?).map_err(|_| DecodeError::OutOfRange)
    }

    /// Reads a length-prefixed byte string of at most `max` bytes.
    #[inline]
    pub(super) fn blob(&mut self, max: usize) -> Result<&'a [u8], DecodeError> {
        let len = self.varint_usize()?;
        if len > max {
            return Err(DecodeError::OutOfRange);
        }
        self.bytes(len)
    }

    pub(super) fn raw_id(&mut self) -> Result<NodeId, DecodeError> {
        self.array().map(NodeId::from_bytes)
    }

    /// Reads an index into the packet's id list, and returns that id. Ids must first be referenced in the order in
    /// which they are listed.
    #[inline]
    pub(super) fn id(&mut self) -> Result<NodeId, DecodeError> {
        let reference = self.varint()?;
        if reference > self.referred.saturating_add(1) {
            return Err(DecodeError::IdReference);
        }
        self.referred = self.referred.max(reference);
        self.ids.get(reference).ok_or(DecodeError::IdReference)
    }

    pub(super) fn peer<P: Peer>(&mut self) -> Result<P, DecodeError> {
        let len = usize::from(self.u8()?);
        if len > P::MAX_LEN {
            return Err(DecodeError::InvalidPeer);
        }
        P::decode(self.bytes(len)?).map_err(|_| DecodeError::InvalidPeer)
    }
}

/// A value that can be encoded in a section.
pub trait Item<'a>: Sized {
    /// Decodes a value and advances the reader.
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError>;
    /// Encodes the value. On error, the enclosing section or list discards the partial output.
    fn write(&self, writer: &mut super::Writer<'_>) -> Result<(), NoSpace>;
}

/// A list of items that extends to the end of a section. The items were validated when the packet was decoded.
#[derive(Clone, Copy, Debug)]
pub struct List<'a, T> {
    reader: Reader<'a>,
    items: core::marker::PhantomData<T>,
}

impl<'a, T: Item<'a>> List<'a, T> {
    /// Consumes the rest of `reader` as a list, validating each item unless the packet is already validated.
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let list = Self { reader: *reader, items: core::marker::PhantomData };
        if reader.is_validated() {
            *reader = reader.over(&[]);
        }
        while !reader.is_empty() {
            T::read(reader)?;
        }
        Ok(list)
    }

    /// Length of all items in bytes.
    pub fn bytes(&self) -> usize {
        self.reader.rest().len()
    }

    /// Returns an iterator that decodes the items lazily.
    pub fn iter(&self) -> impl Iterator<Item = T> + use<'a, T> {
        let mut reader = self.reader;
        core::iter::from_fn(move || if reader.is_empty() { None } else { T::read(&mut reader).ok() })
    }

    pub(super) fn write(&self, writer: &mut super::Writer<'_>) -> Result<(), NoSpace> {
        self.iter().try_for_each(|item| item.write(writer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(bytes: &[u8]) -> Reader<'_> {
        Reader::new(bytes, Ids { sender: NodeId::from_name("a"), listed: &[] })
    }

    #[test]
    fn varint_rejects_overlong_and_truncated_encodings() {
        assert_eq!(reader(&[0x80, 0x01]).varint(), Ok(128));
        assert_eq!(reader(&[0x80, 0x00]).varint(), Err(DecodeError::NonCanonical));
        assert_eq!(reader(&[0x80]).varint(), Err(DecodeError::Truncated));
    }

    #[test]
    fn varint_rejects_values_above_u64_max() {
        let mut max = [0xff; 10];
        max[9] = 0x01;
        assert_eq!(reader(&max).varint(), Ok(u64::MAX));
        max[9] = 0x02;
        assert_eq!(reader(&max).varint(), Err(DecodeError::OutOfRange));
        assert_eq!(reader(&[0xff; 11]).varint(), Err(DecodeError::OutOfRange));
    }

    #[test]
    fn blob_rejects_truncated_and_oversized_input() {
        assert_eq!(reader(&[5, 1, 2]).blob(10), Err(DecodeError::Truncated));
        assert_eq!(reader(&[5, 1, 2]).blob(4), Err(DecodeError::OutOfRange));
    }

    #[test]
    fn out_of_range_id_reference_is_rejected() {
        assert_eq!(reader(&[0]).id(), Ok(NodeId::from_name("a")));
        assert_eq!(reader(&[1]).id(), Err(DecodeError::IdReference));
    }
}
