//! The interface of broadcast to the application.

use bytes::Bytes;

use super::Broadcast;
use super::bulk::Skipped;
use super::error::BroadcastError;
use super::flow::Flow;
use super::flow::follower::Laggard;
use super::log::history::History;
use super::message::{MessageId, SendOptions};
use super::receipts::coverage::{Coverage, Survey};
use super::receipts::sampling::Samples;
use super::receipts::{Delivery, Receipts};
use super::send::max_len;
use super::topics::Topics;
use crate::config::Config;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::unread::Arrears;
use crate::wire::broadcast::{Class, MAX_TOPIC};

/// Read access to broadcast, from [`crate::Node::broadcasts`]. Cheap to create.
#[derive(Clone, Copy, Debug)]
pub struct Broadcasts<'a> {
    history: &'a History,
    receipts: &'a Receipts,
    /// The samples, the time, and the number of other live members.
    samples: (&'a Samples, Instant, usize),
    topics: &'a Topics,
    flow: &'a Flow,
    bulk_bytes: usize,
    mtu: usize,
}

impl<'a> Broadcasts<'a> {
    pub(crate) fn new(
        history: &'a History,
        receipts: &'a Receipts,
        samples: (&'a Samples, Instant, usize),
        topics: &'a Topics,
        flow: &'a Flow,
        bulk_bytes: usize,
        config: &Config,
    ) -> Self {
        Self { history, receipts, samples, topics, flow, bulk_bytes, mtu: config.transport.datagram_mtu }
    }

    /// Returns how far a message has spread, while `broadcast.history` keeps it. Mostly useful for own messages.
    pub fn delivery(&self, id: MessageId) -> Option<Delivery> {
        let (pushed, acknowledged) = self.history.delivery(self.history.find(id)?)?;
        Some(Delivery { pushed, acknowledged, coverage: self.receipts.coverage(id) })
    }

    /// Returns how many members have the messages of all senders, by a few questions in the last five minutes: each was about
    /// a message that this node had for some seconds. `None` if there were no messages.
    pub fn coverage(&self) -> Option<Coverage> {
        let (samples, now, others) = self.samples;
        samples.coverage(now, others)
    }

    /// Returns when a kept message was sent, in this node's time and to a few tenths of a second. A node that joins
    /// also receives older messages from the history of other members, which this time distinguishes from new ones.
    pub fn sent_at(&self, id: MessageId) -> Option<Instant> {
        self.history.born(self.history.find(id)?)
    }

    /// Returns the topics that this node subscribes to, or `None` if it receives all.
    pub fn topics(&self) -> Option<impl Iterator<Item = &'a [u8]> + use<'a>> {
        self.topics.names().map(|names| names.iter().map(|name| &**name))
    }

    /// Returns the members that have held up this node's messages for a second or more, and those that have missed some
    /// in the last five minutes because this node has stopped waiting.
    pub fn laggards(&self) -> impl Iterator<Item = Laggard> + use<'a> {
        let (_, now, _) = self.samples;
        self.flow.laggards(now)
    }

    /// Whether this node refuses messages until other members have confirmed earlier ones.
    #[doc(hidden)]
    pub fn awaits_members(&self, config: &Config) -> bool {
        self.flow.retry_after(config, false).is_some()
    }

    /// Number of messages that readers on this node have missed because they were stuck, or 0 after five minutes without
    /// such a loss.
    pub fn missed_by_readers(&self) -> u64 {
        let (_, now, _) = self.samples;
        self.flow.readers.missed.recent(now)
    }

    /// Number of messages kept for members that missed them.
    pub fn history_len(&self) -> usize {
        self.history.len()
    }

    /// Approximate size of the kept messages in bytes, at most `broadcast.history_bytes`.
    pub fn history_bytes(&self) -> usize {
        self.history.bytes()
    }

    /// Size of the payloads that are sent in parts, including parts still to come. `broadcast.bulk_bytes` limits it.
    pub fn bulk_bytes(&self) -> usize {
        self.bulk_bytes
    }

    /// Maximum length of topic and payload together for a message in one piece. Options of the message take some of
    /// this space. Longer messages are sent in parts.
    pub fn one_piece(&self) -> usize {
        max_len(self.mtu)
    }
}

/// Write access to broadcast, from [`crate::Node::broadcasts_mut`].
#[derive(Debug)]
pub struct BroadcastsMut<'a, P: Peer> {
    state: &'a mut Broadcast<P>,
    cx: Cx<'a, P>,
    running: bool,
}

impl<'a, P: Peer> BroadcastsMut<'a, P> {
    pub(crate) fn new(state: &'a mut Broadcast<P>, cx: Cx<'a, P>, running: bool) -> Self {
        Self { state, cx, running }
    }

