//! Sections of relays and of the search for paths. Members that do not know them skip them.

use super::Writer;
use super::codec::{NoSpace, Reader};
use crate::lane::Lane;
use crate::peer::Peer;

/// A packet, or a piece of one, inside [`super::tag::RELAY`] or [`super::tag::RELAYED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Carried<'a> {
    /// Short name of the receiver in RELAY, and of the sender in RELAYED.
    pub other: u32,
    /// The lane that the packet was made for.
    pub lane: Lane,
    /// Whether each hop should take datagrams if it can, because frames were lost on this way.
    pub avoids_streams: bool,
    /// The place of the bytes, if they are not the whole packet.
    pub piece: Option<Piece>,
    /// The bytes.
    pub bytes: &'a [u8],
}

/// The place of a piece in a packet that was too long for one hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The same for all pieces of a packet.
    pub number: u16,
    /// Length of the packet.
    pub total: usize,
    /// Offset of the piece.
    pub offset: usize,
}

impl<'a> Carried<'a> {
    const FRAME: u8 = 1;
    const PIECE: u8 = 2;
    const AVOIDS_STREAMS: u8 = 4;

    /// Reads the body of a section. Returns `None` if it is malformed.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::plain(body);
        let (other, flags) = (reader.u32().ok()?, reader.u8().ok()?);
        let lane = if flags & Self::FRAME == 0 { Lane::Datagram } else { Lane::Stream };
        let (avoids_streams, mut piece) = (flags & Self::AVOIDS_STREAMS != 0, None);
        if flags & Self::PIECE != 0 {
            let (number, total) = (reader.u16().ok()?, reader.varint_usize().ok()?);
            let offset = reader.varint_usize().ok()?;
            offset.checked_add(reader.rest().len()).filter(|end| *end <= total)?;
            piece = Some(Piece { number, total, offset });
        }
        (!reader.is_empty()).then(|| Self { other, lane, avoids_streams, piece, bytes: reader.rest() })
    }

    /// Writes the body of a section.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.other)?;
        let frame = if self.lane == Lane::Stream { Self::FRAME } else { 0 };
        let avoids = if self.avoids_streams { Self::AVOIDS_STREAMS } else { 0 };
        writer.u8(frame | avoids | self.piece.map_or(0, |_| Self::PIECE))?;
        if let Some(piece) = self.piece {
            writer.bytes(&piece.number.to_be_bytes())?;
            writer.varint(piece.total as u64)?;
            writer.varint(piece.offset as u64)?;
        }
        writer.bytes(self.bytes)
    }
}

/// A test of one path to a member, or the answer to one: see [`super::tag::PATH`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path<P> {
    /// Any of the flags in [`flag`].
    pub flags: u8,
    /// A number that the receiver should echo, or 0.
    pub token: u32,
    /// The token that this section answers, or 0.
    pub echo: u32,
    /// The address that the packet was sent to. Through a relay it is the address of the tested relay.
    pub addr: P,
}

/// Flags of [`Path`].
pub mod flag {
    /// The member that began the test looks for a relay, or keeps one.
    pub const KEEP: u8 = 1;
    /// The sender relays for others.
    pub const SERVES: u8 = 2;
    /// The sender gets no answers from the receiver.
    pub const SEARCH: u8 = 4;
    /// Datagrams do not pass, so all packets should take this connection.
    pub const STREAM_ONLY: u8 = 8;
}

impl<P: Peer> Path<P> {
    /// Reads the body of a section. Returns `None` if it is malformed.
    pub fn read(body: &[u8]) -> Option<Self> {
        let mut reader = Reader::plain(body);
        let (flags, token, echo) = (reader.u8().ok()?, reader.u32().ok()?, reader.u32().ok()?);
        let addr = reader.peer().ok()?;
        reader.is_empty().then_some(Self { flags, token, echo, addr })
    }

    /// Writes the body of a section.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(self.flags)?;
        writer.u32(self.token)?;
        writer.u32(self.echo)?;
        writer.peer(&self.addr)
    }

    /// Whether a flag is set.
    pub fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }
}
