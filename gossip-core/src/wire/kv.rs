//! Packet sections of the replicated key-value store.
//!
//! A *writer* is one process lifetime of a member, identified by its id and its *life* (its generation plus 16 random
//! bits). Each writer numbers its writes with a counter that starts at 1.

mod delta;
pub mod inquiry;

pub use delta::{Delta, Previous};

use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{Writer, tag};
use crate::identity::Identity;

/// Maximum length of a key in bytes.
pub const MAX_KEY: usize = 255;

/// A decoded key-value section.
#[derive(Clone, Copy, Debug)]
pub enum Section<'a> {
    /// See [`tag::KV_ENTRIES`].
    Entries(List<'a, Entry<'a>>),
    /// See [`tag::KV_SUMMARY`].
    Summary(u64),
    /// See [`tag::KV_CONTEXT`].
    Context(ContextPage<'a>),
    /// See [`tag::KV_DELTA`].
    Delta(Delta<'a>),
    /// See [`tag::KV_RECEIPT`].
    Receipt(Receipt<'a>),
    /// See [`tag::KV_QUESTION`].
    Question(&'a [u8]),
    /// See [`tag::KV_ANSWER`].
    Answer(&'a [u8]),
    /// See [`tag::KV_WANTS`].
    Wants(&'a [u8]),
    /// See [`tag::KV_STATES`].
    States(States<'a>),
    /// See [`tag::KV_PART`].
    Part(Part<'a>),
    /// See [`tag::KV_FETCH`].
    Fetch(Fetch),
}

impl<'a> Section<'a> {
    #[cfg(feature = "kv")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(super) fn read(tag: u8, reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match tag {
            tag::KV_ENTRIES => Self::Entries(List::read(reader)?),
            tag::KV_SUMMARY => Self::Summary(reader.u64()?),
            tag::KV_CONTEXT => Self::Context(ContextPage::read(reader)?),
            tag::KV_DELTA => Self::Delta(Delta::read(reader)?),
            tag::KV_RECEIPT => Self::Receipt(Receipt::read(reader)?),
            tag::KV_QUESTION => Self::Question(all(reader)?),
            tag::KV_ANSWER => Self::Answer(all(reader)?),
            tag::KV_WANTS => Self::Wants(all(reader)?),
            tag::KV_PART => Self::Part(Part::read(reader)?),
            tag::KV_FETCH => Self::Fetch(Fetch::read(reader)?),
            tag::KV_STATES => Self::States(States { wants_answer: reader.flag()?, entries: List::read(reader)? }),
            _ => return Ok(None),
        }))
    }

    /// The section's tag.
    pub fn tag(&self) -> u8 {
        match self {
            Self::Entries(_) => tag::KV_ENTRIES,
            Self::Summary(_) => tag::KV_SUMMARY,
            Self::Context(_) => tag::KV_CONTEXT,
            Self::Delta(_) => tag::KV_DELTA,
            Self::Receipt(_) => tag::KV_RECEIPT,
            Self::Question(_) => tag::KV_QUESTION,
            Self::Answer(_) => tag::KV_ANSWER,
            Self::Wants(_) => tag::KV_WANTS,
            Self::States(_) => tag::KV_STATES,
            Self::Part(_) => tag::KV_PART,
            Self::Fetch(_) => tag::KV_FETCH,
        }
    }

    /// Writes the section's body.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Entries(entries) => entries.write(writer),
            Self::Summary(fingerprint) => writer.u64(*fingerprint),
            Self::Context(page) => page.write(writer),
            Self::Delta(delta) => delta.write(writer),
            Self::Receipt(receipt) => writer.item(receipt),
            Self::Part(part) => writer.item(part),
            Self::Fetch(fetch) => writer.item(fetch),
            Self::Question(bytes) | Self::Answer(bytes) | Self::Wants(bytes) => writer.bytes(bytes),
            Self::States(states) => {
                writer.u8(u8::from(states.wants_answer))?;
                states.entries.write(writer)
            }
        }
    }
}

/// The state of one key, as of a particular write.
///
/// Encoding, in order:
///
/// - the writer's id and life (varint), and the counter (varint, from 1);
/// - flags (1 byte): 1 if the writer owns the key, 2 if the key has a TTL, and 4 and 8 for the kind of state;
/// - the remaining TTL in milliseconds (varint), only with flag 2;
/// - the key (length-prefixed, at most 255 bytes);
/// - the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The writer's id and life (its generation plus 16 random bits).
    pub writer: Identity,
    /// The writer's counter for this write.
    pub counter: u64,
    /// Whether the key is in the writer's own namespace.
    pub own: bool,
    /// Milliseconds until the key expires, or `None` if it does not.
    pub expires: Option<u64>,
    /// The key.
    pub key: &'a [u8],
    /// The state of the key.
    pub state: State<'a>,
}

