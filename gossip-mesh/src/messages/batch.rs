//! Takes received messages from the node in batches. A batch needs each lock, the clock and the disk only once.

use gossip_core::broadcast::Message;
use gossip_core::reserved::topic::PREFIX;
use gossip_core::{Event, Instant, Peer};
use gossip_handle::internal::EventsExt as _;
use gossip_handle::{Events, Handle};

use super::stored::StoredMessage;

/// Maximum number of messages in a batch. This limits how long other callers wait for the node's lock.
pub(crate) const MAX_BATCH_MESSAGES: usize = 256;
/// A reader's batch also ends once its payloads reach this many bytes, because the limit of its queue no longer counts them.
const MAX_READ_BYTES: usize = 32 << 10;

/// The room that is left in a reader's batch.
pub(crate) struct Room {
    messages: usize,
    bytes: usize,
}

impl Room {
    pub(crate) fn new(messages: usize) -> Self {
        Self { messages, bytes: MAX_READ_BYTES }
    }

    /// Counts a message, and returns whether another may follow.
    pub(crate) fn take(&mut self, payload: &[u8]) -> bool {
        self.messages = self.messages.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(payload.len());
        self.messages > 0 && self.bytes > 0
    }
}

/// Consecutive messages of other members.
pub(crate) struct Batch<P> {
    pub(crate) now: Instant,
    /// The messages for the application. Those of reserved topics are left out.
    pub(crate) messages: Vec<StoredMessage>,
    /// The event that has ended the batch. It is no message.
    pub(crate) following: Option<Event<P>>,
}

impl<P: Peer> Batch<P> {
    /// Takes the messages that follow `first` in its queue.
    pub(crate) fn read(handle: &Handle<P>, events: &mut Events<P>, first: Message, mut room: Room) -> Self {
        let mut messages = Vec::new();
        let mut add = |message: Message| {
            let has_room = room.take(message.payload());
            if !message.topic().starts_with(PREFIX) {
                messages.push(StoredMessage::received(Instant::ZERO, message));
            }
            has_room
        };
        let mut following = None;
        if add(first) {
            events.try_recv_while(|event| match event {
                Event::Broadcast(message) => add(message),
                other => {
                    following = Some(other);
                    false
                }
            });
        }

        handle.inspect(|node, now| {
            let broadcasts = node.broadcasts();
            for message in &mut messages {
                message.sent = broadcasts.sent_at(message.id()).unwrap_or(now);
            }
            Self { now, messages, following }
        })
    }
}
