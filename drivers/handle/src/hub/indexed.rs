//! Subscriptions that are restricted to topics. They are indexed by the frequent kinds of events, so that a message, its
//! outcome or a key change visits only the queues that want it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::{Arc, Weak};
use std::task::Waker;

use gossip_core::internal::event_queue::Kind;
use gossip_core::internal::unread::Arrears;
use gossip_core::{Bytes, Event, Instant};

use super::Queue;
use crate::filter::EventFilter;
use crate::sweep::Sweeper;

/// The references are weak, so a queue is freed with its reader. A later subscription removes the stale entries.
type Queues<P> = Vec<Weak<Queue<P>>>;

pub(super) struct IndexedQueues<P> {
    all: Queues<P>,
    by_topic: BTreeMap<Bytes, Queues<P>>,
    key_readers: Queues<P>,
    unacknowledged_readers: Queues<P>,
    /// The queues that have received a message since [`Self::take_arrears`] last found them empty.
    backlogged: Queues<P>,
    sweeper: Sweeper,
}

impl<P: Clone> IndexedQueues<P> {
    pub(super) fn new() -> Self {
        Self {
            all: Vec::new(),
            by_topic: BTreeMap::new(),
            key_readers: Vec::new(),
            unacknowledged_readers: Vec::new(),
            backlogged: Vec::new(),
            sweeper: Sweeper::default(),
        }
    }

    pub(super) fn add(&mut self, queue: &Arc<Queue<P>>, topics: &BTreeSet<Bytes>) {
        self.remove_dropped();
        self.all.push(Arc::downgrade(queue));
        for topic in topics {
            self.by_topic.entry(topic.clone()).or_default().push(Arc::downgrade(queue));
        }
        if queue.selection.may_want(Kind::Keys) {
            self.key_readers.push(Arc::downgrade(queue));
        }
        if queue.selection.filter().is_some_and(EventFilter::wants_unacknowledged) {
            self.unacknowledged_readers.push(Arc::downgrade(queue));
        }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Arc<Queue<P>>> {
        self.all.iter().filter_map(Weak::upgrade)
    }

    pub(super) fn publish(&mut self, now: Instant, kind: Kind, event: &Event<P>, woken: &mut Vec<Waker>) {
        let candidates = match event {
            Event::Broadcast(message) => self.by_topic.get(message.topic()).map_or(&[][..], Vec::as_slice),
            Event::Kv(_) => &self.key_readers,
            Event::Unacknowledged(_) => &self.unacknowledged_readers,
            _ => &self.all,
        };
        for queue in candidates.iter().filter_map(Weak::upgrade).filter(|queue| queue.selection.may_want(kind)) {
            queue.add(now, woken, |waiting| waiting.push(event.clone()));
            if kind == Kind::Messages && !mem::replace(&mut queue.lock().is_backlogged, true) {
                self.backlogged.push(Arc::downgrade(&queue));
            }
        }
    }

    /// Returns how far the slowest reader of messages is behind.
    pub(super) fn take_arrears(&mut self, now: Instant) -> Arrears {
        let mut worst = Arrears::default();
        self.backlogged.retain(|queue| {
            let Some(queue) = queue.upgrade() else { return false };
            let mut inner = queue.lock();
            worst = worst.worst(inner.waiting.take_arrears(now));
            // A reader registers its waker only when the queue is empty, and the next event removes it.
            inner.is_backlogged = inner.reader.is_none();
            inner.is_backlogged
        });
        worst
    }

    fn remove_dropped(&mut self) {
        let is_alive = |queue: &Weak<Queue<P>>| queue.strong_count() > 0;
        self.sweeper.sweep_if_due(|| {
            self.all.retain(is_alive);
            self.key_readers.retain(is_alive);
            self.unacknowledged_readers.retain(is_alive);
            self.by_topic.retain(|_, queues| {
                queues.retain(is_alive);
                !queues.is_empty()
            });
            self.all.len()
        });
    }
}