/// The state of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State<'a> {
    /// The write set a plain value (flag bits 4 and 8 are clear). Any earlier write to this key that the receiver may
    /// have seen is from the same writer. Encoding: timestamp (8 bytes), value (length-prefixed).
    Value {
        /// The write's hybrid logical clock timestamp: Unix milliseconds (48 bits), then a counter (16 bits).
        stamp: u64,
        /// The value.
        value: &'a [u8],
    },
    /// The write deleted the key (flag 4). As with `Value`, any earlier write to this key that the receiver may have
    /// seen is from the same writer.
    Deleted,
    /// The sender has seen the write, but neither this write nor the same writer's earlier writes to the key have any
    /// effect any more (flag 8).
    Gone,
    /// Either the key's full state or an incremental change to it (flags 4 and 8). Both forms include the write. The
    /// bytes are length-prefixed, and the packet decoder does not validate them.
    Full(&'a [u8]),
}

impl State<'_> {
    fn flags(&self) -> u8 {
        match self {
            Self::Value { .. } => 0,
            Self::Deleted => 4,
            Self::Gone => 8,
            Self::Full(_) => 12,
        }
    }
}

impl<'a> Item<'a> for Entry<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let writer = Identity { id: reader.id()?, generation: reader.varint()? };
        let counter = counter(reader)?;
        let flags = reader.u8()?;
        if flags > 15 {
            return Err(DecodeError::NonCanonical);
        }
        let expires = if flags & 2 == 0 { None } else { Some(reader.varint()?) };
        let key = reader.blob(MAX_KEY)?;
        let state = match flags >> 2 {
            0 => State::Value { stamp: reader.u64()?, value: reader.blob(usize::MAX)? },
            1 => State::Deleted,
            2 => State::Gone,
            _ => State::Full(reader.blob(usize::MAX)?),
        };
        Ok(Self { writer, counter, own: flags & 1 == 1, expires, key, state })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(self.writer.id)?;
        writer.varint(self.writer.generation)?;
        writer.varint(self.counter)?;
        writer.u8(u8::from(self.own) | u8::from(self.expires.is_some()) << 1 | self.state.flags())?;
        self.expires.map_or(Ok(()), |expires| writer.varint(expires))?;
        writer.blob(self.key)?;
        match self.state {
            State::Value { stamp, value } => {
                writer.u64(stamp)?;
                writer.blob(value)
            }
            State::Deleted | State::Gone => Ok(()),
            State::Full(bytes) => writer.blob(bytes),
        }
    }
}

/// The sender's state for a set of keys. Encoding: `wants_answer` (1 byte), then the entries.
#[derive(Clone, Copy, Debug)]
pub struct States<'a> {
    /// Whether the receiver should report which of the listed writes it knows to be superseded or deleted.
    pub wants_answer: bool,
    /// The entries.
    pub entries: List<'a, Entry<'a>>,
}

/// One part of a key's state that is too large for a packet. The complete state is encoded as in a snapshot.
///
/// Encoding: the writer's id, life (varint) and counter (varint, from 1); the remaining TTL in milliseconds plus one,
/// or 0 for none (varint); total length (varint); checksum (8 bytes, [`super::ClusterKey::body`]); part number
/// (varint); and the data, which extends to the end of the section. Every part except the last has 400 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The writer of one of the key's current writes.
    pub writer: Identity,
    /// The writer's counter for that write.
    pub counter: u64,
    /// Milliseconds until the key expires, or `None` if it does not.
    pub expires: Option<u64>,
    /// The length of the complete state in bytes.
    pub total: usize,
    /// The checksum of the complete state.
    pub sum: u64,
    /// The zero-based part number.
    pub number: usize,
    /// The part's data. It is empty if the section only announces that this state is available to fetch.
    pub bytes: &'a [u8],
}

