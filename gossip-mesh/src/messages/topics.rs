//! Hands each message to the local subscribers of its topic.
//!
//! Each subscriber has its own queue, so a slow one does not delay the others. When a queue is full, further messages
//! are dropped for that subscriber, and a *gap* marker takes their place.
//!
//! Messages can arrive right after the start, before the application has subscribed. These *unclaimed* messages are
//! kept for a short time, and go to the first subscriber of their topic.
//!
//! An *own* message is one that this member has published. An *event subscriber* follows all events of this member
//! instead of one topic. It gets the own messages from here, through a separate channel.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::NodeId;
use tokio::sync::{broadcast, mpsc};

use super::StoredMessage;
use crate::lock;

/// Time after the start in which messages wait for the first subscription to their topic.
pub(crate) const SUBSCRIPTION_GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Number of unread bytes at which a subscriber's queue is full. The last message may take the queue past this size.
/// The same limit applies to all unclaimed messages together.
const MAX_UNREAD_BYTES: usize = 64 << 20;
/// Maximum number of batches of own messages that wait for a slow event subscriber. Beyond that it misses the oldest.
const MAX_QUEUED_OWN_BATCHES: usize = 256;

/// The subscribers of all topics on this member.
pub(crate) struct Topics {
    /// `None` once the node has ended.
    state: Mutex<Option<State>>,
    /// The channel that takes own messages to the event subscribers.
    own_batches: broadcast::Sender<OwnBatch>,
    /// Cache of the names of senders, by their id and generation (run).
    pub(super) sender_names: Mutex<BTreeMap<(NodeId, u64), String>>,
}

/// Messages that this member has published in one call.
#[derive(Clone)]
pub(crate) struct OwnBatch {
    /// Number of own messages before this batch. An event subscriber computes from it how many it has missed.
    pub(crate) published_before: u64,
    pub(crate) messages: Arc<[StoredMessage]>,
}

struct State {
    subscribers: BTreeMap<Bytes, Vec<Subscriber>>,
    /// `None` once [`SUBSCRIPTION_GRACE_PERIOD`] is over.
    unclaimed: Option<Unclaimed>,
    /// Number of messages that this member has published.
    published_count: u64,
}

/// Messages that arrived just after the start, when their topic had no subscriber yet.
#[derive(Default)]
struct Unclaimed {
    messages: VecDeque<StoredMessage>,
    /// Total size of all messages that were ever added. It does not shrink when a subscriber takes some.
    added_bytes: usize,
}

/// An entry in a subscriber's queue.
pub(super) enum QueueItem {
    Message(StoredMessage),
    /// Messages may be missing at this point.
    Gap,
}

/// The sending end of a subscriber's queue.
struct Subscriber {
    sender: mpsc::UnboundedSender<QueueItem>,
    unread_bytes: Arc<AtomicUsize>,
    /// Whether the last item sent was a gap marker, so that another one would add nothing.
    ends_in_gap: bool,
}

/// The receiving end of a subscriber's queue.
pub(super) struct Queue {
    receiver: mpsc::UnboundedReceiver<QueueItem>,
    unread_bytes: Arc<AtomicUsize>,
}

impl Default for Topics {
    fn default() -> Self {
        let state = State { subscribers: BTreeMap::new(), unclaimed: Some(Unclaimed::default()), published_count: 0 };
        Self {
            state: Mutex::new(Some(state)),
            own_batches: broadcast::Sender::new(MAX_QUEUED_OWN_BATCHES),
            sender_names: Mutex::default(),
        }
    }
}

impl Topics {
    /// Adds a subscriber. Its queue begins with the messages of the topic that arrived before anybody subscribed.
    pub(super) fn subscribe(&self, topic: &Bytes) -> Queue {
        let (sender, receiver) = mpsc::unbounded_channel();
        let unread_bytes = Arc::default();
        let mut subscriber = Subscriber { sender, unread_bytes: Arc::clone(&unread_bytes), ends_in_gap: false };

        if let Some(state) = lock(&self.state).as_mut() {
            if let Some(unclaimed) = &mut state.unclaimed {
                for message in unclaimed.messages.iter().filter(|message| message.topic == topic) {
                    subscriber.push(message);
                }
                unclaimed.messages.retain(|message| message.topic != topic);
            }

            // Forget the subscriptions that have been dropped, on all topics.
            state.subscribers.retain(|_, subscribers| {
                subscribers.retain(|subscriber| !subscriber.sender.is_closed());
                !subscribers.is_empty()
            });
            state.subscribers.entry(topic.clone()).or_default().push(subscriber);
        }
        Queue { receiver, unread_bytes }
    }

    /// Adds an event subscriber, which gets the own messages of all topics. Also returns the number of own messages so
    /// far.
    pub(crate) fn subscribe_own(&self) -> (broadcast::Receiver<OwnBatch>, u64) {
        let state = lock(&self.state);
        (self.own_batches.subscribe(), state.as_ref().map_or(0, |state| state.published_count))
    }

    /// Delivers own messages to the subscribers of their topic, and to the event subscribers.
    pub(super) fn deliver_own(&self, messages: Arc<[StoredMessage]>) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        for message in messages.iter() {
            for subscriber in state.subscribers.get_mut(&message.topic).into_iter().flatten() {
                subscriber.push(message);
            }
        }

        let published_before = state.published_count;
        state.published_count += messages.len() as u64;
        // This fails only if nobody subscribes to the member's events.
        _ = self.own_batches.send(OwnBatch { published_before, messages });
    }

    /// Delivers a message of another member. If its topic has no subscriber, it is kept as unclaimed during the grace
    /// period, and dropped after that.
    pub(super) fn deliver(&self, message: StoredMessage) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        if let Some(subscribers) = state.subscribers.get_mut(&message.topic) {
            for subscriber in subscribers {
                subscriber.push(&message);
            }
        } else if let Some(unclaimed) = &mut state.unclaimed
            && unclaimed.added_bytes < MAX_UNREAD_BYTES
        {
            unclaimed.added_bytes += message.size();
            unclaimed.messages.push_back(message);
        }
    }

    /// Tells the subscribers that messages were lost. All subscribers are told, because the topics of the lost messages
    /// are not known.
    pub(super) fn report_gap(&self) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        for subscriber in state.subscribers.values_mut().flatten() {
            subscriber.push_gap();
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

impl Subscriber {
    /// Queues a message, or a gap marker if the queue is full.
    fn push(&mut self, message: &StoredMessage) {
        if self.unread_bytes.load(Relaxed) >= MAX_UNREAD_BYTES {
            return self.push_gap();
        }
        self.unread_bytes.fetch_add(message.size(), Relaxed);
        self.ends_in_gap = false;
        _ = self.sender.send(QueueItem::Message(message.clone()));
    }

    fn push_gap(&mut self) {
        if !std::mem::replace(&mut self.ends_in_gap, true) {
            _ = self.sender.send(QueueItem::Gap);
        }
    }
}

impl Queue {
    /// Waits for the next item. Returns `None` once the node has stopped and the queue is empty.
    pub(super) async fn recv(&mut self) -> Option<QueueItem> {
        let item = self.receiver.recv().await?;
        if let QueueItem::Message(message) = &item {
            self.unread_bytes.fetch_sub(message.size(), Relaxed);
        }
        Some(item)
    }
}
