//! Encoding of primitive fields. Each value has exactly one encoding.

use alloc::vec::Vec;
use core::fmt;

use gossip_collections::{Cursor, varint};

use crate::cell::{CELL_BYTES, Cell};
use crate::range::{BOUND_BYTES, KeyRange};

/// An error decoding a reconciliation message. Packets and `gossip-crdt` values have their own error types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The message ends inside a field.
    Truncated,
    /// Bytes are left over after the message.
    TrailingBytes,
    /// A value is not in its canonical form.
    NonCanonical,
    /// A value is out of range.
    OutOfRange,
    /// The kind of message is unknown, or does not belong here.
    UnknownKind,
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Truncated => "the message ends in the middle of a field",
            Self::TrailingBytes => "the message has trailing bytes",
            Self::NonCanonical => "a field is not in its canonical form",
            Self::OutOfRange => "a field is out of range",
            Self::UnknownKind => "the message is of an unknown or unexpected kind",
        })
    }
}

impl core::error::Error for DecodeError {}

/// The buffer is too short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NoSpace;

#[derive(Debug)]
pub(crate) struct Writer<'a> {
    buf: &'a mut [u8],
    len: usize,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(buf: &'a mut [u8]) -> Self {
        Self { buf, len: 0 }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn room(&self) -> usize {
        self.buf.len() - self.len
    }

    /// Writes everything or nothing.
    pub(crate) fn whole(&mut self, write: impl FnOnce(&mut Self) -> Result<(), NoSpace>) -> Result<(), NoSpace> {
        let before = self.len;
        write(self).inspect_err(|_| self.len = before)
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), NoSpace> {
        let end = self.len + bytes.len();
        self.buf.get_mut(self.len..end).ok_or(NoSpace)?.copy_from_slice(bytes);
        self.len = end;
        Ok(())
    }

    pub(crate) fn u8(&mut self, value: u8) -> Result<(), NoSpace> {
        self.bytes(&[value])
    }

    pub(crate) fn varint(&mut self, value: u64) -> Result<(), NoSpace> {
        varint::encode(value).try_for_each(|byte| self.u8(byte))
    }

    pub(crate) fn usize(&mut self, value: usize) -> Result<(), NoSpace> {
        self.varint(value as u64)
    }

    pub(crate) fn tags(&mut self, tags: &[u32]) -> Result<(), NoSpace> {
        tags.iter().try_for_each(|tag| self.bytes(&tag.to_be_bytes()))
    }

    /// Writes a bound, prefix-compressed against the previous one. An absent bound is a single zero byte.
    pub(crate) fn bound(&mut self, before: &[u8], bound: Option<&[u8]>) -> Result<(), NoSpace> {
        let Some(bound) = bound else { return self.u8(0) };
        let shared = before.iter().zip(bound).take_while(|(a, b)| a == b).count();
        self.usize(bound.len() - shared + 1)?;
        self.usize(shared)?;
        self.bytes(&bound[shared..])
    }

    pub(crate) fn range(&mut self, before: &[u8], range: &KeyRange) -> Result<(), NoSpace> {
        self.bound(before, Some(&range.low))?;
        self.bound(&range.low, range.high.as_deref())
    }
}

fn invalid(error: varint::Invalid) -> DecodeError {
    match error {
        varint::Invalid::Truncated => DecodeError::Truncated,
        varint::Invalid::NonCanonical => DecodeError::NonCanonical,
        varint::Invalid::OutOfRange => DecodeError::OutOfRange,
    }
}

#[derive(Debug)]
pub(crate) struct Reader<'a>(Cursor<'a>);

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(Cursor::new(bytes))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn end(&self) -> Result<(), DecodeError> {
        if self.0.is_empty() { Ok(()) } else { Err(DecodeError::TrailingBytes) }
    }

    pub(crate) fn bytes(&mut self, len: usize) -> Result<&'a [u8], DecodeError> {
        self.0.bytes(len).ok_or(DecodeError::Truncated)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        self.0.array().ok_or(DecodeError::Truncated)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn varint(&mut self) -> Result<u64, DecodeError> {
        self.0.varint().map_err(invalid)
    }

    /// A count or a position, at most 2^32 - 1.
    pub(crate) fn count(&mut self) -> Result<u32, DecodeError> {
        u32::try_from(self.varint()?).map_err(|_| DecodeError::OutOfRange)
    }

    pub(crate) fn cell(&mut self) -> Result<Cell, DecodeError> {
        Cell::from_bytes(&self.array::<CELL_BYTES>()?).ok_or(DecodeError::OutOfRange)
    }

    /// Allocates no more than the message can fill.
    pub(crate) fn tags(&mut self, count: u32) -> Result<Vec<u32>, DecodeError> {
        let len = usize::try_from(count).ok().and_then(|count| count.checked_mul(4)).ok_or(DecodeError::OutOfRange)?;
        let (tags, _) = self.bytes(len)?.as_chunks();
        Ok(tags.iter().copied().map(u32::from_be_bytes).collect())
    }

    pub(crate) fn bound(&mut self, before: &[u8]) -> Result<Option<Vec<u8>>, DecodeError> {
        let Some(rest) = self.count()?.checked_sub(1) else { return Ok(None) };
        let (rest, shared) = (rest as usize, self.count()? as usize);
        if shared > before.len() || shared.saturating_add(rest) > BOUND_BYTES {
            return Err(DecodeError::OutOfRange);
        }
        let rest = self.bytes(rest)?;
        // The shared part must be as long as possible.
        if rest.first().is_some_and(|byte| before.get(shared) == Some(byte)) {
            return Err(DecodeError::NonCanonical);
        }
        Ok(Some([&before[..shared], rest].concat()))
    }

    pub(crate) fn range(&mut self, before: &[u8]) -> Result<KeyRange, DecodeError> {
        let low = self.bound(before)?.ok_or(DecodeError::OutOfRange)?;
        let range = KeyRange { high: self.bound(&low)?, low };
        if range.is_valid() { Ok(range) } else { Err(DecodeError::OutOfRange) }
    }
}
