//! Packet sections of the membership protocol.

use super::codec::{DecodeError, Item, List, NoSpace, Reader};
pub use super::coordinate::Coordinate;
pub use super::probe::{Ping, PingReply, PingRequest, Probe, Suspicion};
use super::{Writer, tag};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;

/// A decoded membership section.
#[derive(Clone, Copy, Debug)]
pub enum Section<'a, P> {
    /// See [`tag::PING`].
    Ping(Ping),
    /// See [`tag::ACK`].
    Ack(Probe),
    /// See [`tag::PING_REQUEST`].
    PingRequest(PingRequest),
    /// See [`tag::PING_REPLY`].
    PingReply(PingReply),
    /// See [`tag::JOIN`].
    Join(Join<P>),
    /// See [`tag::COOKIE`].
    Cookie(u64),
    /// See [`tag::WELCOME`].
    Welcome(Welcome),
    /// See [`tag::WHO_ARE_YOU`].
    WhoAreYou,
    /// See [`tag::UPDATES`].
    Updates(List<'a, Record<P>>),
    /// See [`tag::TABLE_DIGEST`].
    TableDigest(TableDigest<'a>),
    /// See [`tag::TABLE_PAGE`].
    TablePage(TablePage<'a, P>),
    /// See [`tag::PROFILE_REQUEST`].
    ProfileRequest(List<'a, NodeId>),
    /// See [`tag::PROFILE`].
    Profile(Profile<'a>),
    /// See [`tag::SUSPICION`].
    Suspicion(Suspicion),
    /// See [`tag::VETO`].
    Veto(Identity),
    /// See [`tag::COORDINATE`].
    Coordinate(Coordinate),
    /// See [`tag::NOTICES`].
    Notices(List<'a, Notice>),
    /// See [`tag::RECORD_REQUEST`].
    RecordRequest(List<'a, u32>),
}

impl<'a, P: Peer> Section<'a, P> {
    #[cfg_attr(feature = "fast", inline(always))]
    pub(super) fn read(tag: u8, reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match tag {
            tag::PING => Self::Ping(Ping::read(reader)?),
            tag::ACK => Self::Ack(Probe::read(reader)?),
            tag::PING_REQUEST => Self::PingRequest(PingRequest::read(reader)?),
            tag::PING_REPLY => Self::PingReply(PingReply::read(reader)?),
            tag::JOIN => Self::Join(Join::read(reader)?),
            tag::COOKIE => Self::Cookie(reader.u64()?),
            tag::WELCOME => Self::Welcome(Welcome::read(reader)?),
            tag::WHO_ARE_YOU => Self::WhoAreYou,
            tag::UPDATES => Self::Updates(List::read(reader)?),
            tag::TABLE_DIGEST => Self::TableDigest(TableDigest::read(reader)?),
            tag::TABLE_PAGE => Self::TablePage(TablePage::read(reader)?),
            tag::PROFILE_REQUEST => Self::ProfileRequest(List::read(reader)?),
            tag::PROFILE => Self::Profile(Profile::read(reader)?),
            tag::SUSPICION => Self::Suspicion(Suspicion::read(reader)?),
            tag::VETO => Self::Veto(Identity::read(reader)?),
            tag::COORDINATE => Self::Coordinate(Coordinate::read(reader)?),
            tag::NOTICES => Self::Notices(List::read(reader)?),
            tag::RECORD_REQUEST => Self::RecordRequest(List::read(reader)?),
            _ => return Ok(None),
        }))
    }

    /// The section's tag.
    pub fn tag(&self) -> u8 {
        match self {
            Self::Ping(_) => tag::PING,
            Self::Ack(_) => tag::ACK,
            Self::PingRequest(_) => tag::PING_REQUEST,
            Self::PingReply(_) => tag::PING_REPLY,
            Self::Join(_) => tag::JOIN,
            Self::Cookie(_) => tag::COOKIE,
            Self::Welcome(_) => tag::WELCOME,
            Self::WhoAreYou => tag::WHO_ARE_YOU,
            Self::Updates(_) => tag::UPDATES,
            Self::TableDigest(_) => tag::TABLE_DIGEST,
            Self::TablePage(_) => tag::TABLE_PAGE,
            Self::ProfileRequest(_) => tag::PROFILE_REQUEST,
            Self::Profile(_) => tag::PROFILE,
            Self::Suspicion(_) => tag::SUSPICION,
            Self::Veto(_) => tag::VETO,
            Self::Coordinate(_) => tag::COORDINATE,
            Self::Notices(_) => tag::NOTICES,
            Self::RecordRequest(_) => tag::RECORD_REQUEST,
        }
    }

    /// Whether the section is a request or a response; see [`tag::is_conversation`].
    pub fn is_conversation(&self) -> bool {
        tag::is_conversation(self.tag())
    }

    /// Writes the section's body.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Ping(ping) => ping.write(writer),
            Self::Ack(probe) => probe.write(writer),
            Self::PingRequest(request) => request.write(writer),
            Self::PingReply(reply) => reply.write(writer),
            Self::Join(join) => join.write(writer),
            Self::Cookie(cookie) => writer.u64(*cookie),
            Self::Welcome(welcome) => welcome.write(writer),
            Self::WhoAreYou => Ok(()),
            Self::Updates(records) => records.write(writer),
            Self::TableDigest(digest) => digest.write(writer),
            Self::TablePage(page) => page.write(writer),
            Self::ProfileRequest(ids) => ids.write(writer),
            Self::Profile(profile) => profile.write(writer),
            Self::Suspicion(suspicion) => suspicion.write(writer),
            Self::Veto(member) => member.write(writer),
            Self::Coordinate(coordinate) => coordinate.write(writer),
            Self::Notices(notices) => notices.write(writer),
            Self::RecordRequest(names) => names.write(writer),
        }
    }
}

impl Item<'_> for Identity {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { id: reader.id()?, generation: reader.varint()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(self.id)?;
        writer.varint(self.generation)
    }
}