impl<'a> Item<'a> for Part<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let writer = Identity { id: reader.id()?, generation: reader.varint()? };
        let (counter, expires) = (counter(reader)?, reader.varint()?.checked_sub(1));
        let (total, sum) = (reader.varint_usize()?, reader.u64()?);
        Ok(Self { writer, counter, expires, total, sum, number: reader.varint_usize()?, bytes: all(reader)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(self.writer.id)?;
        writer.varint(self.writer.generation)?;
        writer.varint(self.counter)?;
        writer.varint(self.expires.map_or(0, |left| left.saturating_add(1)))?;
        writer.varint(self.total as u64)?;
        writer.u64(self.sum)?;
        writer.varint(self.number as u64)?;
        writer.bytes(self.bytes)
    }
}

/// A request for parts of a key's state.
///
/// Encoding: the writer's id, life (varint) and counter (varint, from 1), first part number (varint), bitmap (4 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The writer of one of the key's current writes.
    pub writer: Identity,
    /// The writer's counter for that write.
    pub counter: u64,
    /// The part number that the lowest bit of `mask` represents.
    pub first: usize,
    /// A bitmap of the requested parts. Bit `i` requests part `first + i`.
    pub mask: u32,
}

impl<'a> Item<'a> for Fetch {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let writer = Identity { id: reader.id()?, generation: reader.varint()? };
        let counter = counter(reader)?;
        Ok(Self { writer, counter, first: reader.varint_usize()?, mask: reader.u32()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(self.writer.id)?;
        writer.varint(self.writer.generation)?;
        writer.varint(self.counter)?;
        writer.varint(self.first as u64)?;
        writer.u32(self.mask)
    }
}

/// One page of the sender's causal context: the versions that it has seen from a range of writers.
///
/// Encoding, in order:
///
/// - flags (1 byte): 1 if `after` is present, 2 for `cut`, and 4 for `reply`;
/// - the two fingerprints (8 bytes each);
/// - `after`, if present, as an id (16 bytes) and a life (varint);
/// - every writer in the range that the sender knows, sorted by id and life.
#[derive(Clone, Copy, Debug)]
pub struct ContextPage<'a> {
    /// Two hashes of the sender's store: one over the versions that it has seen, and one over its entries.
    pub fingerprints: (u64, u64),
    /// The writer after which this page starts, or `None` if it starts with the first writer.
    pub after: Option<Identity>,
    /// If true, this page covers writers only up to the last one listed. Otherwise it covers all remaining writers.
    pub cut: bool,
    /// Whether this page is a reply, sent because the receiver's page listed writes that the sender is missing. The
    /// receiver does not send another page in return.
    pub reply: bool,
    /// The writers in ascending order. The decoder cannot verify the order, because one of the writers may be the
    /// sender, whose id is unknown until the receiver has resolved the sender's short name. An incorrect order only
    /// makes the response longer.
    pub writers: List<'a, Seen<'a>>,
}

impl<'a> ContextPage<'a> {
    /// Flag: the range ends at the last listed writer.
    pub(crate) const CUT: u8 = 2;

    #[cfg(feature = "kv")]
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let flags = reader.u8()?;
        if flags > 7 {
            return Err(DecodeError::NonCanonical);
        }
        let fingerprints = (reader.u64()?, reader.u64()?);
        let after =
            if flags & 1 == 1 { Some(Identity { id: reader.raw_id()?, generation: reader.varint()? }) } else { None };
        let cut = flags & Self::CUT != 0;
        let writers = List::<Seen<'_>>::read(reader)?;
        if cut && writers.iter().next().is_none() {
            return Err(DecodeError::OutOfRange);
        }
        Ok(Self { fingerprints, after, cut, reply: flags & 4 != 0, writers })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        let flags = Self::write_range(writer, self.fingerprints, self.after, self.reply)?;
        if self.cut {
            writer.patch(flags.0, &[flags.1 | Self::CUT]);
        }
        self.writers.write(writer)
    }

    /// Writes the fields that precede the writers, for a range with no upper bound. Returns the offset and value of the
    /// flags byte, so that the caller can patch it.
    pub(crate) fn write_range(
        writer: &mut Writer<'_>,
        fingerprints: (u64, u64),
        after: Option<Identity>,
        reply: bool,
    ) -> Result<(usize, u8), NoSpace> {
        let at = writer.position();
        let flags = u8::from(after.is_some()) | if reply { 4 } else { 0 };
        writer.u8(flags)?;
        writer.u64(fingerprints.0)?;
        writer.u64(fingerprints.1)?;
        if let Some(after) = after {
            writer.bytes(after.id.as_bytes())?;
            writer.varint(after.generation)?;
        }
        Ok((at, flags))
    }
}

