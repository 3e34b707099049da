//! Hands each message to the local subscribers of its topic.
//!
//! Each subscriber has its own queue.
//!
//! Messages can arrive right after the start, before the application has subscribed. These *unclaimed* messages are
//! kept for a short time, and go to the first subscriber of their topic.
//!
//! An *own* message is one that this member has published. An *event subscriber* follows all events of this member
//! instead of one topic. It gets the own messages from here, through a separate queue.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::event_queue::Kind;
use gossip_core::unread::Arrears;
use gossip_core::{Instant, NodeId};
use gossip_handle::EventFilter;

use super::queue::{MAX_UNREAD_BYTES, Queue, Subscriber, channel};
use super::stored::StoredMessage;
use crate::lock;

/// Time after the start in which messages wait for the first subscription to their topic.
pub(crate) const SUBSCRIPTION_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The subscribers of all topics on this member.
pub(crate) struct Topics {
    /// `None` once the node has ended.
    state: Mutex<Option<State>>,
    /// The size of a full queue.
    max_bytes: usize,
    /// Cache of the names of senders, by their id and generation (run).
    pub(super) sender_names: Mutex<BTreeMap<(NodeId, u64), String>>,
}

struct State {
    subscribers: BTreeMap<Bytes, Vec<Subscriber>>,
    /// `None` once [`SUBSCRIPTION_GRACE_PERIOD`] is over.
    unclaimed: Option<Unclaimed>,
    event_subscribers: Vec<(EventFilter, Subscriber)>,
}

impl State {
    fn readers_of_own(&mut self, topic: &[u8]) -> impl Iterator<Item = &mut Subscriber> {
        let wanting = self.event_subscribers.iter_mut().filter(|(filter, _)| filter.wants(Kind::Messages));
        self.subscribers.get_mut(topic).into_iter().flatten().chain(wanting.map(|(_, subscriber)| subscriber))
    }
}

/// Messages that arrived just after the start, when their topic had no subscriber yet.
#[derive(Default)]
struct Unclaimed {
    messages: VecDeque<StoredMessage>,
    /// Total size of all messages that were ever added. It does not shrink when a subscriber takes some.
    added_bytes: usize,
}

impl Topics {
    /// `share` is the memory budget's limit for a queue of messages, in bytes.
    pub(crate) fn new(share: usize) -> Self {
        let state = State {
            subscribers: BTreeMap::new(),
            unclaimed: Some(Unclaimed::default()),
            event_subscribers: Vec::new(),
        };
        Self { state: Mutex::new(Some(state)), max_bytes: share.min(MAX_UNREAD_BYTES), sender_names: Mutex::default() }
    }

    /// Adds a subscriber. Its queue begins with the messages of the topic that arrived before anybody subscribed.
    pub(super) fn subscribe(&self, now: Instant, topic: &Bytes) -> Queue {
        let (mut subscriber, queue) = channel(self.max_bytes);

        if let Some(state) = lock(&self.state).as_mut() {
            if let Some(unclaimed) = &mut state.unclaimed {
                for message in unclaimed.messages.iter().filter(|message| message.topic() == topic) {
                    subscriber.push(now, message);
                }
                unclaimed.messages.retain(|message| message.topic() != topic);
            }

            // Forget the subscriptions that have been dropped, on all topics.
            state.subscribers.retain(|_, subscribers| {
                subscribers.retain(Subscriber::is_open);
                !subscribers.is_empty()
            });
            state.subscribers.entry(topic.clone()).or_default().push(subscriber);
        }
        queue
    }

    /// Adds an event subscriber, which gets the own messages of all topics while its filter wants messages.
    pub(crate) fn subscribe_own(&self, filter: EventFilter) -> Queue {
        let (subscriber, queue) = channel(self.max_bytes);
        if let Some(state) = lock(&self.state).as_mut() {
            state.event_subscribers.retain(|(_, subscriber)| subscriber.is_open());
            state.event_subscribers.push((filter, subscriber));
        }
        queue
    }

    /// Whether an own message of this topic has to wait for a reader on this member.
    pub(super) fn is_held_up(&self, now: Instant, topic: &[u8]) -> bool {
        lock(&self.state).as_mut().is_some_and(|state| state.readers_of_own(topic).any(|it| it.holds_up(now)))
    }

    /// Returns how far the slowest subscriber is behind.
    pub(crate) fn take_arrears(&self, now: Instant) -> Arrears {
        let state = lock(&self.state);
        let Some(state) = state.as_ref() else { return Arrears::default() };
        let take = |subscriber: &Subscriber| subscriber.is_open().then(|| subscriber.take_arrears(now));
        let event_subscribers = state.event_subscribers.iter().map(|(_, subscriber)| subscriber);
        let mut of_own = event_subscribers.filter_map(take).fold(Arrears::default(), Arrears::worst);
        // Other members cannot shorten a queue of own messages.
        of_own.unread = 0;
        state.subscribers.values().flatten().filter_map(take).fold(of_own, Arrears::worst)
    }

    /// Delivers own messages to the subscribers of their topic, and to the event subscribers.
    pub(super) fn deliver_own(&self, now: Instant, topic: &[u8], messages: &[StoredMessage]) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        for subscriber in state.readers_of_own(topic) {
            for message in messages {
                subscriber.push(now, message);
            }
        }
    }

    /// Delivers messages of other members. A message whose topic has no subscriber is kept as unclaimed during the grace
    /// period, and dropped after that.
    pub(super) fn deliver<'a>(&self, now: Instant, messages: impl Iterator<Item = &'a StoredMessage>) {
        let mut state = lock(&self.state);
        let is_read = |state: &&mut State| !state.subscribers.is_empty() || state.unclaimed.is_some();
        let Some(state) = state.as_mut().filter(is_read) else { return };
        for message in messages {
            if let Some(subscribers) = state.subscribers.get_mut(message.topic()) {
                for subscriber in subscribers {
                    subscriber.push(now, message);
                }
            } else if let Some(unclaimed) = &mut state.unclaimed
                && unclaimed.added_bytes < self.max_bytes
            {
                unclaimed.added_bytes += message.size();
                unclaimed.messages.push_back(message.clone());
            }
        }
    }

    /// Tells the subscribers that messages were lost. `missed_of` returns how many of them may be of a topic.
    pub(crate) fn report_gap(&self, missed_of: impl Fn(&[u8]) -> u64) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        for (topic, subscribers) in &mut state.subscribers {
            let missed = missed_of(topic);
            if missed > 0 {
                subscribers.iter_mut().for_each(|subscriber| subscriber.push_gap(missed));
            }
        }
    }

    /// Drops the messages that still wait for a first subscriber, and keeps no such messages from now on.
    pub(crate) fn drop_unclaimed(&self) {
        if let Some(state) = lock(&self.state).as_mut() {
            state.unclaimed = None;
        }
    }

    /// Ends all subscriptions. Subscribers can still read what is in their queues.
    pub(crate) fn close(&self) {
        lock(&self.state).take();
    }
}
