//! Sections with which the origin of many messages learns how far each member has come.

use super::Writer;
use super::codec::{DecodeError, NoSpace, Reader};

/// Maximum length of [`Report::wanted`] in bytes.
pub const MAX_WANTED_BYTES: usize = 128;

/// See [`tag::FLOW_QUESTION`](super::tag::FLOW_QUESTION). All fields are varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Question {
    /// A number that the report repeats.
    pub token: u64,
    /// The messages after this number are meant for the receiver, which has not confirmed them.
    pub confirmed: u64,
    /// The sender keeps the messages after this number for the receiver.
    pub released: u64,
    /// The last number that the sender waits for.
    pub mark: u64,
}

/// See [`tag::FLOW_REPORT`](super::tag::FLOW_REPORT). The numbers are varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report<'a> {
    /// The token of the question.
    pub token: u64,
    /// The sender needs none of the kept messages up to this number.
    pub received: u64,
    /// Number of messages of all origins by which its slowest reader is behind.
    pub unread: u64,
    /// Number of messages of all origins that its readers have missed so far.
    pub dropped: u64,
    /// Bit `i % 8` of byte `i / 8` requests the message `received + 1 + i`.
    pub wanted: &'a [u8],
}

impl Question {
    /// Reads the body of a section. Further bytes are ignored.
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
    /// Reads the body of a section. Further bytes are ignored.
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

    /// The requested numbers, ascending.
    pub fn sequences(&self) -> impl Iterator<Item = u64> {
        let bits = (0..self.wanted.len() * 8).filter(|bit| self.wanted[bit / 8] >> (bit % 8) & 1 == 1);
        bits.map(|bit| self.received.saturating_add(1 + bit as u64))
    }
}
