//! Packet sections for direct (point-to-point) messages.

use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{Writer, tag};

/// Number of ports, which are numbered from 0.
pub const PORTS: u8 = 8;

/// A decoded direct message section. Every section names its intended receiver, because the destination address may now
/// belong to a different member.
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

/// A direct message.
///
/// Encoding: the receiver's short name (4 bytes), port (1 byte, below 8), sequence number (varint, from 1), and the
/// payload, which extends to the end of the section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The receiver's short name; see [`super::ClusterKey::short`].
    pub to: u32,
    /// The destination port, which selects the receiver's inbox.
    pub port: u8,
    /// The sequence number. The sender keeps a separate counter for each receiver, and may skip numbers. Each
    /// generation of the sender has its own counters.
    pub sequence: u64,
    /// The application's payload.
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

/// Acknowledgements of direct messages. Encoding: the short name of the messages' sender (4 bytes), then one [`Answer`]
/// per message.
#[derive(Clone, Copy, Debug)]
pub struct Answers<'a> {
    /// The short name of the member that sent the messages; see [`super::ClusterKey::short`].
    pub to: u32,
    /// One acknowledgement or rejection per message.
    pub answers: List<'a, Answer>,
}

/// The response to a direct message. Encoding: sequence number (varint, from 1), status (1 byte: 0 received, 1 inbox
/// full).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The message's sequence number.
    pub sequence: u64,
    /// Whether the receiver accepted the message. If not, its inbox is full and the sender may retry.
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

/// Reports that a direct message has arrived but is waiting for a disk write at the receiver.
///
/// Encoding: the short name of the message's sender (4 bytes), sequence number (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Held {
    /// The short name of the member that sent the message; see [`super::ClusterKey::short`].
    pub to: u32,
    /// The message's sequence number.
    pub sequence: u64,
}

impl Held {
    /// Decodes the body of a section, ignoring trailing bytes.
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
