//! Classifies events for the event queue's per-kind quotas, and records dropped events.

#[cfg(feature = "broadcast")]
use alloc::vec::Vec;

use crate::event::{Event, MemberEvent};

pub(super) const KINDS: usize = Kind::Other as usize + 1;
/// Maximum number of topics counted separately in a [`Loss`].
#[cfg(feature = "broadcast")]
const MAX_TOPICS: usize = 64;

/// A category of events that share a quota in the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Membership changes.
    Members,
    /// Key changes.
    Keys,
    /// Broadcast messages.
    Messages,
    /// Direct messages.
    Direct,
    /// Delivery results for individual messages, which can be numerous during a burst.
    Outcomes,
    /// All other events.
    #[default]
    Other,
}

impl Kind {
    /// Returns an event's kind and its heap usage in bytes.
    pub fn of<P>(event: &Event<P>) -> (Self, usize) {
        match event {
            Event::Members(changes) => (Self::Members, changes.len() * change_bytes::<P>()),
            #[cfg(feature = "kv")]
            Event::Kv(change) => (Self::Keys, change.key.len()),
            #[cfg(feature = "broadcast")]
            Event::Broadcast(message) => (Self::Messages, message.len()),
            #[cfg(feature = "broadcast")]
            Event::Unacknowledged(_) | Event::Gap { .. } => (Self::Outcomes, 0),
            #[cfg(feature = "direct")]
            Event::Direct(message) => (Self::Direct, message.data.len()),
            #[cfg(feature = "direct")]
            Event::Sent { .. } => (Self::Outcomes, 0),
            _ => (Self::Other, 0),
        }
    }

    /// This kind's share of the queue's byte limit, in sixteenths.
    pub(super) fn sixteenths(self) -> usize {
        match self {
            Self::Messages => 5,
            Self::Direct => 3,
            Self::Members | Self::Keys | Self::Outcomes | Self::Other => 2,
        }
    }
}

/// Size of one membership change in a batch, including the batch's spare capacity.
pub(super) const fn change_bytes<P>() -> usize {
    2 * size_of::<MemberEvent<P>>()
}

/// The dropped events that one [`Event::Lagged`] reports. They are all of the same kind.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    pub(super) kind: Kind,
    pub(super) events: u64,
    /// Pairs of a topic hash and the number of dropped messages on that topic.
    #[cfg(feature = "broadcast")]
    pub(super) topics: Vec<(u64, u64)>,
}

impl Loss {
    /// Creates a record of dropped events. If they are broadcast messages, their topics are treated as unknown.
    pub fn new(kind: Kind, events: u64) -> Self {
        Self {
            kind,
            events,
            #[cfg(feature = "broadcast")]
            topics: Vec::new(),
        }
    }

    /// The kind of the lost events.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Returns an upper bound on the number of dropped messages on this topic.
    #[cfg(feature = "broadcast")]
    pub fn of_topic(&self, topic: &[u8]) -> u64 {
        if self.kind != Kind::Messages {
            return 0;
        }
        let hash = hash_of(topic);
        let of_others = self.topics.iter().filter(|(other, _)| *other != hash).map(|(_, count)| count);
        self.events.saturating_sub(of_others.sum())
    }

    /// Adds `messages` to the count of dropped messages for the topic with this `hash`. The total in `events` must
    /// already include them.
    #[cfg(feature = "broadcast")]
    pub(super) fn attribute(&mut self, hash: u64, messages: u64) {
        if let Some((_, count)) = self.topics.iter_mut().find(|(known, _)| *known == hash) {
            *count += messages;
        } else if self.topics.len() < MAX_TOPICS {
            self.topics.push((hash, messages));
        }
    }
}

#[cfg(feature = "broadcast")]
pub(super) fn hash_of(topic: &[u8]) -> u64 {
    siphasher::sip::SipHasher13::new().hash(topic)
}
