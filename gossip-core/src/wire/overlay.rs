//! Sections that maintain the broadcast overlay (the links between neighbours) and its spanning tree.

use super::Writer;
use super::codec::{DecodeError, Item, NoSpace, Reader};

/// A control message for an overlay link. Encoding: kind (1 byte), token (2 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkSection {
    /// The kind of message.
    pub kind: LinkKind,
    /// Matches a response to its request.
    pub token: u16,
}

/// The kinds of link control message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkKind {
    /// Measures the round-trip time. The response is `Echo`.
    Probe,
    /// Checks that the link still exists. The response is `Echo` if it does, and `Drop` otherwise.
    Check,
    /// The response to `Probe` or `Check`.
    Echo,
    /// Asks the receiver to become a neighbour. The response is `Accept` or `Refuse`.
    Request,
    /// Like `Request`, but sent by a member that has no neighbours.
    Plea,
    /// The link is established.
    Accept,
    /// The sender has no capacity for another link.
    Refuse,
    /// The sender no longer needs the link. If the receiver does not need the link either, it responds with `Drop`.
    Release,
    /// The link is closed or does not exist.
    Drop,
}

impl LinkKind {
    /// All kinds, indexed by their wire value.
    pub const ALL: [Self; 9] = [
        Self::Probe,
        Self::Check,
        Self::Echo,
        Self::Request,
        Self::Plea,
        Self::Accept,
        Self::Refuse,
        Self::Release,
        Self::Drop,
    ];
}

impl Item<'_> for LinkSection {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let kind = *LinkKind::ALL.get(usize::from(reader.u8()?)).ok_or(DecodeError::OutOfRange)?;
        Ok(Self { kind, token: reader.u16()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(self.kind as u8)?;
        writer.bytes(&self.token.to_be_bytes())
    }
}

/// Advertises the sender's route to the root of the broadcast tree.
///
/// Encoding: flags (1 byte), the root's short name (4 bytes), the root's round (2 bytes), distance (varint, below 2^32,
/// 0 if there is no route). The flag values are 1 for `parent`, 2 for `child`, 4 for `hurry`, and 8 if the sender has
/// no route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advert {
    /// Whether the receiver is the sender's parent.
    pub parent: bool,
    /// Whether the receiver is the sender's child.
    pub child: bool,
    /// Whether a member in the sender's subtree is waiting for the root to start a new round, in which members may
    /// choose new parents.
    pub hurry: bool,
    /// The root's short name: a 4-byte hash of its id and generation.
    pub root: u32,
    /// The root's round number, modulo 2^16. Like the sequence numbers of Babel and DSDV, it keeps routes loop-free.
    pub round: u16,
    /// The distance to the root in units of 64 microseconds, or `None` if the sender has no route.
    pub distance: Option<u32>,
}

const PARENT: u8 = 1;
const CHILD: u8 = 2;
const HURRY: u8 = 4;
const LOST: u8 = 8;

impl Item<'_> for Advert {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let flags = reader.u8()?;
        if flags & !(PARENT | CHILD | HURRY | LOST) != 0 {
            return Err(DecodeError::OutOfRange);
        }
        let (root, round) = (reader.u32()?, reader.u16()?);
        let distance = u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
        let lost = flags & LOST != 0;
        if lost && distance != 0 {
            return Err(DecodeError::NonCanonical);
        }
        Ok(Self {
            parent: flags & PARENT != 0,
            child: flags & CHILD != 0,
            hurry: flags & HURRY != 0,
            root,
            round,
            distance: (!lost).then_some(distance),
        })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        let lost = flag(self.distance.is_none(), LOST);
        writer.u8(flag(self.parent, PARENT) | flag(self.child, CHILD) | flag(self.hurry, HURRY) | lost)?;
        writer.u32(self.root)?;
        writer.bytes(&self.round.to_be_bytes())?;
        writer.varint(u64::from(self.distance.unwrap_or(0)))
    }
}