/// A join request. Encoding: cookie (8 bytes), 16 zero bytes, the sender's record.
///
/// The padding makes the request longer than its response, which prevents amplification attacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Join<P> {
    /// The cookie received from the contact (seed node), or zero in the first request.
    pub cookie: u64,
    /// The sender's own record.
    pub record: Record<P>,
}

impl<P: Peer> Item<'_> for Join<P> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let cookie = reader.u64()?;
        if reader.bytes(16)? != [0; 16] {
            return Err(DecodeError::NonCanonical);
        }
        Ok(Self { cookie, record: Record::read(reader)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u64(self.cookie)?;
        writer.bytes(&[0; 16])?;
        self.record.write(writer)
    }
}

/// The response that accepts a join request. Both fields are varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// Number of live members that the contact (seed node) knows, including itself and the joiner.
    pub live: u64,
    /// The joiner's generation according to the contact's member table. If this value is higher than the joiner's
    /// current generation, it belongs to an earlier process with the same id.
    pub generation: u64,
}

impl Item<'_> for Welcome {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { live: reader.varint()?, generation: reader.varint()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(self.live)?;
        writer.varint(self.generation)
    }
}

/// The status that a record asserts for its member.
///
/// If two records conflict, the one with the higher generation wins. Ties are broken by the higher incarnation, and
/// then by the claim that is declared later in this enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// The member is alive.
    Alive,
    /// The member has failed.
    Down {
        /// The member that declared it down.
        by: NodeId,
    },
    /// The member has left the cluster.
    Left,
}

/// A member's address and status, as gossiped between members.
///
/// Encoding: id, generation (varint), incarnation (varint), claim (1 byte: 0 alive, 1 down, 2 left), the id of the
/// declaring member (only if down), address (length-prefixed), profile version (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<P> {
    /// The member that the record describes.
    pub member: Identity,
    /// The SWIM incarnation number within this generation. Only the member itself increments it.
    pub incarnation: u64,
    /// The asserted status.
    pub claim: Claim,
    /// The member's address.
    pub addr: P,
    /// The incarnation at which the member's metadata, hints or zone last changed, or 0 if it never had any.
    pub profile: u64,
}

