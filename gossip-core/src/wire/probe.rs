//! Sections of failure detection: pings, their answers, and suspicions.

use super::Writer;
use super::codec::{DecodeError, Item, NoSpace, Reader};
use crate::identity::{Identity, NodeId};

/// A ping: the fields of [`Probe`], and a promise of the sender's next ping (2 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    /// The fields that a ping has in common with its answer.
    pub probe: Probe,
    /// The time within which the sender pings the receiver again, in hundredths of a second. 0 promises nothing, and
    /// [`Ping::DEAF`] says that the sender does not hear the receiver.
    pub promise: u16,
}

impl Ping {
    /// Value of `promise` of a sender that hears nobody, or lists the receiver as down. Its ping does not show that the
    /// two reach each other.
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

/// The fields of every ping and its answer: number (4 bytes), fingerprint of the sender's member table (4 bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The ping's number, drawn at random so that an outsider cannot answer it.
    pub number: u32,
    /// The low half of the sum of [`super::ClusterKey::member`] over the sender's live members.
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

/// Asks the receiver to probe another member: number (4 bytes), id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingRequest {
    /// Repeated in the [`super::tag::PING_REPLY`].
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

/// The result of an indirect probe: number of the request (4 bytes), a flag (1 byte).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingReply {
    /// The number of the [`PingRequest`].
    pub number: u32,
    /// Whether the target answered. If not, the asker at least learns that this helper is reachable (Lifeguard §IV-A).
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

/// Reports a member that did not answer the sender: id, generation (varint), age and patience (1 byte each).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The suspected member.
    pub suspect: Identity,
    /// The time since the first unanswered ping, in tenths of a second.
    pub age: u8,
    /// How long the suspect may be silent in the sender's view, in tenths of a second.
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
