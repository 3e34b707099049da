//! Publishes this node's own messages. Each is validated, assigned the next sequence number, and then stored and
//! forwarded like a received message.
//!
//! A payload that does not fit into one datagram is sent *in parts*. The message then carries only a manifest, and the
//! module `bulk` transfers the parts. An *ordered* message is delivered only after its sender's earlier ordered ones. A
//! *withdrawn* message has an id but no content.
//!
//! See [`crate::broadcast`] for the other terms, and [`crate::protocol::Cx`] for `cx`.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::error::BroadcastError;
use super::message::{MessageId, SendOptions, StoredMessage};
use super::{Broadcast, LastSent};
use crate::config::Config;
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::{Body, Class, Content, MAX_AFTER, MAX_MESSAGE_KEY, MAX_TOPIC, Order, ShortId};
use crate::wire::bulk::{MAX_PARTS, Manifest};

/// Bytes of a datagram that are reserved for headers when it carries one whole message.
const MESSAGE_OVERHEAD: usize = 96;
/// Bytes of a datagram that are reserved for headers when it carries one part of a large payload.
const PART_OVERHEAD: usize = 48;

/// Returns the length of the parts into which this node splits a large payload.
pub(super) fn part_len(config: &Config) -> u16 {
    (config.transport.datagram_mtu - PART_OVERHEAD) as u16
}