impl<P: Peer> Item<'_> for Record<P> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let member = Identity::read(reader)?;
        let incarnation = reader.varint()?;
        let claim = match reader.u8()? {
            0 => Claim::Alive,
            1 => Claim::Down { by: reader.id()? },
            2 => Claim::Left,
            _ => return Err(DecodeError::OutOfRange),
        };
        let addr = reader.peer()?;
        let profile = reader.varint()?;
        if profile > incarnation {
            return Err(DecodeError::OutOfRange);
        }
        Ok(Self { member, incarnation, claim, addr, profile })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.member.write(writer)?;
        writer.varint(self.incarnation)?;
        match self.claim {
            Claim::Alive => writer.u8(0)?,
            Claim::Down { by } => {
                writer.u8(1)?;
                writer.id(by)?;
            }
            Claim::Left => writer.u8(2)?,
        }
        writer.peer(&self.addr)?;
        writer.varint(self.profile)
    }
}

/// A compact announcement that a member is alive, for receivers that may already have its record.
///
/// Encoding: short name (4 bytes, [`super::ClusterKey::short`]), incarnation (varint).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The member's short name: a 4-byte hash of its id and generation.
    pub name: u32,
    /// The incarnation in which the member is alive.
    pub incarnation: u64,
}

impl Item<'_> for Notice {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { name: reader.u32()?, incarnation: reader.varint()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.name)?;
        writer.varint(self.incarnation)
    }
}

impl Item<'_> for u32 {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.u32()
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(*self)
    }
}

impl Item<'_> for NodeId {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.id()
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.id(*self)
    }
}

/// A digest of the member table, with one hash for each of 2^`log_buckets` buckets.
///
/// Encoding: `log_buckets` (1 byte, at most 8), then 3 bytes for each bucket. A bucket's hash is the low 3 bytes of the
/// sum of its live members' hashes; see [`super::ClusterKey::member`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableDigest<'a> {
    /// The binary logarithm of the number of buckets, 0 to 8.
    pub log_buckets: u8,
    /// Three bytes for each bucket.
    pub hashes: &'a [u8],
}

impl<'a> TableDigest<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let log_buckets = reader.u8()?;
        if log_buckets > 8 {
            return Err(DecodeError::OutOfRange);
        }
        Ok(Self { log_buckets, hashes: reader.bytes(3 << log_buckets)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(self.log_buckets)?;
        writer.bytes(self.hashes)
    }
}

/// The records of all live members whose position in the member table is within a range; see
/// [`super::ClusterKey::position`].
///
/// Encoding: `answer` (1 byte), first and last position (4 bytes each), records.
#[derive(Clone, Copy, Debug)]
pub struct TablePage<'a, P> {
    /// Whether the receiver should respond with any of its records in this range that are missing from the page or
    /// newer than the page's version.
    pub answer: bool,
    /// The start of the range of id hashes (positions) that this page covers.
    pub first: u32,
    /// The end of the range of id hashes, inclusive.
    pub last: u32,
    /// The live members in the range.
    pub records: List<'a, Record<P>>,
}

impl<'a, P: Peer> TablePage<'a, P> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let answer = reader.flag()?;
        let (first, last) = (reader.u32()?, reader.u32()?);
        if first > last {
            return Err(DecodeError::OutOfRange);
        }
        Ok(Self { answer, first, last, records: List::read(reader)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u8(u8::from(self.answer))?;
        writer.u32(self.first)?;
        writer.u32(self.last)?;
        self.records.write(writer)
    }
}

/// A member's metadata, transport hints and zone.
///
/// Encoding: id, generation (varint), version (varint), and then three length-prefixed fields: metadata (at most 512
/// bytes), hints (at most 256 bytes) and zone (at most 32 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Profile<'a> {
    /// The member that the profile describes.
    pub member: Identity,
    /// The profile's version, as in [`Record::profile`].
    pub version: u64,
    /// Application-defined metadata.
    pub metadata: &'a [u8],
    /// Transport-specific data, such as additional addresses.
    pub hints: &'a [u8],
    /// The name of the member's zone, or empty.
    pub zone: &'a [u8],
}

impl<'a> Item<'a> for Profile<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self {
            member: Identity::read(reader)?,
            version: reader.varint()?,
            metadata: reader.blob(512)?,
            hints: reader.blob(256)?,
            zone: reader.blob(32)?,
        })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.member.write(writer)?;
        writer.varint(self.version)?;
        writer.blob(self.metadata)?;
        writer.blob(self.hints)?;
        writer.blob(self.zone)
    }
}
