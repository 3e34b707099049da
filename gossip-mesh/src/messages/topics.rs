//! Hands each message to the subscribers of its topic. Each of them has a queue of its own.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::NodeId;
use tokio::sync::{broadcast, mpsc};

use super::Kept;
use crate::lock;

/// Time after the start in which messages wait for the first subscription to their topic.
pub(crate) const FIRST_SUBSCRIPTION: Duration = Duration::from_secs(10);
/// Maximum size of the unread messages of one subscriber, in bytes. One message always fits.
const MAX_UNREAD: usize = 64 << 20;
/// Maximum number of batches of own messages that wait for a slow reader of all events.
const MAX_OWN: usize = 256;

pub(crate) struct Topics {
    /// `None` once the node has ended.
    state: Mutex<Option<State>>,
    /// This member's messages, for the readers of all events.
    own: broadcast::Sender<Own>,
    /// Names of senders, by id and generation.
    pub(super) senders: Mutex<BTreeMap<(NodeId, u64), String>>,
}

/// Messages that this member sent together, and the number of those that it sent before.
pub(crate) type Own = (u64, Arc<[Kept]>);

struct State {
    subscribers: BTreeMap<Bytes, Vec<Subscriber>>,
    /// Messages from just after the start that had no subscriber, and their size.
    unclaimed: Option<(VecDeque<Kept>, usize)>,
    /// Number of own messages.
    sent: u64,
}

struct Subscriber {
    /// `None` marks a gap.
    to: mpsc::UnboundedSender<Option<Kept>>,
    unread: Arc<AtomicUsize>,
    ends_in_gap: bool,
}

/// The unread messages of a subscriber.
pub(super) struct Queue {
    messages: mpsc::UnboundedReceiver<Option<Kept>>,
    unread: Arc<AtomicUsize>,
}

impl Default for Topics {
    fn default() -> Self {
        let state = State { subscribers: BTreeMap::new(), unclaimed: Some(Default::default()), sent: 0 };
        Self { state: Mutex::new(Some(state)), own: broadcast::Sender::new(MAX_OWN), senders: Mutex::default() }
    }
}

impl Topics {
    pub(super) fn subscribe(&self, topic: &Bytes) -> Queue {
        let ((to, messages), unread) = (mpsc::unbounded_channel(), Arc::default());
        let mut subscriber = Subscriber { to, unread: Arc::clone(&unread), ends_in_gap: false };
        if let Some(state) = lock(&self.state).as_mut() {
            if let Some((unclaimed, _)) = &mut state.unclaimed {
                unclaimed.iter().filter(|message| message.topic == topic).for_each(|message| subscriber.push(message));
                unclaimed.retain(|message| message.topic != topic);
            }
            state.subscribers.retain(|_, all| {
                all.retain(|subscriber| !subscriber.to.is_closed());
                !all.is_empty()
            });
            state.subscribers.entry(topic.clone()).or_default().push(subscriber);
        }
        Queue { messages, unread }
    }

    /// Subscribes to this member's messages. Also returns the number of those before.
    pub(crate) fn subscribe_own(&self) -> (broadcast::Receiver<Own>, u64) {
        let state = lock(&self.state);
        (self.own.subscribe(), state.as_ref().map_or(0, |state| state.sent))
    }

    pub(super) fn deliver_own(&self, messages: Arc<[Kept]>) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        for message in messages.iter() {
            state.subscribers.get_mut(&message.topic).into_iter().flatten().for_each(|to| to.push(message));
        }
        let before = state.sent;
        state.sent += messages.len() as u64;
        // This fails only if nobody reads all events.
        _ = self.own.send((before, messages));
    }

    pub(super) fn deliver(&self, message: Kept) {
        let mut state = lock(&self.state);
        let Some(state) = state.as_mut() else { return };
        match (state.subscribers.get_mut(&message.topic), &mut state.unclaimed) {
            (Some(all), _) => all.iter_mut().for_each(|subscriber| subscriber.push(&message)),
            (None, Some((unclaimed, size))) if *size < MAX_UNREAD => {
                *size += message.size();
                unclaimed.push_back(message);
            }
            (None, _) => {}
        }
    }

    /// Tells all subscribers that messages are missing. Their topic is not known.
    pub(super) fn report_gap(&self) {
        lock(&self.state)
            .iter_mut()
            .flat_map(|state| state.subscribers.values_mut())
            .flatten()
            .for_each(Subscriber::gap);
    }

    pub(crate) fn drop_unclaimed(&self) {
        lock(&self.state).iter_mut().for_each(|state| state.unclaimed = None);
    }

    pub(crate) fn close(&self) {
        lock(&self.state).take();
    }
}

impl Subscriber {
    fn push(&mut self, message: &Kept) {
        if self.unread.load(Relaxed) >= MAX_UNREAD {
            return self.gap();
        }
        self.unread.fetch_add(message.size(), Relaxed);
        self.ends_in_gap = false;
        _ = self.to.send(Some(message.clone()));
    }

    fn gap(&mut self) {
        if !std::mem::replace(&mut self.ends_in_gap, true) {
            _ = self.to.send(None);
        }
    }
}

impl Queue {
    /// Waits for the next message, or for `Some(None)` at a gap.
    pub(super) async fn recv(&mut self) -> Option<Option<Kept>> {
        let message = self.messages.recv().await?;
        self.unread.fetch_sub(message.as_ref().map_or(0, Kept::size), Relaxed);
        Some(message)
    }
}
