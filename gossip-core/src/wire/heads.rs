//! Sections that members use to compare each publisher's range of sequence numbers (its *head*). The comparison detects
//! lost messages even after the messages have been evicted from every cache.

use super::Writer;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use crate::identity::Identity;

/// Number of buckets in a digest. Each publisher's sequence range goes into the bucket selected by the hash of its
/// identity (its short name).
pub(crate) const BUCKETS: usize = 32;

/// The range of application messages that one generation of a member has published. See
/// [`tag::HEADS`](super::tag::HEADS).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Head {
    /// The member that published the messages.
    pub origin: Identity,
    /// The lowest known sequence number of an application message.
    pub first: u64,
    /// The highest known sequence number of an application message.
    pub last: u64,
    /// The end of the internal messages that follow `last`: no sequence number in `last + 1..=quiet_through` belongs to
    /// an application message.
    pub quiet_through: u64,
    /// The age of the first message in milliseconds.
    pub first_age: u64,
    /// The age of the last message in milliseconds.
    pub last_age: u64,
}

impl Head {
    /// Reads the body of a section.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read_all(body: &[u8]) -> Result<List<'_, Self>, DecodeError> {
        List::read(&mut Reader::plain(body))
    }
}

impl Item<'_> for Head {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let head = Self {
            origin: Identity::new(reader.raw_id()?, reader.varint()?),
            first: reader.varint()?,
            last: reader.varint()?,
            quiet_through: reader.varint()?,
            first_age: reader.varint()?,
            last_age: reader.varint()?,
        };
        [1, head.first, head.last, head.quiet_through].is_sorted().then_some(head).ok_or(DecodeError::OutOfRange)
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.bytes(self.origin.id.as_bytes())?;
        let fields = [self.origin.generation, self.first, self.last, self.quiet_through, self.first_age, self.last_age];
        fields.into_iter().try_for_each(|field| writer.varint(field))
    }
}

/// A digest of the publishers' sequence ranges; see [`tag::HEAD_DIGEST`](super::tag::HEAD_DIGEST).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Digest {
    /// A single hash over the sequence ranges of all publishers.
    Fingerprint(u32),
    /// One hash per bucket of publishers. The receiver responds with its sequence ranges for the buckets that differ.
    Buckets([u32; BUCKETS]),
}

impl Digest {
    /// Reads the body of a section.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &[u8]) -> Result<Self, DecodeError> {
        if let Ok(hash) = body.try_into() {
            return Ok(Self::Fingerprint(u32::from_be_bytes(hash)));
        }
        let reader = &mut Reader::plain(body);
        let mut hashes = [0; BUCKETS];
        for hash in &mut hashes {
            *hash = reader.u32()?;
        }
        reader.is_empty().then_some(Self::Buckets(hashes)).ok_or(DecodeError::OutOfRange)
    }
}
