//! Formats events as JSON lines for API streams and event handlers.

use gossip_api::current::{Event, EventKind, Json as _, KeyChange, Message};
use gossip_core::broadcast::MessageId;
use gossip_core::kv::{StoredKey, Version};
use gossip_mesh::internal::StoredMessage;
use serde_json::Value;

use super::content::content;
use crate::digits;

/// One event: its kind and its JSON object.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) kind: EventKind,
    pub(super) body: Value,
}

impl From<Event> for Line {
    fn from(event: Event) -> Self {
        Self { kind: event.kind(), body: event.to_json() }
    }
}

/// The change of a key. Without `held` the key was deleted.
pub(super) fn key_change(key: String, version: Version, held: Option<StoredKey<'_>>) -> KeyChange {
    KeyChange { key, version: version.to_string(), deleted: held.is_none(), content: held.map(content), revision: None }
}

/// The line of a message, received or sent here.
pub(super) fn message_line(from: String, message: &StoredMessage) -> Line {
    let (topic, topic_hex) = digits::split(message.topic());
    let (payload, payload_hex) = digits::split(message.payload());
    let version = message_id(message.id());
    Event::Message(Message { from, version, topic, topic_hex, payload, payload_hex, payload_len: None }).into()
}

/// A message's id as text, in the form of a write's version.
pub(super) fn message_id(id: MessageId) -> String {
    format!("{}.{}.{}", &id.origin.to_string()[..8], id.generation, id.sequence)
}
