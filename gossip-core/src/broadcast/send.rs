//! Sends messages of this node: checks and numbers them, and divides payloads that are too long for a datagram.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::Broadcast;
use super::error::BroadcastError;
use super::message::{Held, MessageId, SendOptions};
use crate::payload::Payload;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::{Body, Class, Content, MAX_AFTER, MAX_MESSAGE_KEY, MAX_TOPIC, Order, ShortId};
use crate::wire::bulk::{MAX_PARTS, Manifest};

/// Maximum length of a packet besides topic and payload: header, list of ids, section, message.
const OVERHEAD: usize = 96;
/// Maximum length of a packet besides the bytes of a part.
const PART_OVERHEAD: usize = 48;

/// Maximum length of topic and payload together for a message in one piece.
pub(crate) fn max_len(mtu: usize) -> usize {
    mtu.saturating_sub(OVERHEAD)
}

impl<P: Peer> Broadcast<P> {
    /// Sends a message. Internal protocols call this directly, with reserved topics and while the node is leaving.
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
        let max = max_len(cx.config.transport.datagram_mtu).saturating_sub(options.wire_len());
        if topic.len() > MAX_TOPIC {
            return Err(BroadcastError::TopicLength);
        }
        self.check_room(cx, options.class)?;
        let fits = topic.len() + payload.len() <= max;
        if !fits && options.ordered {
            // A member may complete a later payload before an earlier one, which would break the order.
            return Err(BroadcastError::TooLarge { max });
        }
        let id = if fits {
            self.send(cx, options, topic, &payload, false)
        } else {
            self.send_in_parts(cx, options, topic, payload)?
        };
        self.follow_manifests(cx);
        Ok(id)
    }

    /// Sends a manifest, and offers the payload to members that want it.
    fn send_in_parts(
        &mut self,
        cx: &mut Cx<'_, P>,
        options: &SendOptions<'_>,
        topic: &[u8],
        payload: Payload<'_>,
    ) -> Result<MessageId, BroadcastError> {
        let part = (cx.config.transport.datagram_mtu - PART_OVERHEAD) as u16;
        let most = u64::from(part) * u64::from(MAX_PARTS);
        let most = usize::try_from(most.min(u32::MAX.into())).unwrap_or(usize::MAX);
        let max = most.min(cx.config.broadcast.bulk_bytes / 2);
        if payload.len() > max {
            return Err(BroadcastError::TooLarge { max });
        }
        self.bulk.make_own_room(cx, payload.len()).map_err(|retry_after| busy(cx, retry_after))?;
        self.skip_taken_ids(cx, options.class);
        let manifest = Manifest::of(cx.hashes, part, &payload);
        let id = self.send(cx, options, topic, &manifest.encode(), true);
        if let Some(head) = self.find(id).cloned() {
            let short = ShortId::of(cx.hashes.short(id.origin()), id.sequence);
            self.bulk.publish(cx, short, head, manifest, payload.into_bytes());
        }
        Ok(id)
    }

    /// Uses up sequence numbers whose short ids belong to other payloads, because the store is keyed by short ids.
    fn skip_taken_ids(&mut self, cx: &mut Cx<'_, P>, class: Class) {
        while self.bulk.knows(ShortId::of(cx.hashes.short(*cx.me), self.next_sequence(cx))) {
            let id = self.next_id(cx);
            self.accept_message(cx, Held::Withdrawn { id, class, back: 0 }, 0, None);
        }
    }

    fn send(
        &mut self,
        cx: &mut Cx<'_, P>,
        options: &SendOptions<'_>,
        topic: &[u8],
        payload: &[u8],
        in_parts: bool,
    ) -> MessageId {
        let id = self.next_id(cx);
        let (expires, key) = (options.expires_ms(), options.key.unwrap_or_default());
        let after: SmallVec<[u8; 4]> = options.after.iter().filter_map(|id| self.short_of(*id)).flatten().collect();
        let order = options.ordered.then(|| Order { previous: self.next_ordered(id), after: &after });
        let body = Body::Content(Content { expires, key, order, in_parts, topic, payload, ..Content::default() });
        self.accept_message(cx, Held::new(cx.now, id, options.class, &body), 0, None);
        id
    }

    /// Cancels a message of this node whose content is still kept. The cancellation is a message of its own.
    pub(super) fn cancel(&mut self, cx: &mut Cx<'_, P>, other: MessageId) -> Result<MessageId, BroadcastError> {
        self.check_room(cx, Class::Urgent)?;
        let canceled = self.log.history.find(other).and_then(|place| self.log.history.get(place));
        let class = canceled.ok_or(BroadcastError::Gone)?.class;
        let id = self.next_id(cx);
        let held = Held::Withdrawn { id, class, back: id.sequence - other.sequence };
        self.accept_message(cx, held, 0, None);
        self.follow_manifests(cx);
        Ok(id)
    }

    fn short_of(&self, id: MessageId) -> Option<[u8; 4]> {
        let short = self.log.history.find(id).and_then(|place| self.log.history.short(place))?;
        Some(short.0.to_be_bytes())
    }

    /// Makes this message the last ordered one. Returns the distance to the one before, or 0 if that is not kept.
    fn next_ordered(&mut self, id: MessageId) -> u64 {
        let last = self.ordered.replace(id).filter(|last| last.origin() == id.origin());
        let kept = last.filter(|last| self.log.history.find(*last).is_some());
        kept.map_or(0, |last| id.sequence - last.sequence)
    }

    fn next_sequence(&self, cx: &Cx<'_, P>) -> u64 {
        if self.sent.0 == cx.me.generation { self.sent.1 + 1 } else { 1 }
    }

    fn next_id(&mut self, cx: &Cx<'_, P>) -> MessageId {
        let sequence = self.next_sequence(cx);
        self.sent = (cx.me.generation, sequence);
        MessageId::new(*cx.me, sequence)
    }

    fn check_room(&self, cx: &mut Cx<'_, P>, class: Class) -> Result<(), BroadcastError> {
        self.is_busy(cx, class).map_or(Ok(()), |retry_after| Err(busy(cx, retry_after)))
    }
}

fn busy<P>(cx: &mut Cx<'_, P>, retry_after: Duration) -> BroadcastError {
    cx.stats.broadcast_busy += 1;
    BroadcastError::Busy { retry_after }
}