    /// Sends a message of [`Class::Normal`] to all other members. Sending the same bytes twice makes two messages.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    pub fn send(&mut self, topic: &[u8], payload: &[u8]) -> Result<MessageId, BroadcastError> {
        self.send_with(Class::Normal, topic, payload)
    }

    /// Sends a message with [`SendOptions`], or with a [`Class`] alone.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    pub fn send_with<'o>(
        &mut self,
        options: impl Into<SendOptions<'o>>,
        topic: &[u8],
        payload: &[u8],
    ) -> Result<MessageId, BroadcastError> {
        self.publish(&options.into(), topic, Payload::Borrowed(payload))
    }

    /// Like [`Self::send_with`], without copying a payload that is sent in parts: packets are built from `payload` itself.
    /// The node holds it for as long as it keeps the message, and a slice holds its whole buffer.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    pub fn send_bytes<'o>(
        &mut self,
        options: impl Into<SendOptions<'o>>,
        topic: &[u8],
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError> {
        self.publish(&options.into(), topic, Payload::Owned(payload))
    }

    fn publish(
        &mut self,
        options: &SendOptions<'_>,
        topic: &[u8],
        payload: Payload<'_>,
    ) -> Result<MessageId, BroadcastError> {
        if topic.first() == Some(&0) {
            return Err(BroadcastError::ReservedTopic);
        }
        self.is_running()?;
        self.state.publish(&mut self.cx, options, topic, payload)
    }

    /// Cancels a message that this node sent: members that have not received it yet will not deliver it. The
    /// cancellation travels as a message of its own, as reliably as any other. Its id is returned.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    pub fn cancel(&mut self, id: MessageId) -> Result<MessageId, BroadcastError> {
        self.is_running()?;
        if id.origin() != *self.cx.me {
            return Err(BroadcastError::NotOwn);
        }
        self.state.cancel(&mut self.cx, id)
    }

    /// Asks a random sample of members whether they have a kept message, and repeats the question until enough have it
    /// or the time is over. [`crate::Event::Coverage`] then reports the result. [`Broadcasts::delivery`] shows the
    /// progress meanwhile. For a payload in parts only the manifest counts.
    ///
    /// # Errors
    /// [`BroadcastError::Gone`] if the message is no longer kept, [`BroadcastError::Busy`] while too many surveys run.
    pub fn survey(&mut self, id: MessageId, survey: Survey) -> Result<(), BroadcastError> {
        self.is_running()?;
        self.state.survey(&mut self.cx, id, survey)
    }

    /// Subscribes to a topic. Until the first call a node receives messages of all topics, afterwards only those of the
    /// topics that it has subscribed to. It still relays what its neighbours want. From other topics it receives only
    /// message ids. Messages that were sent before the subscription are not fetched.
    ///
    /// # Errors
    /// [`BroadcastError::TopicLength`], [`BroadcastError::ReservedTopic`], [`BroadcastError::TooManyTopics`].
    pub fn subscribe(&mut self, topic: &[u8]) -> Result<(), BroadcastError> {
        let mut names = self.state.topics.names().cloned().unwrap_or_default();
        if topic.len() > MAX_TOPIC {
            return Err(BroadcastError::TopicLength);
        }
        if topic.first() == Some(&0) {
            return Err(BroadcastError::ReservedTopic);
        }
        if names.contains(topic) {
            return Ok(());
        }
        let max = self.cx.config.broadcast.max_topics;
        if names.len() >= max {
            return Err(BroadcastError::TooManyTopics { max });
        }
        names.insert(topic.into());
        self.state.restrict(&mut self.cx, Some(names));
        Ok(())
    }

    /// Ends a subscription made with [`Self::subscribe`]. After the last one has ended the node receives no messages,
    /// but it can still send.
    pub fn unsubscribe(&mut self, topic: &[u8]) {
        let Some(mut names) = self.state.topics.names().cloned() else { return };
        if names.remove(topic) {
            self.state.restrict(&mut self.cx, Some(names));
        }
    }

    /// Receives messages of all topics again, which is the default.
    pub fn subscribe_all(&mut self) {
        if self.state.topics.names().is_some() {
            self.state.restrict(&mut self.cx, None);
        }
    }

    /// Leaves out the large payloads of messages that were sent before a time. Call it before the join. A node
    /// otherwise fetches all those of the last `broadcast.history`. It still does if it knows only one other member,
    /// once any member departs, and after [`Self::fetch_skipped_payloads`].
    ///
    /// The age of a message is known to a few tenths of a second, so those of the last second before that time still
    /// come. No message counts as older than [`Instant::ZERO`], so the clock has to start later than that.
    pub fn skip_payloads_before(&mut self, time: Instant) {
        self.state.bulk.skipped = Skipped::sent_before(time);
    }

    /// Ends [`Self::skip_payloads_before`], and fetches the payloads of the skipped messages that are still kept.
    pub fn fetch_skipped_payloads(&mut self) {
        self.state.fetch_skipped(&mut self.cx);
    }

    /// The messages that [`Self::skip_payloads_before`] has left out, and that may still be delivered.
    pub fn skipped_payloads(&self) -> impl Iterator<Item = MessageId> {
        self.state.skipped()
    }

    /// Sets the function that finds a zone in the metadata of members without `membership.zone`.
    #[doc(hidden)]
    pub fn set_zone_reader(&mut self, reader: fn(&[u8]) -> Option<alloc::string::String>) {
        self.cx.table.set_zone_reader(reader);
    }

    /// Tells the node how far the readers behind a driver's own queues lag, so that senders wait for them.
    #[doc(hidden)]
    pub fn handle_arrears(&mut self, arrears: Arrears) {
        self.state.flow.readers.note_driver(self.cx.now, arrears);
    }

    fn is_running(&self) -> Result<(), BroadcastError> {
        if !self.cx.config.broadcast.enabled {
            Err(BroadcastError::Disabled)
        } else if !self.running {
            Err(BroadcastError::Leaving)
        } else {
            Ok(())
        }
    }
}
