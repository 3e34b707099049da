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
pub(crate) use topics::{FIRST_SUBSCRIPTION, Topics};

/// Pause before a message is offered again to a node that has no room for it.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The unique id, which has the id of the sender.
    pub id: MessageId,
    /// The name of the sender.
    pub from: String,
    /// The topic.
    pub topic: Bytes,
    /// The content.
    pub payload: Bytes,
}

/// A topic, from [`Mesh::topic`].
#[derive(Clone, Debug)]
pub struct Topic<P: Address = SocketAddr> {
    mesh: Mesh<P>,
    name: Bytes,
}

impl<P: Address> Mesh<P> {
    /// The topic with this name, which must not begin with `@gossip/`.
    pub fn topic(&self, name: impl AsRef<[u8]>) -> Topic<P> {
        Topic { mesh: self.clone(), name: Bytes::copy_from_slice(name.as_ref()) }
    }

    /// Sends a message without waiting for room, and hands it to the subscribers here. Unlike [`Topic::publish`] it
    /// reports the node's own error.
    ///
    /// # Errors
    /// See [`BroadcastError`].
    pub fn try_publish(
        &self,
        options: SendOptions<'_>,
        topic: Bytes,
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError> {
        if topic.starts_with(PREFIX) {
            return Err(BroadcastError::ReservedTopic);
        }
        let id = self.handle().publish_bytes(options, &topic, payload.clone())?;
        let message = Kept { id, sent: self.shared.now(), topic, payload };
        lock(&self.shared.past).keep(message.clone());
        // This fails only if nobody reads all events.
        _ = self.shared.topics.own.send(message.clone());
        self.shared.topics.deliver(message, true);
        Ok(id)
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
        loop {
            match self.mesh.try_publish(options, self.name.clone(), payload.clone()) {
                Err(BroadcastError::Busy { .. }) => self.mesh.sleep(RETRY_PAUSE).await,
                sent => return sent.map_err(|error| self.refused(error)),
            }
        }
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
                (kept, true) if !kept.topic.starts_with(PREFIX) => self.topics.deliver(kept, false),
                _ => {}
            },
            Event::Gap { .. } | Event::Lagged(_) => self.topics.report_gap(),
            _ => {}
        }
    }

    /// Records a message, and returns whether it is new to the application.
    pub(crate) fn receive(&self, message: &broadcast::Message) -> (Kept, bool) {
        let (sent, now) = self.handle.with(|node, now| (node.broadcasts().sent_at(message.id).unwrap_or(now), now));
        let (topic, payload) = (Bytes::copy_from_slice(message.topic()), message.payload_bytes());
        let kept = Kept { id: message.id, sent, topic, payload };
        let is_new = lock(&self.past).receive(now, &kept);
        (kept, is_new)
    }

    pub(crate) fn named(&self, Kept { id, topic, payload, .. }: Kept) -> Message {
        Message { id, from: self.name_of(id.origin), topic, payload }
    }
}