/// The writes that a member has seen from one writer, as a set of that writer's counters.
///
/// Encoding: id, life (varint), `through` (varint), and a length-prefixed list of additional ranges. Each range is two
/// varints: the length of the preceding gap minus one, and its own length minus one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen<'a> {
    /// The writer.
    pub writer: Identity,
    /// All counters from 1 up to and including this one have been seen.
    pub through: u64,
    /// The encoded ranges above `through`.
    beyond: &'a [u8],
}

impl<'a> Seen<'a> {
    /// Creates the set from its contiguous prefix and the encoded ranges above it.
    #[cfg(feature = "kv")]
    pub(crate) fn new(writer: Identity, through: u64, beyond: &'a [u8]) -> Self {
        Self { writer, through, beyond }
    }

    /// Returns the seen counters as inclusive ranges, in ascending order and separated by gaps.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> + use<'a> {
        let contiguous = (self.through > 0).then_some((1, self.through));
        contiguous.into_iter().chain(Runs { bytes: self.beyond, after: self.through }.map_while(Result::ok))
    }
}

impl<'a> Item<'a> for Seen<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let writer = Identity { id: reader.id()?, generation: reader.varint()? };
        let seen = Self { writer, through: reader.varint()?, beyond: reader.blob(usize::MAX)? };
        Runs { bytes: seen.beyond, after: seen.through }.try_for_each(|run| run.map(|_| ()))?;
        Ok(seen)
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(self.writer.id)?;
        writer.varint(self.writer.generation)?;
        writer.varint(self.through)?;
        writer.blob(self.beyond)
    }
}

/// An iterator that decodes the ranges of a [`Seen`].
struct Runs<'a> {
    bytes: &'a [u8],
    after: u64,
}

impl Runs<'_> {
    fn read(&mut self) -> Result<(u64, u64), DecodeError> {
        let mut reader = Reader::plain(self.bytes);
        let (hole, len) = (reader.varint()?, reader.varint()?);
        let first = self.after.checked_add(2).and_then(|first| first.checked_add(hole));
        let first = first.ok_or(DecodeError::OutOfRange)?;
        let last = first.checked_add(len).ok_or(DecodeError::OutOfRange)?;
        (self.bytes, self.after) = (reader.rest(), last);
        Ok((first, last))
    }
}

impl Iterator for Runs<'_> {
    type Item = Result<(u64, u64), DecodeError>;

    fn next(&mut self) -> Option<Self::Item> {
        (!self.bytes.is_empty()).then(|| self.read())
    }
}

/// A query for the writes that a member has seen from one writer, or the response.
///
/// Encoding: kind (1 byte: 0 query, 1 response), then the writer's id and life (varint) in a query, or [`Seen`] in a
/// response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt<'a> {
    /// Asks which of this writer's writes the receiver has seen.
    Question(Identity),
    /// Reports the writes that the sender has seen.
    Answer(Seen<'a>),
}

impl<'a> Item<'a> for Receipt<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        match reader.u8()? {
            0 => Ok(Self::Question(Identity { id: reader.id()?, generation: reader.varint()? })),
            1 => Seen::read(reader).map(Self::Answer),
            _ => Err(DecodeError::NonCanonical),
        }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Question(of) => {
                writer.u8(0)?;
                writer.id(of.id)?;
                writer.varint(of.generation)
            }
            Self::Answer(seen) => {
                writer.u8(1)?;
                seen.write(writer)
            }
        }
    }
}

/// Consumes the rest of the section.
fn all<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    reader.bytes(reader.rest().len())
}

fn counter(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    match reader.varint()? {
        0 => Err(DecodeError::OutOfRange),
        counter => Ok(counter),
    }
}
