//! Sections for failure detection: pings, acks, indirect probes and suspicions.

use super::Writer;
use super::codec::{DecodeError, Item, NoSpace, Reader};
use crate::identity::{Identity, NodeId};

/// A ping. Encoding: the fields of [`Probe`], then `promise` (2 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    /// The fields common to pings and acks.
    pub probe: Probe,
    /// The deadline for the sender's next ping to this receiver, in hundredths of a second from now, or 0 if no ping is
    /// scheduled. [`Ping::DEAF`] is a special value.
    pub promise: u16,
}

impl Ping {
    /// A special value of `promise`, which means that the sender is receiving no packets at all, or considers the
    /// receiver down. The receiver must not treat such a ping as evidence of two-way connectivity.
    pub const DEAF: u16 = u16::MAX;
}

impl Item<'_> for Ping {
    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { probe: Probe::read(reader)?, promise: reader.u16()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.probe.write(writer)?;
        writer.bytes(&self.promise.to_be_bytes())
    }
}

/// The fields common to pings and acks. Encoding: ping number (4 bytes), member table fingerprint (4 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The ping number, which is random so that an off-path attacker cannot forge the ack.
    pub number: u32,
    /// The fingerprint of the sender's member table: the low 32 bits of the sum of its live members' hashes. See
    /// [`super::ClusterKey::member`].
    pub fingerprint: u32,
}

impl Probe {
    #[inline]
    pub(crate) fn to_bytes(self) -> [u8; 8] {
        (u64::from(self.number) << 32 | u64::from(self.fingerprint)).to_be_bytes()
    }
}

impl Item<'_> for Probe {
    #[inline]
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { number: reader.u32()?, fingerprint: reader.u32()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.bytes(&self.to_bytes())
    }
}

/// Asks the receiver to probe another member (SWIM's ping-req). Encoding: request id (4 bytes), target id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingRequest {
    /// The request id, which the [`super::tag::PING_REPLY`] echoes.
    pub number: u32,
    /// The member to probe.
    pub target: NodeId,
}

impl Item<'_> for PingRequest {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { number: reader.u32()?, target: reader.id()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.number)?;
        writer.id(self.target)
    }
}

/// The result of an indirect probe. Encoding: request id (4 bytes), `answered` (1 byte).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingReply {
    /// The id of the [`PingRequest`].
    pub number: u32,
    /// Whether the target responded. A negative reply still shows the requester that its own network works (Lifeguard
    /// §IV-A).
    pub answered: bool,
}

impl Item<'_> for PingReply {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { number: reader.u32()?, answered: reader.flag()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.u32(self.number)?;
        writer.u8(u8::from(self.answered))
    }
}

/// Reports that a member did not respond to the sender. Encoding: id, generation (varint), age (1 byte), timeout (1
/// byte).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The suspected member.
    pub suspect: Identity,
    /// The time since the first unanswered ping, in tenths of a second.
    pub age: u8,
    /// The sender's suspicion timeout for this member, in tenths of a second.
    pub patience: u8,
}

impl Item<'_> for Suspicion {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { suspect: Identity::read(reader)?, age: reader.u8()?, patience: reader.u8()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.suspect.write(writer)?;
        writer.u8(self.age)?;
        writer.u8(self.patience)
    }
}
