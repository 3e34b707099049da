//! Selects the broadcast messages that the application sees, through per-topic streams and a node-wide filter.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use gossip_core::broadcast::{BroadcastError, Message};
use gossip_core::internal::event_queue::{Kind, Loss};
use gossip_core::internal::unread::Arrears;
use gossip_core::internal::wire::broadcast::MAX_TOPIC;
use gossip_core::internal::{BroadcastsExt as _, NodeExt as _};
use gossip_core::reserved::{port, topic};
use gossip_core::{Event, Instant, Peer};

use crate::calls::Calls;
use crate::events::Events;
use crate::handle::Handle;
use crate::hub::EventHub;
use crate::sweep::Sweeper;

/// # Receiving messages
impl<P: Peer> Handle<P> {
    /// Returns a stream of the messages of one topic. Streams are independent: opening or dropping one has no effect on
    /// other streams or on [`Handle::events`], and [`Handle::subscribe`] and [`Handle::unsubscribe`] have none on
    /// streams. This node's own messages are excluded.
    ///
    /// # Errors
    /// Returns an error if the topic is too long or reserved, or if the node filters topics and has
    /// `broadcast.max_topics` already.
    pub fn topic(&self, topic: impl AsRef<[u8]>) -> Result<Topic<P>, BroadcastError> {
        let topic = topic.as_ref();
        let events = self.run(|state, now| state.topics.open(&mut *state.node, now, topic))?;
        Ok(Topic { events: events.cooperating(self.coop()) })
    }

    /// Adds a topic to the node's filter, which avoids the traffic of all other topics. After the first call,
    /// [`Handle::events`] of **all** clones of this handle yields only subscribed topics. A component that needs a
    /// single topic should use [`Handle::topic`] instead. See
    /// [`BroadcastsMut::subscribe`](gossip_core::broadcast::BroadcastsMut::subscribe).
    ///
    /// Unlike `Topic::subscribe` in `gossip-mesh`, this method returns no stream.
    pub fn subscribe(&self, topic: impl AsRef<[u8]>) -> Result<(), BroadcastError> {
        let topic = topic.as_ref();
        self.run(|state, now| state.topics.subscribe(&mut *state.node, now, topic))
    }

    /// Removes a topic from the node's filter.
    pub fn unsubscribe(&self, topic: impl AsRef<[u8]>) {
        self.remove_topic(topic.as_ref());
    }

    fn remove_topic(&self, topic: &[u8]) {
        self.run(|state, now| match state.topics.streams.get_mut(topic) {
            Some(streams) => streams.is_extra = is_in_filter(&*state.node, topic) == Some(true),
            None => state.node.unsubscribe(now, topic),
        });
    }

    /// Removes the node's filter, so that it receives messages of all topics. This is the initial state.
    pub fn subscribe_all(&self) {
        self.run(|state, now| {
            state.topics.streams.values_mut().for_each(|streams| streams.is_extra = false);
            state.node.subscribe_all(now);
        });
    }

    /// Excludes messages sent before this call from events and topics. By default, a node that joins or restarts
    /// receives the messages from the last `broadcast.history`. Message ages are accurate to a few tenths of a second,
    /// so a message sent just before the call may still be delivered.
    pub fn skip_history(&self) {
        self.run(|state, now| state.topics.since = Some(now));
    }

    /// Excludes agents' queries and reachability tests from events and topics, and acknowledges their probes. Agents
    /// then report this node as reachable, although it does not respond to their queries.
    pub fn ignore_agents(&self) {
        self.run(|state, _| {
            state.topics.ignores_agents = true;
            state.inboxes.discarded = Some(port::REACHABILITY);
        });
    }
}

/// The messages of one topic from other members, returned by [`Handle::topic`]. It also implements
/// [`futures_core::Stream`].
///
/// A reader that is `Config::max_events` messages behind applies backpressure to publishers. If it has read no message
/// yet, or fewer than 200 in 20 seconds, new ones are replaced by one [`Lagged`] instead. Other topics and other events
/// never cause this stream to lag.
#[derive(Debug)]
pub struct Topic<P> {
    events: Events<P>,
}

impl<P> Topic<P> {
    /// Waits for the next message. Returns `None` once the node is closed and all messages were read. This method is
    /// cancel safe.
    pub async fn recv(&mut self) -> Option<Result<Message, Lagged>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next message if one is waiting.
    pub fn try_recv(&mut self) -> Option<Result<Message, Lagged>> {
        self.events.try_recv().map(item)
    }
}

impl<P> Stream for Topic<P> {
    type Item = Result<Message, Lagged>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.events).poll_next(cx).map(|event| event.map(item))
    }
}

fn item<P>(event: Event<P>) -> Result<Message, Lagged> {
    match event {
        Event::Broadcast(message) => Ok(message),
        Event::Lagged(missed) => Err(Lagged(missed)),
        _ => unreachable!("a topic's queue takes no other event"),
    }
}

/// Up to this many messages of a [`Topic`] were dropped at this point in the stream, because they arrived faster than
/// they were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lagged(pub u64);

impl fmt::Display for Lagged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "up to {} messages were dropped: read faster, or raise `max_events`", self.0)
    }
}

impl std::error::Error for Lagged {}

