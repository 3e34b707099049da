//! Selects the events that a subscription receives, by kind and by topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use gossip_core::Bytes;
use gossip_core::internal::event_queue::Kind;

/// The kinds of events that a reader wants. Other events are not queued for it, and their loss is not reported to it.
///
/// The default accepts all kinds. Clones share their state, so a clone can change a running subscription.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// One bit for each kind.
    unwanted: Arc<AtomicU32>,
    topics: Option<Arc<BTreeSet<Bytes>>>,
    skips_unacknowledged: bool,
    max_bytes: Option<usize>,
}

impl EventFilter {
    /// Returns a filter that accepts only these kinds.
    pub fn only(kinds: &[Kind]) -> Self {
        Self { unwanted: Arc::new(AtomicU32::new(!bits(kinds))), ..Self::default() }
    }

    /// Returns a filter that accepts all other kinds.
    pub fn without(kinds: &[Kind]) -> Self {
        Self { unwanted: Arc::new(AtomicU32::new(bits(kinds))), ..Self::default() }
    }

    /// Accepts only the messages of these topics. Subscriptions with such a filter are indexed, so other messages and
    /// unwanted key changes cost them nothing. In return, its kinds must not be enabled after subscribing.
    #[must_use]
    pub fn with_topics(self, topics: impl IntoIterator<Item = Bytes>) -> Self {
        Self { topics: Some(Arc::new(topics.into_iter().collect())), ..self }
    }

    /// Excludes [`gossip_core::Event::Unacknowledged`], but not the other outcomes. An isolated node emits one for every message that
    /// it publishes.
    #[must_use]
    pub fn without_unacknowledged(self) -> Self {
        Self { skips_unacknowledged: true, ..self }
    }

    /// Limits the subscription's queue by size, as a memory budget of the node does. Each kind gets a part of `bytes`.
    #[must_use]
    pub fn with_max_bytes(self, bytes: usize) -> Self {
        Self { max_bytes: Some(bytes), ..self }
    }

    pub(crate) fn max_bytes(&self) -> Option<usize> {
        self.max_bytes
    }

    pub(crate) fn wants_unacknowledged(&self) -> bool {
        !self.skips_unacknowledged && self.wants(Kind::Outcomes)
    }

    /// Returns the accepted topics, or `None` if all are accepted.
    pub fn topics(&self) -> Option<&BTreeSet<Bytes>> {
        self.topics.as_deref()
    }

    /// Returns whether the messages of this topic are accepted, provided that messages are wanted at all.
    pub fn wants_topic(&self, topic: &[u8]) -> bool {
        self.topics().is_none_or(|topics| topics.contains(topic))
    }

    /// Enables or disables a kind for future events.
    pub fn set(&self, kind: Kind, is_wanted: bool) {
        if is_wanted {
            self.unwanted.fetch_and(!bits(&[kind]), Relaxed);
        } else {
            self.unwanted.fetch_or(bits(&[kind]), Relaxed);
        }
    }

    /// Returns whether the reader wants this kind.
    #[inline]
    pub fn wants(&self, kind: Kind) -> bool {
        self.unwanted.load(Relaxed) & bits(&[kind]) == 0
    }
}

#[inline]
fn bits(kinds: &[Kind]) -> u32 {
    kinds.iter().fold(0, |bits, kind| bits | 1 << *kind as u32)
}
