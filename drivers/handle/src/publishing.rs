//! Publishing broadcast messages, and tracking their delivery.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use gossip_core::broadcast::{BroadcastError, Class, Coverage, Delivery, MessageId, SendOptions, Survey};
use gossip_core::{Bytes, Event, Peer};

use crate::events::Events;
use crate::handle::{Handle, OUTCOMES};

/// # Publishing messages
impl<P: Peer> Handle<P> {
    /// Like [`Handle::publish_bytes`], but waits while the send queues are full or a receiver is far behind. If the
    /// future is dropped before it completes, nothing is sent.
    ///
    /// Waiting calls are not served in order: a large message can wait for as long as other tasks keep the queues full
    /// with small ones. The call returns when the message is queued. [`Handle::flush`] waits for its delivery.
    ///
    /// # Errors
    /// Returns the same errors as [`Handle::publish_bytes`], but never [`BroadcastError::Busy`].
    pub async fn publish_waiting<'o>(
        &self,
        options: impl Into<SendOptions<'o>>,
        topic: impl AsRef<[u8]>,
        payload: impl Into<Bytes>,
    ) -> Result<MessageId, BroadcastError> {
        let topic = topic.as_ref();
        let options = options.into();
        let payload = payload.into();
        self.coop().cooperate().await;

        let mut waker = None;
        poll_fn(|cx| {
            self.run(|state, now| {
                state.writable(BroadcastError::Leaving)?;
                let result = state.node.publish_bytes(now, options, topic, payload.clone());
                let Err(BroadcastError::Busy { retry_after }) = result else { return Poll::Ready(result) };
                state.watchers.retries.schedule(now, retry_after, &mut waker, cx);
                Poll::Pending
            })
        })
        .await
    }

    /// Sends a message of [`Class::Normal`] to all other members. Prefer [`Handle::publish_waiting`] in async code: it
    /// waits for capacity where this method fails with [`BroadcastError::Busy`].
    pub fn publish(&self, topic: impl AsRef<[u8]>, payload: &[u8]) -> Result<MessageId, BroadcastError> {
        let topic = topic.as_ref();
        self.run(|state, now| {
            state.writable(BroadcastError::Leaving)?;
            state.node.publish(now, Class::Normal.into(), topic, payload)
        })
    }

    /// Like [`Handle::publish`], with a [`Class`] or other [`SendOptions`], and without copying a large payload:
    /// packets are built from `payload` itself. Receivers get it from
    /// [`Message::payload_bytes`](gossip_core::broadcast::Message::payload_bytes).
    pub fn publish_bytes<'o>(
        &self,
        options: impl Into<SendOptions<'o>>,
        topic: impl AsRef<[u8]>,
        payload: Bytes,
    ) -> Result<MessageId, BroadcastError> {
        let topic = topic.as_ref();
        let options = options.into();
        self.run(|state, now| {
            state.writable(BroadcastError::Leaving)?;
            state.node.publish_bytes(now, options, topic, payload)
        })
    }

    /// Like [`Handle::publish_bytes`] for each payload, under one lock, so that the messages share packets. Stops at
    /// the first one that is rejected, and returns the ids of those before it.
    ///
    /// # Errors
    /// Returns an error if the first payload is rejected.
    pub fn publish_many(
        &self,
        options: SendOptions<'_>,
        topic: impl AsRef<[u8]>,
        payloads: &[Bytes],
    ) -> Result<Vec<MessageId>, BroadcastError> {
        self.publish_each(options, topic.as_ref(), payloads)
    }

    fn publish_each(
        &self,
        options: SendOptions<'_>,
        topic: &[u8],
        payloads: &[Bytes],
    ) -> Result<Vec<MessageId>, BroadcastError> {
        self.run(|state, now| {
            state.writable(BroadcastError::Leaving)?;
            state.readers.keep_checking(now);
            let mut ids = Vec::with_capacity(payloads.len());
            for payload in payloads {
                match state.node.publish_bytes(now, options, topic, payload.clone()) {
                    Ok(id) => ids.push(id),
                    Err(error) if ids.is_empty() => return Err(error),
                    Err(_) => break,
                }
            }
            Ok(ids)
        })
    }

    /// Cancels a message of this node. See [`BroadcastsMut::cancel`](gossip_core::broadcast::BroadcastsMut::cancel).
    pub fn cancel(&self, id: MessageId) -> Result<MessageId, BroadcastError> {
        self.run(|state, now| {
            state.writable(BroadcastError::Leaving)?;
            state.node.cancel(now, id)
        })
    }

    /// Returns how far a message has spread, as long as it is retained. See
    /// [`Broadcasts::delivery`](gossip_core::broadcast::Broadcasts::delivery).
    pub fn delivery(&self, id: MessageId) -> Option<Delivery> {
        self.shared().read(|state| state.node.node().broadcasts().delivery(id))
    }

    /// Polls members on whether they have a message, until at least `share` of them (0 to 1) have it with a confidence
    /// of 95 %, or the timeout expires. See [`Coverage::at_least`] for the result. The survey continues if this future
    /// is dropped.
    ///
    /// With `None` as the timeout, the survey ends after ten seconds, unless members are still downloading the payload.
    ///
    /// # Errors
    /// Returns an error if the message is no longer kept, too many surveys are running, or the node stops first.
    pub async fn wait_coverage(
        &self,
        id: MessageId,
        share: f64,
        within: impl Into<Option<Duration>>,
    ) -> Result<Coverage, BroadcastError> {
        let within = within.into();
        let survey = within.map_or(Survey::until(share), |within| Survey::until(share).within(within));
        let result = self.call_within(within.unwrap_or_default(), self.survey(id, share, survey)).await;
        result.unwrap_or(Err(BroadcastError::Leaving))
    }

    async fn survey(&self, id: MessageId, share: f64, survey: Survey) -> Result<Coverage, BroadcastError> {
        let mut events = self.run(|state, now| {
            state.writable(BroadcastError::Leaving)?;
            let wants = |event: &Event<P>| matches!(event, Event::Coverage(..) | Event::Left);
            let queue = state.hub.subscribe(OUTCOMES, wants);
            state.node.survey(now, id, survey)?;
            Ok(Events::new(queue))
        })?;
        while let Some(event) = events.recv().await {
            match event {
                Event::Coverage(of, coverage) if of == id => return Ok(coverage),
                // The result may be among the missed events. The node has the current state.
                Event::Lagged(_) => {
                    let known = self.delivery(id).and_then(|delivery| delivery.coverage);
                    if let Some(coverage) = known.filter(|known| known.at_least() >= share) {
                        return Ok(coverage);
                    }
                }
                Event::Left => break,
                _ => {}
            }
        }
        Err(BroadcastError::Leaving)
    }
}
