//! Wire encoding of a broadcast message.
//!
//! A message is a header followed by one of three bodies. Fields in brackets are present only if their flag is set.
//!
//! ```text
//! header:          origin | sequence number | flags (1 byte) | [age (2 bytes)]
//!
//! content body:    [TTL] | [key] | [dependencies] | hop count | topic | payload
//! withdrawn body:  offset back to the sequence number that this message cancels, or 0
//! omitted body:    topic hash (4 bytes)
//! ```

use super::Writer;
use super::broadcast::{ShortId, TopicHash};
use super::codec::{DecodeError, Item, NoSpace, Reader};
use crate::identity::Identity;

/// The priority class of a broadcast message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// The message is also pushed immediately over links outside the tree, which lowers latency but sends more
    /// duplicates.
    Urgent,
    /// The message is forwarded along the broadcast tree.
    #[default]
    Normal,
    /// The message is forwarded along the tree only when no other messages are queued for the link.
    Bulk,
}

impl Class {
    /// All classes, from highest to lowest priority.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Normal, Self::Bulk];
}

/// Mask for the class bits in the flags byte.
const CLASS: u8 = 0x03;
/// Flag: the message is ordered, and must be delivered after its dependencies.
const ORDERED: u8 = 0x04;
/// Flag: the payload is sent separately in parts.
const IN_PARTS: u8 = 0x08;
/// Flag: the message must not be delivered. Either it has expired, been replaced or been cancelled, or its only purpose
/// is to cancel another message.
const WITHDRAWN: u8 = 0x10;
/// Flag combination: the content is omitted.
const LEFT_OUT: u8 = WITHDRAWN | IN_PARTS;
/// Flag: the message has a key.
const KEYED: u8 = 0x20;
/// Flag: the message has a TTL.
const EXPIRES: u8 = 0x40;
/// Flag: the age field is present.
const AGED: u8 = 0x80;

/// Maximum length of a topic in bytes.
pub const MAX_TOPIC: usize = 255;
/// Maximum length of a message's key in bytes.
pub const MAX_MESSAGE_KEY: usize = 64;
/// Maximum number of messages from other publishers that an ordered message can depend on.
pub const MAX_AFTER: usize = 8;

/// A broadcast message.
///
/// Encoding: origin (id, generation as a varint), sequence number (varint, from 1), flags (1 byte), age (2 bytes, only
/// with flag 128), body. The low two bits of the flags are the class (0 urgent, 1 normal, 2 bulk), and the others
/// indicate which fields are present.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a, O = Identity> {
    /// The member that published the message.
    pub origin: O,
    /// The sequence number within this generation of the origin.
    pub sequence: u64,
    /// The priority class.
    pub class: Class,
    /// The age in tenths of a second, or 0 for a newly published message.
    pub age: u16,
    /// The content, or the reason why there is none.
    pub body: Body<'a>,
}

/// A message pushed to a neighbour. It is encoded like [`Message`], except that the origin is a short name (4 bytes,
/// [`super::ClusterKey::short`]).
pub type Pushed<'a> = Message<'a, u32>;

/// The body of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Body<'a> {
    /// Content to deliver.
    Content(Content<'a>),
    /// The message has no content (flag 16). Either it has expired, been replaced or been cancelled, or its only
    /// purpose is to cancel another message.
    Withdrawn {
        /// Identifies the message that this one cancels, as an offset back from this message's sequence number, or 0 if
        /// it cancels none. It is encoded as a varint, and is less than the sequence number.
        back: u64,
    },
    /// The content is omitted (flags 16 and 8), because the receiver does not appear to subscribe to the topic. The
    /// receiver can still request it.
    LeftOut {
        /// The hash of the topic (4 bytes).
        topic: TopicHash,
    },
}

/// The content of a message.
///
/// Encoding, in order:
///
/// - the TTL (varint, below 2^32), only with flag 64;
/// - the key (length-prefixed, 1 to 64 bytes), only with flag 32;
/// - the dependencies (`order`), only with flag 4;
/// - the hop count (varint, below 2^32);
/// - the topic (length-prefixed, at most 255 bytes);
/// - the payload (length-prefixed).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Content<'a> {
    /// Milliseconds until the message expires, or 0 if it does not.
    pub expires: u32,
    /// The key, or empty for none. A keyed message replaces older ones with the same origin, topic and key.
    pub key: &'a [u8],
    /// The messages that must be delivered before this one.
    pub order: Option<Order<'a>>,
    /// Number of hops so far, including this one.
    pub hops: u32,
    /// The topic.
    pub topic: &'a [u8],
    /// Whether the payload is a [`Manifest`](super::bulk::Manifest) instead of the application's data.
    pub in_parts: bool,
    /// The application's payload.
    pub payload: &'a [u8],
}

/// The dependencies of an ordered message, which must be delivered before it.
///
/// Encoding: `previous` (varint, below the message's sequence number), then a length-prefixed list of at most 8
/// [`ShortId`]s.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Order<'a> {
    /// This message's sequence number minus that of the origin's previous ordered message, or 0 if there is none.
    pub previous: u64,
    /// The messages from other publishers that this one depends on, as at most [`MAX_AFTER`] short ids of 4 bytes each.
    pub after: &'a [u8],
}

