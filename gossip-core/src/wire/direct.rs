//! Sections of direct messages.

use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{Writer, tag};

/// Number of ports, which are numbered from 0.
pub const PORTS: u8 = 8;

/// A section of direct messages. Each names its receiver, because another member may use the address by now.
#[derive(Clone, Copy, Debug)]
pub enum Section<'a> {
    /// See [`tag::DIRECT`].
    Message(Message<'a>),
    /// See [`tag::DIRECT_ACK`].
    Answers(Answers<'a>),
}

impl<'a> Section<'a> {
    #[cfg(feature = "direct")]
    #[inline]
    pub(super) fn read(tag: u8, reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match tag {
            tag::DIRECT => Self::Message(Message::read(reader)?),
            tag::DIRECT_ACK => Self::Answers(Answers { to: reader.u32()?, answers: List::read(reader)? }),
            _ => return Ok(None),
        }))
    }

    /// The section's tag.
    pub fn tag(&self) -> u8 {
        match self {
            Self::Message(_) => tag::DIRECT,
            Self::Answers(_) => tag::DIRECT_ACK,
        }
    }

    /// Writes the section's body.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Message(message) => message.write(writer),
            Self::Answers(answers) => {
                writer.u32(answers.to)?;
                answers.answers.write(writer)
            }
        }
    }
}

/// A direct message: short name of the receiver (4 bytes), port (1 byte, below 8), sequence number (varint, from 1),
/// payload (to the end of the section).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// [`super::ClusterKey::short`] of the receiver.
    pub to: u32,
    /// The receiver's inbox.
    pub port: u8,
    /// The number of the message from this generation of the sender to the receiver. Numbers may be skipped.
    pub sequence: u64,
    /// The application's bytes.
    pub payload: &'a [u8],
}

impl<'a> Item<'a> for Message<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let (to, port) = (reader.u32()?, reader.u8()?);
        if port >= PORTS {
            return Err(DecodeError::OutOfRange);
        }
        let sequence = sequence(reader)?;
        let payload = reader.rest();
        *reader = reader.over(&[]);
        Ok(Self { to, port, sequence, payload })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.to)?;
        writer.u8(self.port)?;
        writer.varint(self.sequence)?;
        writer.bytes(self.payload)
    }
}

/// Answers to direct messages: short name of their sender (4 bytes), then one answer for each.
#[derive(Clone, Copy, Debug)]
pub struct Answers<'a> {
    /// [`super::ClusterKey::short`] of the messages' sender.
    pub to: u32,
    /// The answers.
    pub answers: List<'a, Answer>,
}

/// The answer to a direct message: its sequence number (varint, from 1), and 1 byte: 0 received, 1 inbox full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The number of the message.
    pub sequence: u64,
    /// Whether the receiver has the message. If not, its inbox is full, and the sender may try again.
    pub taken: bool,
}

impl Item<'_> for Answer {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let sequence = sequence(reader)?;
        match reader.u8()? {
            refused @ 0..=1 => Ok(Self { sequence, taken: refused == 0 }),
            _ => Err(DecodeError::OutOfRange),
        }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(self.sequence)?;
        writer.u8(u8::from(!self.taken))
    }
}

/// Says that a direct message waits for its receiver's disk: short name of its sender (4 bytes), sequence number (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Held {
    /// [`super::ClusterKey::short`] of the message's sender.
    pub to: u32,
    /// The number of the message.
    pub sequence: u64,
}

impl Held {
    /// Reads the body of a section. Further bytes are ignored.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        Ok(Self { to: reader.u32()?, sequence: sequence(reader)? })
    }

    #[cfg(feature = "direct")]
    pub(crate) fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.to)?;
        writer.varint(self.sequence)
    }
}

fn sequence(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    match reader.varint()? {
        0 => Err(DecodeError::OutOfRange),
        sequence => Ok(sequence),
    }
}
