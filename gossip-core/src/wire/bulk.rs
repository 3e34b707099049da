//! Sections for transferring *bodies*: broadcast payloads that are too large for a datagram and are split into parts.

use alloc::vec::Vec;
use core::ops::Range;

use gossip_collections::varint;

use super::broadcast::ShortId;
use super::codec::{DecodeError, Item, List, NoSpace, Reader};
use super::{ClusterKey, Writer, tag};

/// Maximum number of parts into which a large payload can be split.
pub const MAX_PARTS: u32 = 1 << 20;

/// A decoded section of the bulk transfer protocol.
#[derive(Clone, Copy, Debug)]
pub enum Section<'a> {
    /// See [`tag::BODY_WANT`].
    Want(List<'a, ShortId>),
    /// See [`tag::BODY_HAVE`].
    Have(Have<'a>),
    /// See [`tag::BODY_GET`].
    Get(Get<'a>),
    /// See [`tag::BODY_PART`].
    Part(Part<'a>),
}

impl<'a> Section<'a> {
    #[cfg(feature = "broadcast")]
    #[cfg_attr(feature = "fast", inline(always))]
    pub(super) fn read(tag: u8, reader: &mut Reader<'a>) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match tag {
            tag::BODY_WANT => Self::Want(List::read(reader)?),
            tag::BODY_HAVE => Self::Have(Have::read(reader)?),
            tag::BODY_GET => Self::Get(Get::read(reader)?),
            tag::BODY_PART => Self::Part(Part::read(reader)?),
            _ => return Ok(None),
        }))
    }

    /// The section's tag.
    pub fn tag(&self) -> u8 {
        match self {
            Self::Want(_) => tag::BODY_WANT,
            Self::Have(_) => tag::BODY_HAVE,
            Self::Get(_) => tag::BODY_GET,
            Self::Part(_) => tag::BODY_PART,
        }
    }

    /// Writes the section's body.
    pub fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        match self {
            Self::Want(bodies) => bodies.write(writer),
            Self::Have(have) => have.write(writer),
            Self::Get(get) => get.write(writer),
            Self::Part(part) => part.write(writer),
        }
    }
}

/// Describes a large payload. The broadcast message carries this manifest instead of the payload.
///
/// Encoding: payload length (varint, 1 to 2^32 - 1), part length (varint, 64 to 65 535), payload checksum (8 bytes,
/// [`super::ClusterKey::body`]). A payload has at most 2^20 parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The length of the payload, in bytes.
    pub len: u32,
    /// The length of every part except the last, in bytes.
    pub part: u16,
    /// The payload's checksum.
    pub check: u64,
}

impl Manifest {
    /// Minimum length of a part in bytes.
    pub const MIN_PART: u16 = 64;

    /// Creates the manifest for splitting `payload` (1 to 2^32 - 1 bytes) into parts of `part` bytes.
    pub fn of(key: &ClusterKey, part: u16, payload: &[u8]) -> Self {
        Self { len: payload.len() as u32, part, check: key.body(payload) }
    }

    /// The encoded manifest.
    pub fn encode(&self) -> Vec<u8> {
        let lens = [self.len.into(), self.part.into()];
        let mut bytes: Vec<u8> = lens.into_iter().flat_map(varint::encode).collect();
        bytes.extend_from_slice(&self.check.to_be_bytes());
        bytes
    }

    /// Number of parts.
    pub fn parts(&self) -> u32 {
        self.len.div_ceil(u32::from(self.part))
    }

    /// Decodes a manifest, which must span all of `bytes`.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::plain(bytes);
        let manifest = Self::read(&mut reader)?;
        if reader.is_empty() { Ok(manifest) } else { Err(DecodeError::TrailingBytes) }
    }
}

impl Item<'_> for Manifest {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let len = u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
        let part = u16::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
        let manifest = Self { len, part, check: reader.u64()? };
        let fits = len > 0 && part >= Self::MIN_PART && manifest.parts() <= MAX_PARTS;
        if fits { Ok(manifest) } else { Err(DecodeError::OutOfRange) }
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(u64::from(self.len))?;
        writer.varint(u64::from(self.part))?;
        writer.u64(self.check)
    }
}

/// A range of consecutive parts, run-length encoded as two varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// Number of parts skipped since the previous run.
    pub gap: u32,
    /// The length of the run minus one.
    pub more: u32,
}

impl Item<'_> for Run {
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut number = || reader.varint().and_then(|n| u32::try_from(n).map_err(|_| DecodeError::OutOfRange));
        Ok(Self { gap: number()?, more: number()? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        writer.varint(u64::from(self.gap))?;
        writer.varint(u64::from(self.more))
    }
}

/// Run-length encodes part numbers, which must be in ascending order.
pub fn runs(parts: impl Iterator<Item = u32>) -> impl Iterator<Item = Run> {
    let mut parts = parts.peekable();
    let mut next = 0;
    core::iter::from_fn(move || {
        let first = parts.next()?;
        let mut last = first;
        while parts.next_if_eq(&(last + 1)).is_some() {
            last += 1;
        }
        let run = Run { gap: first - next, more: last - first };
        next = last + 1;
        Some(run)
    })
}

/// Converts runs into ranges of part numbers, stopping at the first run that extends beyond [`MAX_PARTS`].
fn ranges<'a>(runs: List<'a, Run>) -> impl Iterator<Item = Range<u32>> + use<'a> {
    let mut next = 0_u32;
    runs.iter().map_while(move |run| {
        let first = next.checked_add(run.gap)?;
        next = first.checked_add(run.more)?.checked_add(1).filter(|next| *next <= MAX_PARTS)?;
        Some(first..next)
    })
}

