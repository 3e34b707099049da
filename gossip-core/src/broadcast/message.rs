//! Messages, their ids, and the options for sending them.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::time::Duration;

use bytes::Bytes;
use gossip_collections::SmallVec;

use crate::identity::{Identity, NodeId};
use crate::time::Instant;
use crate::wire::broadcast::{Body, Class, Content, Order, ShortId, TopicHash};

/// A message's position in the history, assigned in order of arrival. It stays valid until the message is evicted.
pub(crate) type HistoryIndex = u64;

/// Uniquely identifies a message. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    /// The member that sent the message.
    pub origin: NodeId,
    /// The generation of that member when it sent the message.
    pub generation: u64,
    /// The sequence number within that generation, starting at 1.
    pub sequence: u64,
}

impl MessageId {
    /// The member that sent the message, with its generation.
    pub(crate) fn origin(&self) -> Identity {
        Identity::new(self.origin, self.generation)
    }

    pub(crate) fn new(origin: Identity, sequence: u64) -> Self {
        Self { origin: origin.id, generation: origin.generation, sequence }
    }
}

/// A delivered message. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The unique id.
    pub id: MessageId,
    /// The priority class.
    pub class: Class,
    /// Number of hops from the origin to this node. It is 1 for a message received directly from its origin.
    pub hops: u32,
    /// Whether `body` holds only a manifest, which describes a large payload that is transferred separately.
    in_parts: bool,
    /// The distance in sequence numbers to the origin's previous ordered message, or 0 if there is none. `None` for an
    /// unordered message.
    previous: Option<u64>,
    topic_len: u8,
    key_len: u8,
    after_len: u8,
    body: Storage,
}

/// A message's header and payload. The header contains the topic, the key and the short ids of its causal dependencies.
#[derive(Clone, Debug)]
enum Storage {
    /// The header and payload share one allocation. Used for a message that fits into a datagram.
    Joined(Arc<[u8]>),
    /// The payload stays in the publisher's buffer or the reassembly buffer, which avoids a copy.
    Apart(Arc<(Box<[u8]>, Bytes)>),
}

// Keep this type small, because the history holds many messages.
const _: () = assert!(size_of::<Storage>() == size_of::<Arc<[u8]>>());

impl Storage {
    fn joined(pieces: [&[u8]; 4]) -> Self {
        // The length of this iterator is known exactly, so `collect` allocates once.
        let mut all: Arc<[u8]> = core::iter::repeat_n(0, pieces.iter().map(|piece| piece.len()).sum()).collect();
        let mut rest = Arc::get_mut(&mut all).unwrap_or_default();
        for piece in pieces {
            let Some((header, tail)) = rest.split_at_mut_checked(piece.len()) else { break };
            header.copy_from_slice(piece);
            rest = tail;
        }
        Self::Joined(all)
    }

    fn chunks(&self) -> [&[u8]; 2] {
        match self {
            Self::Joined(both) => [both, &[]],
            Self::Apart(apart) => [&apart.0, &apart.1],
        }
    }

    fn len(&self) -> usize {
        let [first, second] = self.chunks();
        first.len() + second.len()
    }
}

impl PartialEq for Storage {
    fn eq(&self, other: &Self) -> bool {
        self.chunks().into_iter().flatten().eq(other.chunks().into_iter().flatten())
    }
}

impl Eq for Storage {}

impl Message {
    pub(crate) fn new(id: MessageId, class: Class, content: &Content<'_>) -> Self {
        let Content { key, order, hops, in_parts, topic, payload, .. } = *content;
        let after = order.map_or(&[][..], |order| order.after);
        let body = Storage::joined([topic, key, after, payload]);
        let [topic_len, key_len, after_len] = [topic, key, after].map(|part| part.len() as u8);
        let previous = order.map(|order| order.previous);
        Self { id, class, hops, in_parts, previous, topic_len, key_len, after_len, body }
    }

    /// The topic.
    #[cfg_attr(feature = "fast", inline)]
    pub fn topic(&self) -> &[u8] {
        self.parts().0
    }

    /// The replacement key, if the sender set one. See [`SendOptions::key`].
    pub fn key(&self) -> Option<&[u8]> {
        Some(self.parts().1).filter(|key| !key.is_empty())
    }

    /// The payload.
    #[cfg_attr(feature = "fast", inline)]
    pub fn payload(&self) -> &[u8] {
        self.parts().3
    }

