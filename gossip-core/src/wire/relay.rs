//! Sections for relaying packets and probing network paths. Members without relay support skip them.

use super::Writer;
use super::codec::{NoSpace, Reader};
use crate::lane::Lane;
use crate::peer::Peer;

/// A packet or fragment encapsulated in [`super::tag::RELAY`] or [`super::tag::RELAYED`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Carried<'a> {
    /// The short name (identity hash) of the final destination in a `RELAY` section, or of the original sender in a
    /// `RELAYED` section.
    pub other: u32,
    /// Whether the inner packet was encoded as a datagram or for a stream.
    pub lane: Lane,
    /// Whether each hop should prefer datagrams, because stream packets have been lost on this route.
    pub avoids_streams: bool,
    /// The fragment header, or `None` if `bytes` is a complete packet.
    pub piece: Option<Piece>,
    /// The encapsulated packet or fragment.
    pub bytes: &'a [u8],
}

/// The header of one fragment of a packet that was too large for a hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Identifies the packet. All of its fragments have the same number.
    pub number: u16,
    /// The length of the complete packet in bytes.
    pub total: usize,
    /// The fragment's byte offset in the packet.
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

/// A path probe or its response; see [`super::tag::PATH`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path<P> {
    /// A combination of the flags in [`flag`].
    pub flags: u8,
    /// A token that the receiver should echo, or 0.
    pub token: u32,
    /// The token being echoed, or 0.
    pub echo: u32,
    /// The packet's destination address or, if the probe is relayed, the address of the relay being tested.
    pub addr: P,
}

/// Flags of [`Path`].
pub mod flag {
    /// The member that sent the probe is looking for a relay, or sending a keepalive to one.
    pub const KEEP: u8 = 1;
    /// The sender is willing to relay for others.
    pub const SERVES: u8 = 2;
    /// The sender is getting no responses from the receiver.
    pub const SEARCH: u8 = 4;
    /// Datagrams are blocked, so all packets should use this connection.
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
