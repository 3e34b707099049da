//! Private methods for events, messages and queries.

use bytes::Bytes;
use gossip_core::Instant;
use gossip_core::broadcast::{BroadcastError, MessageId, SendOptions};
use gossip_handle::internal::EventFilter;
use gossip_member::query::News;

use super::EventBatch;
use crate::subscription::Subscription;
use crate::transport::Address;

/// Private methods of [`Mesh`](crate::Mesh) for reading events and recent messages.
pub trait MeshEventsExt<P: Address> {
    /// As [`Mesh::events`](crate::Mesh::events), for the events that a filter accepts, and with messages in batches.
    ///
    /// With `has_history`, it begins with the recent messages, the oldest first. They include those from before this
    /// member joined, and those that it received before a restart.
    fn event_batches(&self, filter: EventFilter, has_history: bool) -> Subscription<EventBatch<P>>;

    /// Returns the id of each sender's latest recent message on the filter's topics, for the most recent senders.
    fn latest_messages(&self, filter: &EventFilter, max_senders: usize) -> Vec<MessageId>;

    /// Returns an upper bound on the number of messages since this time that are no longer among the recent ones, or
    /// `None` if none is missing.
    fn evicted_messages(&self, since: Instant) -> Option<u64>;
}

/// Private methods of [`Mesh`](crate::Mesh) for publishing without waiting.
pub trait MeshMessagesExt {
    /// Sends a message to all members and to the local subscribers. Unlike `Topic::publish`, it fails instead of
    /// waiting when the send queues are full, and it returns the protocol's error unchanged.
    fn try_publish(&self, options: SendOptions<'_>, topic: Bytes, payload: Bytes) -> Result<MessageId, BroadcastError>;

    /// As [`Self::try_publish`], for the first payloads of a list. It sends as many as the send queues take, and stops
    /// at 256 messages or once it has reached 1 MiB. Returns the ids of the sent messages. The caller passes the
    /// remaining payloads to another call.
    ///
    /// # Errors
    /// If the first payload is refused. See [`BroadcastError`].
    fn try_publish_many(
        &self,
        options: SendOptions<'_>,
        topic: Bytes,
        payloads: &[Bytes],
    ) -> Result<Vec<MessageId>, BroadcastError>;

    /// Whether messages of this topic are refused until a member or a reader has caught up.
    fn awaits_receivers(&self, topic: &[u8]) -> bool;
}

/// Private methods of [`Replies`](crate::queries::Replies).
pub trait RepliesExt {
    /// Waits for the next reply of any kind, such as an acknowledgement. The last news has their numbers. Cancel safe.
    fn news(&mut self) -> impl Future<Output = Option<News>> + Send;
}