    /// Returns the payload as [`Bytes`] without copying it.
    pub fn payload_bytes(&self) -> Bytes {
        match &self.body {
            Storage::Joined(both) => Bytes::from_owner(Arc::clone(both)).slice(self.header_len()..),
            Storage::Apart(apart) => apart.1.clone(),
        }
    }

    #[cfg_attr(feature = "fast", inline)]
    fn header_len(&self) -> usize {
        usize::from(self.topic_len) + usize::from(self.key_len) + usize::from(self.after_len)
    }

    /// Splits the body into topic, key, dependencies and payload. The first three are each at most 255 bytes long.
    #[cfg_attr(feature = "fast", inline)]
    fn parts(&self) -> (&[u8], &[u8], &[u8], &[u8]) {
        let (header, payload) = match &self.body {
            Storage::Joined(both) => both.split_at(self.header_len()),
            Storage::Apart(apart) => (&*apart.0, &*apart.1),
        };
        let (topic, rest) = header.split_at(usize::from(self.topic_len));
        let (key, after) = rest.split_at(usize::from(self.key_len));
        (topic, key, after, payload)
    }

    /// Whether the payload is sent in parts, and this message has only its manifest.
    pub(crate) fn is_in_parts(&self) -> bool {
        self.in_parts
    }

    /// Returns a copy of the message with the manifest replaced by the payload.
    pub(crate) fn with_payload(&self, payload: Bytes) -> Self {
        let header = self.body.chunks()[0][..self.header_len()].into();
        let body = Storage::Apart(Arc::new((header, payload)));
        Self { in_parts: false, body, ..self.clone() }
    }

    /// Returns the messages that must be delivered first: the origin's previous ordered message, and any explicit
    /// dependencies.
    pub(crate) fn order(&self) -> Option<(Option<MessageId>, impl Iterator<Item = ShortId> + use<>)> {
        let previous = self.previous?;
        let after: SmallVec<ShortId, 1> = Order { previous, after: self.parts().2 }.after().collect();
        let before = MessageId { sequence: self.id.sequence.saturating_sub(previous), ..self.id };
        Some(((previous > 0).then_some(before), after.into_iter()))
    }

    /// Returns the combined length in bytes of the topic, the key, the ids of the dependencies and the payload.
    pub(crate) fn len(&self) -> usize {
        self.body.len()
    }

    /// Converts the message for the next hop. It expires in `expires` milliseconds, or never if that is 0.
    pub(crate) fn to_wire(&self, expires: u32) -> Content<'_> {
        let (topic, key, after, payload) = self.parts();
        let order = self.previous.map(|previous| Order { previous, after });
        let (hops, in_parts) = (self.hops.saturating_add(1), self.in_parts);
        Content { expires, key, order, hops, in_parts, topic, payload }
    }
}

/// A message as stored in the history, with or without its content.
#[derive(Clone, Debug)]
pub(crate) enum StoredMessage {
    /// The message, and when it expires.
    Content(Message, Option<Instant>),
    /// An entry without content. If `back` is 0, the message has expired or been replaced or cancelled. Otherwise the
    /// entry is a cancellation, and `back` is the distance in sequence numbers to the message that it cancels.
    Withdrawn { id: MessageId, class: Class, back: u64 },
    /// The sender omitted the content, because it knew of no subscriber to the topic at or beyond this node.
    LeftOut { id: MessageId, class: Class, topic: TopicHash },
}

impl StoredMessage {
    /// Creates the entry for a newly received message.
    pub(crate) fn new(now: Instant, id: MessageId, class: Class, body: &Body<'_>) -> Self {
        match body {
            Body::Content(content) => {
                let expires_at = (content.expires > 0).then(|| now + Duration::from_millis(content.expires.into()));
                Self::Content(Message::new(id, class, content), expires_at)
            }
            Body::Withdrawn { back } => Self::Withdrawn { id, class, back: *back },
            Body::LeftOut { topic } => Self::LeftOut { id, class, topic: *topic },
        }
    }

    pub(crate) fn id(&self) -> MessageId {
        match self {
            Self::Content(message, _) => message.id,
            Self::Withdrawn { id, .. } | Self::LeftOut { id, .. } => *id,
        }
    }

    /// Whether this is an application message. Withdrawn messages do not count, nor do those on reserved topics, which
    /// begin with a zero byte. A message whose content was omitted by topic filtering does count.
    pub(crate) fn is_for_application(&self) -> bool {
        match self {
            Self::Content(message, _) => message.topic().first() != Some(&0),
            Self::LeftOut { .. } => true,
            Self::Withdrawn { .. } => false,
        }
    }

