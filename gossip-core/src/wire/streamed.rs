//! Sections that broadcast neighbours use to acknowledge large payloads (*bodies*) and transfer them over a stream
//! transport.

use super::broadcast::ShortId;
use super::bulk::MAX_PARTS;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{Writer, tag};

/// The kind of a `BODY_STATUS` section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// Announces that the sender supports confirmations of large payloads. No ids follow.
    Confirms,
    /// Like `Confirms`, but also announces that the sender serves `BODY_ORDER` requests. No ids follow.
    Supplies,
    /// Asks the receiver to confirm that it has the listed payloads.
    Question,
    /// Confirms the listed payloads, so the receiver no longer needs to retain them for the sender or for the members
    /// downstream of the sender.
    Confirmed,
    /// The sender has the listed payloads, but does not know whether all members downstream of it have them too.
    Doubtful,
}

impl Status {
    const ALL: [Self; 5] = [Self::Confirms, Self::Supplies, Self::Question, Self::Confirmed, Self::Doubtful];

    /// Writes a section with as many ids as fit, and returns how many were written.
    pub(crate) fn write(self, ids: &[ShortId], packet: &mut Writer<'_>) -> usize {
        let (mut ids, mut written) = (ids.iter(), 0);
        _ = packet.section(tag::BODY_STATUS, |w| {
            w.u8(self as u8)?;
            let has_ids = ids.len() > 0;
            written = w.items(|w| ids.next().map_or(Ok(false), |id| id.write(w).map(|()| true)));
            if has_ids && written == 0 { Err(NoSpace) } else { Ok(()) }
        });
        written
    }
}

/// A request for consecutive parts of a large payload. Encoding: the message's short id (4 bytes), `first` (varint),
/// `count` (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Order {
    /// The message's short id.
    pub body: ShortId,
    /// The number of the first part.
    pub first: u32,
    /// The number of parts.
    pub count: u32,
}

impl Item<'_> for Order {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { body: ShortId::read(reader)?, first: part_number(reader)?, count: part_number(reader)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.body.write(writer)?;
        writer.varint(self.first.into())?;
        writer.varint(self.count.into())
    }
}

/// Consecutive parts of a large payload, sent in response to an `Order`. A span without data rejects the requested
/// parts from `first` onwards.
///
/// Encoding: the message's short id (4 bytes), `first` (varint), and the data, which extends to the end of the section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span<'a> {
    /// The message's short id.
    pub body: ShortId,
    /// The number of the first part.
    pub first: u32,
    /// The concatenated data of the parts.
    pub bytes: &'a [u8],
}

impl Span<'_> {
    /// Maximum length of the section, excluding the data.
    pub(crate) const OVERHEAD: usize = 11;

    pub(crate) fn write(&self, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
        packet.section(tag::BODY_SPAN, |w| {
            self.body.write(w)?;
            w.varint(self.first.into())?;
            w.bytes(self.bytes)
        })
    }
}

/// A section exchanged between neighbours. A decoding error in it does not invalidate the rest of the packet.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Section<'a> {
    /// See [`tag::BODY_STATUS`].
    Status(Status, List<'a, ShortId>),
    /// See [`tag::BODY_ORDER`].
    Orders(List<'a, Order>),
    /// See [`tag::BODY_SPAN`].
    Span(Span<'a>),
}

impl<'a> Section<'a> {
    /// Reads a section with the tag `BODY_STATUS`, `BODY_ORDER` or `BODY_SPAN`.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(tag: u8, body: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        Ok(match tag {
            tag::BODY_STATUS => {
                let status = Status::ALL.get(usize::from(reader.u8()?)).ok_or(DecodeError::OutOfRange)?;
                Self::Status(*status, List::read(reader)?)
            }
            tag::BODY_ORDER => Self::Orders(List::read(reader)?),
            _ => Self::Span(Span { body: ShortId::read(reader)?, first: part_number(reader)?, bytes: reader.rest() }),
        })
    }
}

fn part_number(reader: &mut Reader<'_>) -> Result<u32, DecodeError> {
    u32::try_from(reader.varint()?).ok().filter(|number| *number <= MAX_PARTS).ok_or(DecodeError::OutOfRange)
}