/// The content of a new message.
#[derive(Clone, Copy)]
enum OutgoingContent<'a> {
    /// The whole payload.
    Payload(&'a [u8]),
    /// The encoded description of a payload that follows in parts.
    Manifest(&'a [u8]),
}

/// Returns the maximum combined length of topic and payload that fits into one datagram.
pub(crate) fn max_len(mtu: usize) -> usize {
    mtu.saturating_sub(MESSAGE_OVERHEAD)
}

impl<P: Peer> Broadcast<P> {
    /// Validates and publishes a message. Unlike the public API, this function accepts reserved topics and works while
    /// the node is leaving, both of which the key-value store needs.
    pub(crate) fn publish(
        &mut self,
        cx: &mut Cx<'_, P>,
        options: &SendOptions<'_>,
        topic: &[u8],
        payload: Payload<'_>,
    ) -> Result<MessageId, BroadcastError> {
        if options.key.is_some_and(|key| key.is_empty() || key.len() > MAX_MESSAGE_KEY) {
            return Err(BroadcastError::KeyLength);
        }
        if options.after.len() > MAX_AFTER {
            return Err(BroadcastError::TooManyBefore);
        }
        let max_bytes = max_len(cx.config.transport.datagram_mtu).saturating_sub(options.wire_len());
        if topic.len() > MAX_TOPIC {
            return Err(BroadcastError::TopicLength);
        }
        let is_internal = topic.first() == Some(&0) || topic.starts_with(crate::reserved::topic::PREFIX);
        self.check_backpressure(cx, options.class, is_internal)?;

        let fits_datagram = topic.len() + payload.len() <= max_bytes;
        if !fits_datagram && options.ordered {
            // Ordered messages cannot be split, because a receiver might reassemble them out of order.
            return Err(BroadcastError::TooLarge { max: max_bytes });
        }
        let id = if fits_datagram {
            self.send(cx, options, topic, OutgoingContent::Payload(&payload))
        } else {
            self.send_in_parts(cx, options, topic, payload)?
        };
        self.follow_manifests(cx);
        Ok(id)
    }

    /// Sends a payload that is too large for a datagram: broadcasts its manifest, and stores the payload for members to
    /// fetch.
    fn send_in_parts(
        &mut self,
        cx: &mut Cx<'_, P>,
        options: &SendOptions<'_>,
        topic: &[u8],
        payload: Payload<'_>,
    ) -> Result<MessageId, BroadcastError> {
        let part_len = part_len(cx.config);
        let wire_limit = (u64::from(part_len) * u64::from(MAX_PARTS)).min(u32::MAX.into());
        let store_limit = cx.config.broadcast.bulk_bytes / 2;
        let max_bytes = usize::try_from(wire_limit).unwrap_or(usize::MAX).min(store_limit);
        if payload.len() > max_bytes {
            return Err(BroadcastError::TooLarge { max: max_bytes });
        }

        self.bulk.reserve_own(cx, payload.len()).map_err(|retry_after| busy_error(cx, retry_after))?;
        self.skip_colliding_ids(cx, options.class);

        let manifest = Manifest::of(cx.hashes, part_len, &payload);
        let id = self.send(cx, options, topic, OutgoingContent::Manifest(&manifest.encode()));
        if let Some(message) = self.find(id).cloned() {
            let short_id = ShortId::of(cx.hashes.short(id.origin()), id.sequence);
            self.bulk.publish(cx, short_id, message, manifest, payload.into_bytes());
        }
        Ok(id)
    }

    /// Advances past any sequence number that would give the next message the same short id as a stored large payload,
    /// because payloads are looked up by short id. Each skipped number is sent as a withdrawn message, so that
    /// receivers see no gap.
    fn skip_colliding_ids(&mut self, cx: &mut Cx<'_, P>, class: Class) {
        while self.bulk.knows(ShortId::of(cx.hashes.short(*cx.me), self.next_sequence(cx))) {
            let id = self.next_id(cx);
            self.accept_message(cx, StoredMessage::Withdrawn { id, class, back: 0 }, 0, None);
        }
    }

    /// Assigns a sequence number to a message, encodes it, stores it in the history, and starts broadcasting it.
    fn send(
        &mut self,
        cx: &mut Cx<'_, P>,
        options: &SendOptions<'_>,
        topic: &[u8],
        content: OutgoingContent<'_>,
    ) -> MessageId {
        let id = self.next_id(cx);
        let predecessors: SmallVec<u8, 4> =
            options.after.iter().filter_map(|id| self.encode_short_id(*id)).flatten().collect();
        let order = options.ordered.then(|| Order { previous: self.chain_ordered(id), after: &predecessors });

        let (OutgoingContent::Payload(payload) | OutgoingContent::Manifest(payload)) = content;
        let body = Body::Content(Content {
            expires: options.expires_ms(),
            key: options.key.unwrap_or_default(),
            order,
            in_parts: matches!(content, OutgoingContent::Manifest(_)),
            topic,
            payload,
            ..Content::default()
        });
        self.accept_message(cx, StoredMessage::new(cx.now, id, options.class, &body), 0, None);
        id
    }

    /// Cancels `target`, a message published by this node, by sending a cancellation that refers to it. Fails if the
    /// history no longer has the content of `target`.
    pub(super) fn cancel(&mut self, cx: &mut Cx<'_, P>, target: MessageId) -> Result<MessageId, BroadcastError> {
        self.check_backpressure(cx, Class::Urgent, false)?;
        let canceled = self.log.history.find(target).and_then(|index| self.log.history.get(index));
        let class = canceled.ok_or(BroadcastError::Gone)?.class;
        let id = self.next_id(cx);
        let cancellation = StoredMessage::Withdrawn { id, class, back: id.sequence - target.sequence };
        self.accept_message(cx, cancellation, 0, None);
        self.follow_manifests(cx);
        Ok(id)
    }

    /// Returns the 4-byte wire form of a message's id, or `None` if the message has left the history.
    fn encode_short_id(&self, id: MessageId) -> Option<[u8; 4]> {
        let short = self.log.history.find(id).and_then(|index| self.log.history.short(index))?;
        Some(short.0.to_be_bytes())
    }

    /// Records `id` as this node's latest ordered message. Returns the distance to the previous one in sequence
    /// numbers, or 0 if the previous one is no longer stored or this generation has none.
    fn chain_ordered(&mut self, id: MessageId) -> u64 {
        let previous = self.last_ordered.replace(id).filter(|previous| previous.origin() == id.origin());
        let previous =
            previous.filter(|previous| self.flow.holds(*previous) || self.log.history.find(*previous).is_some());
        previous.map_or(0, |previous| id.sequence - previous.sequence)
    }

    /// Returns the sequence number of the next message. Each generation (run) of this node starts at 1.
    fn next_sequence(&self, cx: &Cx<'_, P>) -> u64 {
        if self.last_sent.generation == cx.me.generation { self.last_sent.sequence + 1 } else { 1 }
    }

    /// Allocates the next message id.
    fn next_id(&mut self, cx: &Cx<'_, P>) -> MessageId {
        let sequence = self.next_sequence(cx);
        self.last_sent = LastSent { generation: cx.me.generation, sequence };
        MessageId::new(*cx.me, sequence)
    }

    /// Fails with `Busy` if too much data is unsent or unconfirmed.
    fn check_backpressure(&self, cx: &mut Cx<'_, P>, class: Class, is_internal: bool) -> Result<(), BroadcastError> {
        let may_use_reserve = is_internal || class == Class::Urgent;
        match self.is_busy(cx, class).or_else(|| self.flow.retry_after(cx.config, may_use_reserve)) {
            Some(retry_after) => Err(busy_error(cx, retry_after)),
            None => Ok(()),
        }
    }
}

/// Counts a message that was rejected because a queue or the payload store is full, and returns the `Busy` error.
fn busy_error<P>(cx: &mut Cx<'_, P>, retry_after: Duration) -> BroadcastError {
    cx.stats.broadcast_busy += 1;
    BroadcastError::Busy { retry_after }
}