/// Advertises which parts of a large payload the sender has.
///
/// Encoding: the message's short id (4 bytes), then a kind (1 byte) and the parts:
///
/// - Kind 0: a list of runs. An empty list means that the sender has no parts and will not fetch any.
/// - Kind 1: the first part number (varint, a multiple of 8) and a bitmap.
#[derive(Clone, Copy, Debug)]
pub struct Have<'a> {
    /// The message's short id.
    pub body: ShortId,
    /// The parts that the sender has.
    pub held: Held<'a>,
}

/// The two encodings of a set of parts.
#[derive(Clone, Copy, Debug)]
pub enum Held<'a> {
    /// A run-length encoded set.
    Runs(List<'a, Run>),
    /// A bitmap with one bit per part.
    Bits {
        /// The part number that the first bit represents.
        first: u32,
        /// The bitmap, least significant bit first.
        bits: &'a [u8],
    },
}

impl<'a> Have<'a> {
    /// Returns the parts as ranges in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u32>> + use<'a> {
        let (runs, bits) = match self.held {
            Held::Runs(runs) => (Some(ranges(runs)), None),
            Held::Bits { first, bits } => {
                let each = bits.iter().enumerate().flat_map(|(at, byte)| {
                    (0..8).filter(move |bit| byte >> bit & 1 == 1).map(move |bit| 8 * at as u32 + bit)
                });
                (None, Some(each.map(move |at| first + at..first + at + 1)))
            }
        };
        runs.into_iter().flatten().chain(bits.into_iter().flatten())
    }

    /// Whether the sender has no parts of the payload.
    pub fn is_nothing(&self) -> bool {
        matches!(self.held, Held::Runs(runs) if runs.iter().next().is_none())
    }
}

impl<'a> Item<'a> for Have<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let body = ShortId::read(reader)?;
        let held = if reader.flag()? {
            let first = u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
            if first % 8 != 0 || first >= MAX_PARTS {
                return Err(DecodeError::OutOfRange);
            }
            Held::Bits { first, bits: reader.bytes(reader.rest().len())? }
        } else {
            Held::Runs(List::read(reader)?)
        };
        Ok(Self { body, held })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.body.write(writer)?;
        match self.held {
            Held::Runs(runs) => {
                writer.u8(0)?;
                runs.write(writer)
            }
            Held::Bits { first, bits } => {
                writer.u8(1)?;
                writer.varint(u64::from(first))?;
                writer.bytes(bits)
            }
        }
    }
}

/// A request for parts of a large payload. Encoding: the message's short id (4 bytes), then a list of runs (ranges of
/// part numbers).
#[derive(Clone, Copy, Debug)]
pub struct Get<'a> {
    /// The message's short id.
    pub body: ShortId,
    /// The requested parts.
    pub runs: List<'a, Run>,
}

impl<'a> Get<'a> {
    /// Returns the requested part numbers in ascending order.
    pub fn parts(&self) -> impl Iterator<Item = u32> + use<'a> {
        ranges(self.runs).flatten()
    }
}

impl<'a> Item<'a> for Get<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { body: ShortId::read(reader)?, runs: List::read(reader)? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.body.write(writer)?;
        self.runs.write(writer)
    }
}

/// One part of a large payload.
///
/// Encoding: the message's short id (4 bytes), part number (varint), send time (2 bytes), and the data, which extends
/// to the end of the section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The message's short id.
    pub body: ShortId,
    /// The zero-based part number.
    pub number: u32,
    /// The send time on the sender's clock, in units of 64 microseconds, modulo 2^16.
    pub sent: u16,
    /// The part's data.
    pub bytes: &'a [u8],
}

impl<'a> Item<'a> for Part<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let body = ShortId::read(reader)?;
        let number = u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)?;
        if number >= MAX_PARTS {
            return Err(DecodeError::OutOfRange);
        }
        let sent = reader.u16()?;
        Ok(Self { body, number, sent, bytes: reader.bytes(reader.rest().len())? })
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.body.write(writer)?;
        writer.varint(u64::from(self.number))?;
        writer.bytes(&self.sent.to_be_bytes())?;
        writer.bytes(self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_numbers_are_run_length_encoded() {
        let ascending = [0, 1, 2, 7, 9, 10, 500_000];
        let mut bytes = Vec::new();
        for run in runs(ascending.into_iter()) {
            bytes.extend([run.gap, run.more].map(|number| {
                assert!(number < 0x80 || number == 499_989);
                number
            }));
        }
        assert_eq!(bytes, [0, 2, 4, 0, 1, 1, 499_989, 0]);
    }

    #[test]
    fn ranges_stop_at_the_maximum_part_number() {
        let body = [0, 3, 0xff, 0xff, 0xff, 0xff, 0x0f, 0xff, 0xff, 0xff, 0xff, 0x0f];
        let runs = List::read(&mut Reader::plain(&body)).unwrap();
        assert_eq!(ranges(runs).flatten().collect::<Vec<_>>(), [0, 1, 2, 3]);
    }

    #[test]
    fn manifest_rejects_invalid_lengths() {
        let manifest = |len: &[u8], part: &[u8]| Manifest::decode(&[len, part, &[0; 8]].concat());
        assert!(manifest(&[100], &[64]).is_ok());
        assert_eq!(manifest(&[0], &[64]), Err(DecodeError::OutOfRange));
        assert_eq!(manifest(&[100], &[63]), Err(DecodeError::OutOfRange));
        assert_eq!(manifest(&[0xff, 0xff, 0xff, 0xff, 0x0f], &[64]), Err(DecodeError::OutOfRange));
    }
}