/// A node's streams by topic, and the rules for discarding messages.
pub(crate) struct Topics<P> {
    streams: BTreeMap<Box<[u8]>, Streams<P>>,
    sweeper: Sweeper,
    /// Messages that were sent before this time are dropped.
    since: Option<Instant>,
    ignores_agents: bool,
    closed: bool,
}

struct Streams<P> {
    hub: EventHub<P>,
    /// Whether the topic was added to the node's filter only for these streams.
    is_extra: bool,
}

impl<P: Peer> Topics<P> {
    pub(crate) fn new() -> Self {
        Self {
            streams: BTreeMap::new(),
            sweeper: Sweeper::default(),
            since: None,
            ignores_agents: false,
            closed: false,
        }
    }

    fn open(&mut self, node: &mut dyn Calls<P>, now: Instant, topic: &[u8]) -> Result<Events<P>, BroadcastError> {
        if topic.len() > MAX_TOPIC {
            return Err(BroadcastError::TopicLength);
        }
        if topic.first() == Some(&0) {
            return Err(BroadcastError::ReservedTopic);
        }
        self.forget_abandoned_if_due(node, now);
        let is_extra = is_in_filter(node, topic) == Some(false);
        if is_extra {
            node.subscribe(now, topic)?;
        }
        let streams = self
            .streams
            .entry(topic.into())
            .or_insert_with(|| Streams { hub: EventHub::new(node.node().event_limits()), is_extra });
        streams.is_extra |= is_extra;
        if self.closed {
            streams.hub.close(&mut Vec::new());
        }
        let capacity = node.node().config().max_events;
        Ok(Events::new(streams.hub.subscribe(capacity, |event| matches!(event, Event::Broadcast(_)))))
    }

    /// Adds a topic to the filter. A newly created filter also includes the topics of all streams.
    fn subscribe(&mut self, node: &mut dyn Calls<P>, now: Instant, topic: &[u8]) -> Result<(), BroadcastError> {
        self.forget_abandoned(node, now);
        let max = node.node().config().broadcast.max_topics;
        if self.streams.len() + usize::from(!self.streams.contains_key(topic)) > max {
            return Err(BroadcastError::TooManyTopics { max });
        }
        node.subscribe(now, topic)?;
        for (name, streams) in &mut self.streams {
            if **name == *topic {
                streams.is_extra = false;
            } else if is_in_filter(node, name) == Some(false) {
                node.subscribe(now, name)?;
                streams.is_extra = true;
            }
        }
        Ok(())
    }

    /// A filter must lose abandoned topics immediately, and limits their number. Without one, there may be many.
    fn forget_abandoned_if_due(&mut self, node: &mut dyn Calls<P>, now: Instant) {
        if node.node().broadcasts().topics().is_some() {
            return self.forget_abandoned(node, now);
        }
        self.sweeper.sweep_if_due(|| {
            self.streams.retain(|_, streams| streams.hub.is_read());
            self.streams.len()
        });
    }

    fn forget_abandoned(&mut self, node: &mut dyn Calls<P>, now: Instant) {
        self.streams.retain(|topic, streams| {
            let is_read = streams.hub.is_read();
            if !is_read && streams.is_extra {
                node.unsubscribe(now, topic);
            }
            is_read
        });
    }

    /// Passes a message to the streams of its topic. Returns whether [`Handle::events`] should also receive it.
    pub(crate) fn deliver(
        &mut self,
        node: &mut dyn Calls<P>,
        now: Instant,
        message: &Message,
        woken: &mut Vec<Waker>,
    ) -> bool {
        let is_old = self.since.is_some_and(|since| node.node().broadcasts().was_sent_before(message.id, since));
        if is_old || self.ignores_agents && message.topic().starts_with(topic::PREFIX) {
            return false;
        }
        let Some(streams) = self.streams.get_mut(message.topic()) else {
            // The topic's last stream may have been dropped, removing it from the filter, after this message was
            // queued.
            return is_in_filter(node, message.topic()) != Some(false);
        };
        streams.hub.publish(now, Event::Broadcast(message.clone()), woken);
        let is_extra = streams.is_extra;
        if !streams.hub.is_read() {
            self.forget_abandoned_if_due(node, now);
        }
        !is_extra
    }

    /// Returns the lag of the slowest stream.
    pub(crate) fn take_arrears(&mut self, now: Instant) -> Arrears {
        self.streams.values_mut().map(|streams| streams.hub.take_arrears(now)).fold(Arrears::default(), Arrears::worst)
    }

    /// Notifies the streams of topics whose messages the node has dropped.
    pub(crate) fn lag(&mut self, now: Instant, loss: &Loss, woken: &mut Vec<Waker>) {
        for (topic, streams) in &mut self.streams {
            let missed = loss.of_topic(topic);
            if missed > 0 {
                streams.hub.publish_loss(now, &Loss::new(Kind::Messages, missed), woken);
            }
        }
    }

    pub(crate) fn close(&mut self, woken: &mut Vec<Waker>) {
        self.closed = true;
        self.streams.values_mut().for_each(|streams| streams.hub.close(woken));
    }
}

/// Whether the node's filter includes a topic, or `None` if there is no filter.
fn is_in_filter<P: Peer>(node: &dyn Calls<P>, topic: &[u8]) -> Option<bool> {
    node.node().broadcasts().topics().map(|mut topics| topics.any(|known| known == topic))
}