impl Order<'_> {
    /// Returns the dependencies on messages from other origins.
    pub fn after(&self) -> impl Iterator<Item = ShortId> {
        self.after.as_chunks().0.iter().map(|id| ShortId(u32::from_be_bytes(*id)))
    }
}

impl<'a, O> Message<'a, O> {
    /// Creates a message for its first hop.
    pub fn new(origin: O, sequence: u64, class: Class, topic: &'a [u8], payload: &'a [u8]) -> Self {
        let content = Content { hops: 1, topic, payload, ..Content::default() };
        Self { origin, sequence, class, age: 0, body: Body::Content(content) }
    }

    /// Returns the payload, which is empty if the message was withdrawn or its content was omitted.
    pub fn payload(&self) -> &'a [u8] {
        match self.body {
            Body::Content(content) => content.payload,
            Body::Withdrawn { .. } | Body::LeftOut { .. } => &[],
        }
    }

    /// Decodes the fields that follow the origin.
    pub(super) fn read_of(origin: O, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let sequence = sequence(reader)?;
        let flags = reader.u8()?;
        let class = Class::ALL.get(usize::from(flags & CLASS)).copied().ok_or(DecodeError::OutOfRange)?;
        let age = if flags & AGED == 0 { 0 } else { not_zero(reader.u16()?)? };
        let body = if flags & WITHDRAWN == 0 {
            Body::Content(Content::read(flags, sequence, reader)?)
        } else if flags & (EXPIRES | KEYED | ORDERED) != 0 {
            return Err(DecodeError::NonCanonical);
        } else if flags & IN_PARTS == 0 {
            Body::Withdrawn { back: below(sequence, reader)? }
        } else {
            Body::LeftOut { topic: TopicHash::read(reader)? }
        };
        Ok(Self { origin, sequence, class, age, body })
    }
}

impl<'a> Content<'a> {
    fn read(flags: u8, sequence: u64, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let expires = if flags & EXPIRES == 0 { 0 } else { not_zero(u32_varint(reader)?)? };
        let key = if flags & KEYED == 0 { &[] } else { reader.blob(MAX_MESSAGE_KEY)? };
        if flags & KEYED != 0 && key.is_empty() {
            return Err(DecodeError::NonCanonical);
        }
        let order = if flags & ORDERED == 0 { None } else { Some(Order::read(sequence, reader)?) };
        Ok(Self {
            expires,
            key,
            order,
            in_parts: flags & IN_PARTS != 0,
            hops: u32_varint(reader)?,
            topic: reader.blob(MAX_TOPIC)?,
            payload: reader.blob(usize::MAX)?,
        })
    }

    fn flags(&self) -> u8 {
        let flag = |set: bool, flag| if set { flag } else { 0 };
        let kept = flag(self.expires > 0, EXPIRES) | flag(!self.key.is_empty(), KEYED);
        kept | flag(self.order.is_some(), ORDERED) | flag(self.in_parts, IN_PARTS)
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        if self.expires > 0 {
            writer.varint(u64::from(self.expires))?;
        }
        if !self.key.is_empty() {
            writer.blob(self.key)?;
        }
        if let Some(order) = &self.order {
            writer.varint(order.previous)?;
            writer.blob(order.after)?;
        }
        writer.varint(u64::from(self.hops))?;
        writer.blob(self.topic)?;
        writer.blob(self.payload)
    }
}

impl<'a> Order<'a> {
    fn read(sequence: u64, reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let order = Self { previous: below(sequence, reader)?, after: reader.blob(4 * MAX_AFTER)? };
        if order.after.len().is_multiple_of(4) { Ok(order) } else { Err(DecodeError::OutOfRange) }
    }
}

impl<'a, O: Item<'a>> Item<'a> for Message<'a, O> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Self::read_of(O::read(reader)?, reader)
    }

    fn write(&self, writer: &mut Writer<'_>) -> Result<(), NoSpace> {
        self.origin.write(writer)?;
        writer.varint(self.sequence)?;
        let aged = if self.age == 0 { 0 } else { AGED };
        let body = match &self.body {
            Body::Content(content) => content.flags(),
            Body::Withdrawn { .. } => WITHDRAWN,
            Body::LeftOut { .. } => LEFT_OUT,
        };
        writer.u8(self.class as u8 | aged | body)?;
        if self.age > 0 {
            writer.bytes(&self.age.to_be_bytes())?;
        }
        match &self.body {
            Body::Content(content) => content.write(writer),
            Body::Withdrawn { back } => writer.varint(*back),
            Body::LeftOut { topic } => topic.write(writer),
        }
    }
}

fn u32_varint(reader: &mut Reader<'_>) -> Result<u32, DecodeError> {
    u32::try_from(reader.varint()?).map_err(|_| DecodeError::OutOfRange)
}

/// Reads a backward offset from `sequence`. The resulting sequence number must be at least 1.
fn below(sequence: u64, reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let back = reader.varint()?;
    if back < sequence { Ok(back) } else { Err(DecodeError::OutOfRange) }
}

/// Rejects zero, because the canonical encoding omits the field in that case.
fn not_zero<T: Default + PartialEq>(value: T) -> Result<T, DecodeError> {
    if value == T::default() { Err(DecodeError::NonCanonical) } else { Ok(value) }
}

/// Reads a sequence number, which must not be zero.
pub(super) fn sequence(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    match reader.varint()? {
        0 => Err(DecodeError::OutOfRange),
        sequence => Ok(sequence),
    }
}
