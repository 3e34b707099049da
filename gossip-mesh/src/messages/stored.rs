//! A message as the queues and the list of recent messages hold it.

use bytes::Bytes;
use gossip_core::Instant;
use gossip_core::broadcast::MessageId;

/// Size of a kept message besides its topic and payload, in bytes.
pub(super) const MESSAGE_OVERHEAD_BYTES: usize = 96;

/// A message that was received or sent here.
#[derive(Clone, Debug)]
pub(crate) struct StoredMessage {
    pub(crate) id: MessageId,
    pub(crate) sent: Instant,
    pub(crate) topic: Bytes,
    pub(crate) payload: Bytes,
}

impl StoredMessage {
    pub(crate) fn size(&self) -> usize {
        self.topic.len() + self.payload.len() + MESSAGE_OVERHEAD_BYTES
    }
}
