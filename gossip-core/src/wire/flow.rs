//! Sections for broadcast flow control. A high-volume publisher uses them to track each member's progress.

use super::Writer;
use super::codec::{DecodeError, NoSpace, Reader};

/// Maximum length of [`Report::wanted`] in bytes.
pub const MAX_WANTED_BYTES: usize = 128;

/// A publisher's progress query; see [`tag::FLOW_QUESTION`](super::tag::FLOW_QUESTION). All fields are varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    /// A token that the report echoes.
    pub token: u64,
    /// The publisher expects the receiver to obtain and confirm the messages after this sequence number.
    pub confirmed: u64,
    /// The publisher still retains the messages after this sequence number, in case the receiver needs them.
    pub released: u64,
    /// The highest sequence number for which the publisher awaits confirmation.
    pub mark: u64,
}

/// A member's progress report; see [`tag::FLOW_REPORT`](super::tag::FLOW_REPORT). All integers are varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report<'a> {
    /// The token from the query.
    pub token: u64,
    /// The reporting member no longer needs the publisher to retain messages up to this sequence number.
    pub received: u64,
    /// The backlog of the reporting member's slowest subscriber, in messages from all publishers.
    pub unread: u64,
    /// Total number of messages, from all publishers, that the reporting member's subscribers have missed.
    pub dropped: u64,
    /// A bitmap of the messages to retransmit. Bit `i % 8` of byte `i / 8` requests sequence number `received + 1 + i`.
    pub wanted: &'a [u8],
}

impl Question {
    /// Decodes the body of a section, ignoring trailing bytes.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        Ok(Self {
            token: reader.varint()?,
            confirmed: reader.varint()?,
            released: reader.varint()?,
            mark: reader.varint()?,
        })
    }

    pub(crate) fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        [self.token, self.confirmed, self.released, self.mark].into_iter().try_for_each(|field| writer.varint(field))
    }
}

impl<'a> Report<'a> {
    /// Decodes the body of a section, ignoring trailing bytes.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        Ok(Self {
            token: reader.varint()?,
            received: reader.varint()?,
            unread: reader.varint()?,
            dropped: reader.varint()?,
            wanted: reader.blob(MAX_WANTED_BYTES)?,
        })
    }

    pub(crate) fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        [self.token, self.received, self.unread, self.dropped]
            .into_iter()
            .try_for_each(|field| writer.varint(field))?;
        writer.blob(self.wanted)
    }

    /// Returns the requested sequence numbers in ascending order.
    pub fn sequences(&self) -> impl Iterator<Item = u64> {
        let bits = (0..self.wanted.len() * 8).filter(|bit| self.wanted[bit / 8] >> (bit % 8) & 1 == 1);
        bits.map(|bit| self.received.saturating_add(1 + bit as u64))
    }
}
