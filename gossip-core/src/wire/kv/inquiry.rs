//! Requests and responses that a member exchanges with its peers before it garbage-collects key-value state.
//!
//! A write's *fate* is its status on one member, and a key's *heads* are its writes that have not been superseded.

use super::super::Writer;
use super::super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{MAX_KEY, counter};
use crate::identity::{Identity, NodeId};

/// The body of [`tag::KV_INQUIRY`](crate::wire::tag::KV_INQUIRY): a kind (1 byte), then the fields of that kind. Member
/// ids are written in full (16 bytes) instead of as references to the packet's id list.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Inquiry<'a> {
    /// Kind 0: asks the receiver for the status (`Fate`) of each of these writes.
    AskFates {
        /// The request id (4 bytes).
        number: u32,
        /// The fingerprint of the sender's store (8 bytes).
        fingerprint: u64,
        /// The writes, as ranges of counters.
        runs: List<'a, Run>,
    },
    /// Kind 1: the status of each requested write, in request order. The list may be truncated.
    Fates {
        /// The request id (4 bytes).
        number: u32,
        /// Whether the two stores have the same fingerprint (1 byte). If so, writes that both stores hold are reported
        /// as `Gone` instead of `Held`.
        is_same: bool,
        /// The status of each write, run-length encoded. A `Stretch` never spans two of the counter ranges in the
        /// request.
        stretches: List<'a, Stretch>,
    },
    /// Kind 2: requests a page of the receiver's causal context (the versions that it has seen).
    AskPage {
        /// The writer after which the page starts, as id and life (varint). It is omitted for the first page.
        after: Option<Identity>,
    },
    /// Kind 3: asks whether the receiver has merged the sender's heads (writes not yet superseded) for these keys.
    AskHeads {
        /// The request id (4 bytes).
        number: u32,
        /// The keys, each with its heads: the writes that have not been superseded on the sender.
        keys: List<'a, KeyHeads<'a>>,
    },
    /// Kind 4: the response to `AskHeads`. It lists a requested key in either of these cases:
    ///
    /// - The responder has merged all the heads that the request gave for the key.
    /// - On the responder, the key is absent, holds only a plain value or has expired.
    Heads {
        /// The request id (4 bytes).
        number: u32,
        /// The keys, each with its heads: the writes that have not been superseded on the sender.
        keys: List<'a, KeyHeads<'a>>,
    },
}

impl<'a> Inquiry<'a> {
    pub(crate) const ASK_FATES: u8 = 0;
    pub(crate) const FATES: u8 = 1;
    pub(crate) const ASK_PAGE: u8 = 2;
    pub(crate) const ASK_HEADS: u8 = 3;
    pub(crate) const HEADS: u8 = 4;

    /// Reads the body of a section.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &'a [u8]) -> Result<Self, DecodeError> {
        let r = &mut Reader::plain(body);
        let inquiry = match r.u8()? {
            Self::ASK_FATES => Self::AskFates { number: r.u32()?, fingerprint: r.u64()?, runs: List::read(r)? },
            Self::FATES => Self::Fates { number: r.u32()?, is_same: r.flag()?, stretches: List::read(r)? },
            Self::ASK_PAGE => Self::AskPage { after: (!r.is_empty()).then(|| read_writer(r)).transpose()? },
            Self::ASK_HEADS => Self::AskHeads { number: r.u32()?, keys: List::read(r)? },
            Self::HEADS => Self::Heads { number: r.u32()?, keys: List::read(r)? },
            _ => return Err(DecodeError::NonCanonical),
        };
        r.is_empty().then_some(inquiry).ok_or(DecodeError::NonCanonical)
    }
}

/// A range of consecutive writes. Encoding: the writer's id and life (varint), `first` (varint, from 1), `last - first`
/// (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Run {
    /// The writer.
    pub writer: Identity,
    /// The first counter.
    pub first: u64,
    /// The last counter.
    pub last: u64,
}

impl Item<'_> for Run {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let writer = read_writer(reader)?;
        let first = counter(reader)?;
        let last = first.checked_add(reader.varint()?).ok_or(DecodeError::OutOfRange)?;
        Ok(Self { writer, first, last })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.bytes(self.writer.id.as_bytes())?;
        writer.varint(self.writer.generation)?;
        writer.varint(self.first)?;
        writer.varint(self.last - self.first)
    }
}

/// The status of a write on one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
// Exhaustive: the wire format encodes it in two bits.
pub enum Fate {
    /// The write has been superseded, or is itself a deletion.
    Gone = 0,
    /// The write is part of a key's current state.
    Held = 1,
    /// The member has evicted or expired the write without seeing it superseded.
    Dropped = 2,
    /// The member has not seen the write, or cannot prove that it was superseded.
    Unknown = 3,
}

/// Consecutive writes with the same status, encoded as the varint `further * 4 + fate`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stretch {
    /// The status of these writes.
    pub fate: Fate,
    /// The number of writes minus one. It must be below 2^62.
    pub further: u64,
}

impl Item<'_> for Stretch {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let number = reader.varint()?;
        let fate = [Fate::Gone, Fate::Held, Fate::Dropped, Fate::Unknown][(number & 3) as usize];
        Ok(Self { fate, further: number >> 2 })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(self.further << 2 | self.fate as u64)
    }
}

/// A key and its heads (the writes that have not been superseded). Encoding: whether it has an owner (1 byte), the
/// owner's id if so, key (length-prefixed), heads (length-prefixed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyHeads<'a> {
    /// The member whose namespace contains the key, or `None` for a shared key.
    pub owner: Option<NodeId>,
    /// The key.
    pub key: &'a [u8],
    /// The key's writes that have not been superseded, each encoded as a writer's id, life (varint) and counter
    /// (varint). The bytes are not validated.
    pub heads: &'a [u8],
}

impl<'a> Item<'a> for KeyHeads<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let owner = reader.flag()?.then(|| reader.raw_id()).transpose()?;
        Ok(Self { owner, key: reader.blob(MAX_KEY)?, heads: reader.blob(usize::MAX)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(u8::from(self.owner.is_some()))?;
        self.owner.map_or(Ok(()), |owner| writer.bytes(owner.as_bytes()))?;
        writer.blob(self.key)?;
        writer.blob(self.heads)
    }
}

fn read_writer(reader: &mut Reader<'_>) -> Result<Identity, DecodeError> {
    Ok(Identity::new(reader.raw_id()?, reader.varint()?))
}
