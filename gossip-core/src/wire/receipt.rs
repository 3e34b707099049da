//! Delivery receipts, which let a publisher ask a member whether it has received certain messages.
//!
//! ```text
//! query:     0 (1 byte) | token (2 bytes) | short ids of the messages (4 bytes each)
//! response:  1 (1 byte) | token (2 bytes) | bitmap of the received messages (1 to 8 bytes)
//! ```

use super::Writer;
use super::broadcast::ShortId;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};

/// Maximum number of messages in one query.
pub const MAX_RECEIPT: usize = 64;

/// A receipt query or its response. Encoding: kind (1 byte), token (2 bytes), then the fields of that kind.
#[derive(Clone, Copy, Debug)]
pub enum Receipt<'a> {
    /// Kind 0: asks whether the receiver has the listed messages. The list contains 1 to [`MAX_RECEIPT`] [`ShortId`]s.
    Question {
        /// A token that the response echoes.
        token: u16,
        /// The short ids of the messages.
        ids: List<'a, ShortId>,
    },
    /// Kind 1: a bitmap with one bit per queried message, in query order and least significant bit first. A bit is set
    /// if the sender has that message.
    Answer {
        /// The token from the query.
        token: u16,
        /// The bitmap, 1 to 8 bytes long.
        bits: &'a [u8],
    },
}

impl Receipt<'_> {
    /// Writes a query.
    pub fn ask(token: u16, ids: &[ShortId], writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(0)?;
        writer.bytes(&token.to_be_bytes())?;
        ids.iter().try_for_each(|id| id.write(writer))
    }

    /// Writes the response to a query for `count` messages. Bit `i` of `has` is set if the sender has message `i`.
    pub fn answer(token: u16, count: usize, has: u64, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(1)?;
        writer.bytes(&token.to_be_bytes())?;
        writer.bytes(&has.to_le_bytes()[..count.clamp(1, MAX_RECEIPT).div_ceil(8)])
    }
}

impl<'a> Item<'a> for Receipt<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let (kind, token) = (reader.u8()?, reader.u16()?);
        let len = reader.rest().len();
        match kind {
            0 if len == 0 || len > 4 * MAX_RECEIPT => Err(DecodeError::OutOfRange),
            0 => Ok(Self::Question { token, ids: List::read(reader)? }),
            1 if len == 0 || len > MAX_RECEIPT / 8 => Err(DecodeError::OutOfRange),
            1 => Ok(Self::Answer { token, bits: reader.bytes(len)? }),
            _ => Err(DecodeError::OutOfRange),
        }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Question { token, ids } => {
                writer.u8(0)?;
                writer.bytes(&token.to_be_bytes())?;
                ids.write(writer)
            }
            Self::Answer { token, bits } => {
                writer.u8(1)?;
                writer.bytes(&token.to_be_bytes())?;
                writer.bytes(bits)
            }
        }
    }
}
