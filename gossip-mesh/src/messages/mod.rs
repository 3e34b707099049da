//! Messages to all members, by topic.

mod backlog;
mod past;
mod topics;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use gossip_core::Event;
use gossip_core::broadcast::{self, BroadcastError};
pub use gossip_core::broadcast::{Class, MessageId, SendOptions};
use gossip_core::reserved::topic::PREFIX;

use crate::error::{Error, ErrorKind, Result};
use crate::lock;
use crate::mesh::{Mesh, Shared};
use crate::subscription::{Source, Subscription};
use crate::transport::Address;
pub(crate) use backlog::Backlog;
pub(crate) use past::{Kept, Past};
pub(crate) use topics::{FIRST_SUBSCRIPTION, Own, Topics};

/// Pause before a message is offered again to a node that has no room for it.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Number of messages, and of their bytes, after which a batch lets other tasks have the node.
const BATCH: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
/// Maximum number of senders whose names are remembered.
const MAX_SENDERS: usize = 1024;

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message<T = Bytes> {
    /// The unique id, which has the id of the sender.
    pub id: MessageId,
    /// The name of the sender.
    pub from: String,
    /// The topic.
    pub topic: Bytes,
    /// The content.
    pub payload: T,
}

/// A topic, from [`Mesh::topic`].
#[derive(Clone, Debug)]
pub struct Topic<P: Address = SocketAddr> {
    mesh: Mesh<P>,
    name: Bytes,
}

impl<P: Address> Mesh<P> {
    /// The topic with this name, which must not begin with `@gossip/`.
    ///
    /// ```
    /// # gossip_mesh::testing::Network::check(1, async |net| {
    /// # let [mesh, other] = net.start(["web-1", "db-1"]).await?;
    /// let mut deploys = other.topic("deploy").subscribe();
    /// mesh.topic("deploy").publish("v2").await?;
    /// let message = deploys.next().await.unwrap()?;
    /// assert!(message.from == "web-1" && message.payload == "v2");
    /// # Ok(()) });
    /// ```
    pub fn topic(&self, name: impl AsRef<[u8]>) -> Topic<P> {
        Topic { mesh: self.clone(), name: Bytes::copy_from_slice(name.as_ref()) }
    }

    /// Sends a message without waiting for room, and hands it to the subscribers here. Unlike [`Topic::publish`] it
    /// reports the node's own error.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    #[doc(hidden)]
    pub fn try_publish(
        &self,
        options: SendOptions<'_>,
        topic: Bytes,
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError> {
        self.try_publish_many(options, topic, &[payload]).map(|ids| ids[0])
    }

    /// As [`Mesh::try_publish`], for the first payloads of a list: as many as there is room for, up to 256 or 1 MiB.
    /// Returns their ids. The caller offers the rest again.
    ///
    /// # Errors
    /// If the first payload is refused. See [`BroadcastError`].
    #[allow(clippy::needless_pass_by_value, reason = "the same arguments as `try_publish`")]
    #[doc(hidden)]
    pub fn try_publish_many(
        &self,
        options: SendOptions<'_>,
        topic: Bytes,
        payloads: &[Bytes],
    ) -> Result<Vec<MessageId>, BroadcastError> {
        if topic.starts_with(PREFIX) {
            return Err(BroadcastError::ReservedTopic);
        }
        let mut bytes = 0;
        let has_room = |payload: &&Bytes| {
            bytes += payload.len();
            bytes - payload.len() < BATCH_BYTES
        };
        let count = payloads.iter().take(BATCH).take_while(has_room).count();
        let ids = self.handle().publish_many(options, &topic, &payloads[..count])?;
        let sent = self.shared.now();
        let kept = |(id, payload): (&MessageId, &Bytes)| Kept {
            id: *id,
            sent,
            topic: topic.clone(),
            payload: payload.clone(),
        };
        let messages: Arc<[Kept]> = ids.iter().zip(payloads).map(kept).collect();
        let mut past = lock(&self.shared.past);
        messages.iter().for_each(|message| past.keep(message.clone()));
        drop(past);
        self.shared.topics.deliver_own(messages);
        Ok(ids)
    }
}

impl<P: Address> Topic<P> {
    /// Sends a message to the subscribers on all members, this one included. It waits while too much is in flight.
    ///
    /// # Errors
    /// If the topic is invalid, the payload is too long, or the member has stopped.
    pub async fn publish(&self, payload: impl Into<Bytes>) -> Result<MessageId> {
        self.publish_with(SendOptions::new(), payload).await
    }

    /// As [`Topic::publish`], with an urgency, an expiry or an order.
    ///
    /// # Errors
    /// As [`Topic::publish`].
    pub async fn publish_with(&self, options: SendOptions<'_>, payload: impl Into<Bytes>) -> Result<MessageId> {
        let payload = payload.into();
        self.mesh.shared.runtime.cooperate().await;
        loop {
            match self.mesh.try_publish(options, self.name.clone(), payload.clone()) {
                Err(BroadcastError::Busy { .. }) => self.mesh.sleep(RETRY_PAUSE).await,
                sent => return sent.map_err(|error| self.refused(error)),
            }
        }
    }

