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

    /// Sorts messages with the oldest first. Their times are estimates, so those of one sender follow its numbers.
    pub(crate) fn sorted(mut messages: Vec<Self>) -> Vec<Self> {
        messages.sort_by_key(Self::id);
        for of_sender in messages.chunk_by_mut(|a, b| a.id().origin == b.id().origin) {
            let mut latest = Instant::ZERO;
            for message in of_sender {
                latest = latest.max(message.sent);
                message.sent = latest;
            }
        }
        messages.sort_by_key(|message| message.sent);
        messages
    }

    /// Returns the unique id.
    pub fn id(&self) -> MessageId {
        match &self.content {
            Content::Received(message) => message.id,
            Content::Own { id, .. } => *id,
        }
    }

    /// Returns the estimated time of publication, on this node's clock.
    pub fn sent_at(&self) -> Instant {
        self.sent
    }

    /// Returns the topic.
    pub fn topic(&self) -> &[u8] {
        match &self.content {
            Content::Received(message) => message.topic(),
            Content::Own { topic, .. } => topic,
        }
    }

    /// Returns the payload.
    pub fn payload(&self) -> &[u8] {
        match &self.content {
            Content::Received(message) => message.payload(),
            Content::Own { payload, .. } => payload,
        }
    }

    /// Returns the payload as [`Bytes`], which share the memory of this message.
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

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    #[test]
    fn messages_of_one_sender_keep_its_order_whatever_their_times_say() {
        let message = |(sender, sequence, micros)| {
            let id = MessageId { origin: NodeId::from_name(sender), generation: 1, sequence };
            StoredMessage::own(Instant::from_micros(micros), id, Bytes::new(), Bytes::new())
        };
        let arrived = [("a", 4, 50), ("a", 3, 10), ("b", 9, 30), ("a", 2, 11), ("a", 1, 11)].map(message);

        let sorted = StoredMessage::sorted(arrived.into());
        assert_eq!(sorted.iter().map(|it| it.id().sequence).collect::<Vec<_>>(), [1, 2, 3, 9, 4]);
    }
}
