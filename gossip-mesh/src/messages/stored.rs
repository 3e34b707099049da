//! A message as the queues and the list of recent messages hold it.

use bytes::Bytes;
use gossip_core::Instant;
use gossip_core::broadcast::{self, MessageId};

/// Size of a kept message besides its topic and payload, in bytes.
pub(super) const MESSAGE_OVERHEAD_BYTES: usize = 96;

/// A message that was received or sent here. Creating or cloning one allocates nothing.
#[derive(Clone, Debug)]
pub struct StoredMessage {
    pub(crate) sent: Instant,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Received(broadcast::Message),
    Own { id: MessageId, topic: Bytes, payload: Bytes },
}

impl StoredMessage {
    pub(crate) fn received(sent: Instant, message: broadcast::Message) -> Self {
        Self { sent, content: Content::Received(message) }
    }

    pub(crate) fn own(sent: Instant, id: MessageId, topic: Bytes, payload: Bytes) -> Self {
        Self { sent, content: Content::Own { id, topic, payload } }
    }

    /// The unique id.
    pub fn id(&self) -> MessageId {
        match &self.content {
            Content::Received(message) => message.id,
            Content::Own { id, .. } => *id,
        }
    }

    /// The topic.
    pub fn topic(&self) -> &[u8] {
        match &self.content {
            Content::Received(message) => message.topic(),
            Content::Own { topic, .. } => topic,
        }
    }

    /// The payload.
    pub fn payload(&self) -> &[u8] {
        match &self.content {
            Content::Received(message) => message.payload(),
            Content::Own { payload, .. } => payload,
        }
    }

    /// The payload as [`Bytes`], which share the memory of this message.
    pub fn payload_bytes(&self) -> Bytes {
        match &self.content {
            Content::Received(message) => message.payload_bytes(),
            Content::Own { payload, .. } => payload.clone(),
        }
    }

    pub(crate) fn content_len(&self) -> usize {
        self.topic().len() + self.payload().len()
    }

    pub(crate) fn size(&self) -> usize {
        self.content_len() + MESSAGE_OVERHEAD_BYTES
    }
}
