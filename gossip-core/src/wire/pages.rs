//! Sections for paging through another member's digest of cached broadcast messages.

use super::Writer;
use super::broadcast::Announcement;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use crate::identity::Identity;

/// A request for one page of the receiver's digest; see [`tag::MESSAGE_CURSOR`](super::tag::MESSAGE_CURSOR).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cursor {
    /// A token that the page echoes.
    pub token: u8,
    /// The publisher to start the page at (an inclusive lower bound), or `None` to request the first page.
    pub start: Option<Identity>,
}

impl Cursor {
    /// Reads the body of a section.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        let token = reader.u8()?;
        let start = if reader.is_empty() { None } else { Some(read_origin(reader)?) };
        reader.is_empty().then_some(Self { token, start }).ok_or(DecodeError::OutOfRange)
    }

    pub(crate) fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(self.token)?;
        self.start.map_or(Ok(()), |origin| write_origin(origin, writer))
    }
}

/// One page of the sender's digest; see [`tag::MESSAGE_PAGE`](super::tag::MESSAGE_PAGE).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Page<'a> {
    /// The token from the cursor.
    pub token: u8,
    /// A lower bound on the number of digest entries from the cursor onwards. If this page contains fewer entries than
    /// `remaining`, another page follows.
    pub remaining: u8,
    entries: List<'a, Entry>,
}

impl<'a> Page<'a> {
    /// Reads the body of a section.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn read(body: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader::plain(body);
        Ok(Self { token: reader.u8()?, remaining: reader.u8()?, entries: List::read(reader)? })
    }

    /// Returns the ranges of messages that the sender has cached, sorted by origin.
    pub fn entries(&self) -> impl Iterator<Item = Announcement> + use<'a> {
        self.entries.iter().map(|entry| entry.0)
    }

    /// Writes a page with as many of these entries as fit.
    pub(crate) fn write(
        token: u8,
        remaining: u8,
        entries: &mut dyn Iterator<Item = Announcement>,
        writer: &mut Writer<'_>,
    ) -> Result<(), NoSpace> {
        writer.bytes(&[token, remaining])?;
        writer.items(|w| entries.next().map_or(Ok(false), |entry| Entry(entry).write(w).map(|()| true)));
        Ok(())
    }
}

/// An announcement with an inline id instead of a reference, because this section is decoded without the packet's id
/// list.
#[derive(Clone, Copy, Debug)]
struct Entry(Announcement);

impl Item<'_> for Entry {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let origin = read_origin(reader)?;
        let first = reader.varint()?;
        let last = first.checked_add(reader.varint()?).filter(|_| first > 0).ok_or(DecodeError::OutOfRange)?;
        Ok(Self(Announcement { origin, first, last }))
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        write_origin(self.0.origin, writer)?;
        writer.varint(self.0.first)?;
        writer.varint(self.0.last - self.0.first)
    }
}

fn read_origin(reader: &mut Reader<'_>) -> Result<Identity, DecodeError> {
    Ok(Identity::new(reader.raw_id()?, reader.varint()?))
}

fn write_origin(origin: Identity, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
    writer.bytes(origin.id.as_bytes())?;
    writer.varint(origin.generation)
}
