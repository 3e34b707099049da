//! The kinds of events, each of which has its own room in a queue, and the record of a loss.

#[cfg(feature = "broadcast")]
use alloc::vec::Vec;

use crate::event::{Event, MemberEvent};

pub(super) const KINDS: usize = Kind::Other as usize + 1;
/// Maximum number of topics that a loss tells apart.
#[cfg(feature = "broadcast")]
const MAX_TOPICS: usize = 64;

/// A group of events that share their room in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Changes of members.
    Members,
    /// Changes of keys.
    Keys,
    /// Broadcast messages.
    Messages,
    /// Direct messages.
    Direct,
    /// The outcomes of single messages, which a flood makes many of.
    Outcomes,
    /// All other events.
    #[default]
    Other,
}

impl Kind {
    /// Returns the kind of an event, and the bytes of heap that it holds.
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

    /// The kind's part of a queue's bytes, in sixteenths.
    pub(super) fn sixteenths(self) -> usize {
        match self {
            Self::Messages => 5,
            Self::Direct => 3,
            Self::Members | Self::Keys | Self::Outcomes | Self::Other => 2,
        }
    }
}

/// Size of a member's change in a batch, with the batch's spare capacity.
pub(super) const fn change_bytes<P>() -> usize {
    2 * size_of::<MemberEvent<P>>()
}

/// The events that one [`Event::Lagged`] stands for. They are of one kind.
#[derive(Clone, Debug, Default)]
pub struct Loss {
    pub(super) kind: Kind,
    pub(super) events: u64,
    /// Numbers of messages, by the hash of their topic.
    #[cfg(feature = "broadcast")]
    pub(super) topics: Vec<(u64, u64)>,
}

impl Loss {
    /// Creates the record of a number of events. If they are messages, they may be of any topic.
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

    /// Returns how many of the events may be messages of this topic.
    #[cfg(feature = "broadcast")]
    pub fn of_topic(&self, topic: &[u8]) -> u64 {
        if self.kind != Kind::Messages {
            return 0;
        }
        let hash = hash_of(topic);
        let of_others = self.topics.iter().filter(|(other, _)| *other != hash).map(|(_, count)| count);
        self.events.saturating_sub(of_others.sum())
    }

    /// Notes the topic of messages that are counted already.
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