    /// As [`Topic::publish_with`] for each payload, in order. It costs much less for each message.
    ///
    /// # Errors
    /// As [`Topic::publish`]. The payloads before the refused one are sent, and the error says how many they are.
    pub async fn publish_many(
        &self,
        options: SendOptions<'_>,
        payloads: impl IntoIterator<Item = impl Into<Bytes>>,
    ) -> Result<Vec<MessageId>> {
        let payloads: Vec<Bytes> = payloads.into_iter().map(Into::into).collect();
        let mut ids = Vec::with_capacity(payloads.len());
        while ids.len() < payloads.len() {
            match self.mesh.try_publish_many(options, self.name.clone(), &payloads[ids.len()..]) {
                Ok(sent) => {
                    ids.extend(sent);
                    futures_lite::future::yield_now().await;
                }
                Err(BroadcastError::Busy { .. }) => self.mesh.sleep(RETRY_PAUSE).await,
                Err(error) => {
                    let (topic, sent) = (self.name.escape_ascii(), ids.len());
                    let message = format!("the topic \"{topic}\", after {sent} messages were sent: {error}");
                    return Err(Error::of_broadcast(message, error));
                }
            }
        }
        Ok(ids)
    }

    /// Subscribes to the messages from now on. Each comes once, also across restarts with a data directory.
    ///
    /// In the first ten seconds of a member, messages wait for the first subscription to their topic. A reader that
    /// misses messages, for example because it is 64 MiB behind, gets one [`ErrorKind::Lagged`] and goes on.
    pub fn subscribe(&self) -> Subscription<Result<Message>> {
        let queue = self.mesh.shared.topics.subscribe(&self.name);
        // A node receives all topics, unless its configuration lists some.
        let added = self.mesh.handle().with(|node, now| {
            let is_restricted = node.broadcasts().topics().is_some();
            if self.name.starts_with(PREFIX) {
                return Err(BroadcastError::ReservedTopic);
            }
            if is_restricted { node.broadcasts_mut(now).subscribe(&self.name) } else { Ok(()) }
        });
        let (queue, refusal) = (added.is_ok().then_some(queue), added.err().map(|error| self.refused(error)));
        Subscription::new(Reader { shared: Arc::clone(&self.mesh.shared), queue, refusal })
    }

    fn refused(&self, error: BroadcastError) -> Error {
        Error::of_broadcast(format!("the topic \"{}\": {error}", self.name.escape_ascii()), error)
    }
}

struct Reader<P: Address> {
    shared: Arc<Shared<P>>,
    queue: Option<topics::Queue>,
    refusal: Option<Error>,
}

impl<P: Address> Source for Reader<P> {
    type Item = Result<Message>;

    async fn next(&mut self) -> Option<Result<Message>> {
        let Some(queue) = &mut self.queue else { return self.refusal.take().map(Err) };
        let gap = || Error::new(ErrorKind::Lagged, "messages of this topic may have been missed");
        Some(queue.recv().await?.map(|kept| self.shared.named(kept)).ok_or_else(gap))
    }
}

impl<P: Address> Shared<P> {
    /// Takes each event of the node, once.
    pub(crate) fn note(&self, event: &Event<P>) {
        match event {
            Event::Members(_) => {
                if let (2.., now) = self.handle.with(|node, now| (node.members().live(), now)) {
                    lock(&self.past).join(now);
                }
            }
            Event::SeenAt { observed, advertised } => {
                *lock(&self.seen_at) = (observed != advertised).then(|| observed.clone());
            }
            Event::Broadcast(message) => match self.receive(message) {
                (kept, true) if !kept.topic.starts_with(PREFIX) => self.topics.deliver(kept),
                _ => {}
            },
            Event::Gap { .. } | Event::Lagged(_) => self.topics.report_gap(),
            _ => {}
        }
    }

    /// Records a message, and returns whether it is new to the application.
    pub(crate) fn receive(&self, message: &broadcast::Message) -> (Kept, bool) {
        let (sent, now) = self.handle.inspect(|node, now| (node.broadcasts().sent_at(message.id).unwrap_or(now), now));
        let (topic, payload) = (Bytes::copy_from_slice(message.topic()), message.payload_bytes());
        let kept = Kept { id: message.id, sent, topic, payload };
        let is_new = lock(&self.past).receive(now, &kept);
        (kept, is_new)
    }

    pub(crate) fn named(&self, Kept { id, topic, payload, .. }: Kept) -> Message {
        Message { id, from: self.sender_of(id), topic, payload }
    }

    /// Returns the name of a message's sender. It is remembered, because each look-up decodes the member's profile.
    fn sender_of(&self, id: MessageId) -> String {
        let sender = (id.origin, id.generation);
        if let Some(name) = lock(&self.topics.senders).get(&sender) {
            return name.clone();
        }
        let is_named = |row: gossip_core::Member<'_, P>| row.generation == id.generation && !row.metadata.is_empty();
        let is_final = self.handle.inspect(|node, _| node.members().get(id.origin).is_some_and(is_named));
        let name = self.name_of(id.origin);
        if is_final {
            let mut senders = lock(&self.topics.senders);
            if senders.len() >= MAX_SENDERS {
                senders.clear();
            }
            senders.insert(sender, name.clone());
        }
        name
    }
}