    /// Like [`Self::is_for_application`], but returns false for messages that higher layers send for their own
    /// purposes, such as queries.
    pub(crate) fn is_for_subscribers(&self) -> bool {
        let is_of_layer = |message: &Message| message.topic().starts_with(crate::reserved::topic::PREFIX);
        self.is_for_application() && !matches!(self, Self::Content(message, _) if is_of_layer(message))
    }

    pub(crate) fn is_omitted(&self) -> bool {
        matches!(self, Self::LeftOut { .. })
    }

    pub(crate) fn class(&self) -> Class {
        match self {
            Self::Content(message, _) => message.class,
            Self::Withdrawn { class, .. } | Self::LeftOut { class, .. } => *class,
        }
    }

    /// Converts the entry for the next hop, with its remaining TTL. An expired message is sent as withdrawn.
    pub(crate) fn to_wire(&self, now: Instant) -> Body<'_> {
        match self {
            Self::Content(message, expires_at) => {
                match expires_at.map_or(0, |expires_at| millis_until(now, expires_at)) {
                    0 if expires_at.is_some() => Body::Withdrawn { back: 0 },
                    expires => Body::Content(message.to_wire(expires)),
                }
            }
            Self::Withdrawn { back, .. } => Body::Withdrawn { back: *back },
            Self::LeftOut { topic, .. } => Body::LeftOut { topic: *topic },
        }
    }
}

/// Milliseconds from `now` to `until`.
fn millis_until(now: Instant, until: Instant) -> u32 {
    u32::try_from(until.since(now).as_millis()).unwrap_or(u32::MAX)
}

/// Options for publishing a message.
///
/// Chain the builder methods, as in
/// `SendOptions::new().class(Class::Urgent).key(b"load")`, or convert from a [`Class`].
#[derive(Clone, Copy, Debug, Default)]
pub struct SendOptions<'a> {
    pub(crate) class: Class,
    pub(crate) expires: Option<Duration>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) ordered: bool,
    pub(crate) after: &'a [MessageId],
}

impl<'a> SendOptions<'a> {
    /// Returns the default options: [`Class::Normal`], unordered, with no expiry and no replacement key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the priority class.
    pub fn class(self, class: Class) -> Self {
        Self { class, ..self }
    }

    /// Sets the message's time to live (TTL), after which members no longer deliver it.
    ///
    /// The TTL is clamped to between 1 and 2^32 - 1 milliseconds. Network transit time does not count towards it.
    pub fn expires(self, after: Duration) -> Self {
        Self { expires: Some(after), ..self }
    }

    /// Sets a replacement key of 1 to 64 bytes. The message supersedes this node's earlier messages with the same topic
    /// and key: members stop relaying them, and discard them if they arrive late.
    pub fn key(self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self { key: Some(key.as_ref()), ..self }
    }

    /// Requests FIFO ordering: every member delivers the message after this node's earlier ordered messages.
    ///
    /// If no peer supplies an earlier message, the member skips it after at least `broadcast.ordered_wait`, and reports
    /// an [`Event::Gap`](crate::Event::Gap).
    pub fn ordered(self) -> Self {
        Self { ordered: true, ..self }
    }

    /// Requests causal ordering: like [`Self::ordered`], but the message is also delivered after the given messages.
    ///
    /// You can list up to 8 messages from any members. Those that have left this node's history are ignored. If a
    /// dependency is sent in parts, members wait only for its manifest.
    pub fn after(self, after: &'a [MessageId]) -> Self {
        Self { ordered: true, after, ..self }
    }
}

impl SendOptions<'_> {
    /// Maximum number of bytes that the options add to a message.
    pub(crate) fn wire_len(&self) -> usize {
        // Ordering takes a varint, a length byte and the short ids. The expiry takes a varint below 2^32, and the key
        // takes a length byte and the key itself.
        let order = if self.ordered { 10 + 1 + 4 * self.after.len() } else { 0 };
        self.expires.map_or(0, |_| 5) + self.key.map_or(0, |key| 1 + key.len()) + order
    }

    /// The TTL in milliseconds as encoded on the wire, where 0 means no expiry.
    pub(crate) fn expires_ms(&self) -> u32 {
        self.expires.map_or(0, |life| u32::try_from(life.as_millis()).unwrap_or(u32::MAX).max(1))
    }
}

impl From<Class> for SendOptions<'_> {
    fn from(class: Class) -> Self {
        Self::new().class(class)
    }
}
