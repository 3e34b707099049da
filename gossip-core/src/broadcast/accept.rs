//! Stores each new message once, forwards it, and delivers it to the application. This node's own messages take the
//! same path, but are not delivered locally.
//!
//! See [`crate::broadcast`] for the terms, and [`crate::protocol::Cx`] for `cx`.

use core::time::Duration;

use gossip_collections::SmallVec;

use super::log::gaps::report_gap;
use super::log::{Accepted, Incoming, Retention};
use super::message::{HistoryIndex, StoredMessage};
use super::moment::Moment;
use super::overlay::slots::{LinkSlot, Slots};
use super::tree::MANY_MEMBERS;
use super::{Broadcast, Intent, Message, MessageId, timing};
use crate::config::BroadcastMode;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::{Body, Message as WireMessage, ShortId};

/// How long to wait for a missing message when `broadcast.repair` is disabled.
const MISSING_MESSAGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The unit in which the age of a message is sent.
pub(super) const AGE_UNIT: Duration = Duration::from_millis(100);

/// Distinguishes cancellations, which never have content, from messages that were withdrawn in transit. Only the latter
/// count towards `broadcast_withdrawn`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MessageKind {
    /// A message that was published with content, or that only fills a skipped sequence number.
    Ordinary,
    /// A message that cancels an earlier one. It never has content.
    Cancellation,
}

/// How a message reached this node.
pub(crate) struct LastHop<'a, P> {
    /// The address of the member that forwarded it.
    pub(crate) from: &'a P,
    /// The link to that member, if it is a neighbour.
    pub(crate) slot: Option<LinkSlot>,
    /// Whether the message was pushed over a link. False if this node pulled it, or if the sender did not use a link.
    pub(crate) pushed: bool,
}

impl<P: Peer> Broadcast<P> {
    /// Stores a new message and forwards it. `age` is in tenths of a second. `last_hop` is `None` for a message that
    /// this node publishes.
    ///
    /// Returns its history index, or `None` if it is a duplicate or if its origin is new and the origin table is full.
    #[inline(never)]
    pub(super) fn accept_message(
        &mut self,
        cx: &mut Cx<'_, P>,
        message: StoredMessage,
        age: u16,
        last_hop: Option<&LastHop<'_, P>>,
    ) -> Option<HistoryIndex> {
        let id = message.id();
        let class = message.class();
        let origin = cx.table.find(id.origin);
        let elapsed = AGE_UNIT * u32::from(age);
        if last_hop.is_none() {
            self.enter_window(cx, &message);
        }
        let settled_after = timing::settled_after(cx);
        let (index, short_id) = self.store_message(cx, message, age, origin, settled_after)?;

        // The member that forwarded the message and the message's origin already have it. Either may be a neighbour.
        let from_slot = last_hop.and_then(|last_hop| last_hop.slot);
        let origin_slot = origin.and_then(|row| self.links.find(row));
        let holders: Slots = from_slot.into_iter().chain(origin_slot).collect();
        self.flights.recent_period = timing::recent_given(settled_after);
        self.flights.begin(cx.now, index, short_id, self.log.history.bytes_of(index), holders);
        self.lazy.forget(short_id);
        if let Some(last_hop) = last_hop.filter(|_| id.origin != cx.me.id) {
            self.fetch_if_wanted(cx, index, last_hop);
        }

        let was_pulled = last_hop.is_some_and(|last_hop| !last_hop.pushed);
        let is_settled = was_pulled && elapsed >= settled_after;
        if let Some(flight) = self.flights.get_mut(index) {
            flight.settled = is_settled;
        }

        if cx.config.broadcast.mode != BroadcastMode::Tree {
            self.start_gossiping(cx, index, age);
        } else if self.links.len() > 0 {
            if self.is_manifest(index) {
                let pushed_by = from_slot.filter(|_| !was_pulled);
                self.bulk.collect(cx, short_id, pushed_by, self.tree.branches(&self.links));
            }
            if is_settled {
                // Most neighbours already have a message this old, unless a partition has just healed. Send only the
                // id, so that a neighbour can request the message if necessary.
                self.offer(cx, index, holders);
                // No neighbour has pushed this message since it was published, so links that have been silent for that
                // long may be dead.
                self.check_silent_links(cx, elapsed);
            } else {
                self.push(cx, class, index, holders);
                if last_hop.is_none() {
                    self.send_to_root(cx, index);
                }
            }
            self.announce_later(cx);
        } else if !is_settled {
            self.push_at_random(cx, index, origin, last_hop.map(|last_hop| last_hop.from));
        }

        if last_hop.is_none() {
            self.watch_for_acks(cx, id, index);
        }
        Some(index)
    }

    /// Adds a message to the history, and reports a gap if earlier messages from the same origin have timed out.
    ///
    /// Returns the message's history index and short id, or `None` if it was not stored.
    #[inline]
    fn store_message(
        &mut self,
        cx: &mut Cx<'_, P>,
        message: StoredMessage,
        age: u16,
        origin: Option<MemberIndex>,
        settled_after: Duration,
    ) -> Option<(HistoryIndex, ShortId)> {
        let id = message.id();
        let origin_row = origin.map(|row| cx.table.row(row)).filter(|row| row.member == id.origin());
        let origin_short_name = origin_row.map_or_else(|| cx.hashes.short(id.origin()), |row| row.short());

        let elapsed = AGE_UNIT * u32::from(age);
        let retention = Retention::given(cx, settled_after);
        let incoming = Incoming {
            is_from_member: id.origin == cx.me.id || origin.is_some(),
            origin: origin_short_name,
            age,
            late: elapsed >= settled_after && self.was_member_at(Moment::before(cx.now, elapsed)),
            // Wait this long for a missing message, unless its origin confirms that it is lost. Other members cannot
            // confirm the loss, because they may be partitioned from the origin too.
            give_up_after: if cx.config.broadcast.repair { retention.history } else { MISSING_MESSAGE_TIMEOUT },
        };
        let Accepted { inserted, given_up, gap } = self.log.accept(cx.now, &retention, &incoming, message)?;

        self.walk.idle_walks = 0;
        cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(given_up);
        if let Some((first, last)) = gap {
            self.log.heads.record_gap(id.origin(), first, last);
            report_gap(cx, id.origin(), first, last);
        }
        cx.stats.broadcast_displaced += u64::from(inserted.superseded);
        Some((inserted.index, ShortId::of(origin_short_name, id.sequence)))
    }

    /// Whether a message carries a manifest, the description of a large payload that is transferred separately.
    pub(super) fn is_manifest(&self, index: HistoryIndex) -> bool {
        self.log.history.get(index).is_some_and(Message::is_in_parts)
    }

    /// Sends the root of the tree an extra copy of a locally published message, as PIM-SM does (RFC 7761 §3.1).
    ///
    /// In a large cluster this saves the hops up the tree, at the cost of two extra copies. The direct copy is not
    /// retransmitted, because the tree delivers the message anyway.
    fn send_to_root(&mut self, cx: &mut Cx<'_, P>, index: HistoryIndex) {
        let is_load_low = !self.tree.load.is_high() && !self.flights.is_busy(cx.now);
        // Large payloads and messages that are filtered by topic must follow the links of the tree.
        let may_bypass_tree =
            !self.topics.active && self.log.history.get(index).is_some_and(|message| !message.is_in_parts());
        let is_worthwhile = cx.table.live().len() >= MANY_MEMBERS && is_load_low && may_bypass_tree;
        if let Some(root) = self.tree.far_root(cx.table, &self.links).filter(|_| is_worthwhile) {
            self.intents.push(cx.stats, Target::member(cx.table, root), Intent::Messages(SmallVec::from([index])));
        }
    }

    /// Sends a message to a few random members other than its origin and its sender. This is the fallback while this
    /// node has no neighbours.
    fn push_at_random(
        &mut self,
        cx: &mut Cx<'_, P>,
        index: HistoryIndex,
        origin: Option<MemberIndex>,
        from: Option<&P>,
    ) {
        let is_candidate = |row| Some(row) != origin && from.is_none_or(|from| cx.table.row(row).addr != *from);
        for row in cx.table.pick(cx.rng, cx.config.broadcast.fanout, is_candidate) {
            let to = Target::member(cx.table, row);
            self.log.history.count_sent_copy(index, false);
            self.intents.push(cx.stats, to, Intent::Messages(SmallVec::from([index])));
        }
    }

    /// Stores and forwards a message from the network, and delivers it to the application if it has content. The caller
    /// has already filtered out duplicates, so storing can fail only if the origin table is full.
    pub(super) fn receive<O>(
        &mut self,
        cx: &mut Cx<'_, P>,
        id: MessageId,
        wire: &WireMessage<'_, O>,
        last_hop: &LastHop<'_, P>,
    ) {
        let is_cancellation = matches!(wire.body, Body::Withdrawn { back: 1.. });
        let message = StoredMessage::new(cx.now, id, wire.class, &wire.body);
        // Even a message that is dropped shows that the backlog is still available.
        self.order.extend_wait_for_backlog(cx.now, id);
        if self.is_too_early(cx, &message, AGE_UNIT * u32::from(wire.age)) {
            // Anti-entropy must not back off, because it has to fetch the message again.
            self.walk.idle_walks = 0;
            return;
        }
        let Some(index) = self.accept_message(cx, message, wire.age, Some(last_hop)) else {
            cx.stats.broadcast_origins_full += 1;
            return;
        };

        // If the content is still being fetched, the message is delivered later. A message that this node published
        // before a restart is not delivered, only stored for other members to pull.
        if id.origin == cx.me.id {
            let has_payload_to_fetch = |it: &&Message| it.is_in_parts() && it.topic().first() != Some(&0);
            self.manifests.extend(self.log.history.get(index).filter(has_payload_to_fetch).cloned());
            self.follow_manifests(cx);
        } else if !self.awaits_content(id) {
            let kind = if is_cancellation { MessageKind::Cancellation } else { MessageKind::Ordinary };
            self.deliver_if_wanted(cx, index, kind);
        }
    }

    /// Delivers a message to the application, if it has content and this node subscribes to its topic.
    ///
    /// Also releases any ordered messages that depend on this one, even if it is not delivered itself.
    pub(super) fn deliver_if_wanted(&mut self, cx: &mut Cx<'_, P>, index: HistoryIndex, kind: MessageKind) {
        match self.log.history.get(index).cloned() {
            Some(message) if !message.is_in_parts() => return self.deliver(cx, index, message),
            // A large payload is delivered once its parts have been fetched. It does not block later messages.
            Some(message) if self.topics.wants(&message) => self.manifests.push(message),
            Some(_) => (),
            // The sender omitted the content, believing that this node does not subscribe to the topic.
            None if self.log.history.omitted(index).is_some() => (),
            // The message expired, or was replaced or cancelled, before it arrived.
            None => cx.stats.broadcast_withdrawn += u64::from(kind == MessageKind::Ordinary),
        }
        if self.manifests.len() >= cx.budget.rows / 2 {
            // Start fetching the payloads now, because queueing all the manifests of one stream frame could exceed the
            // memory budget.
            self.follow_manifests(cx);
        }
        if let Some(short) = self.log.history.short(index) {
            self.release_dependents(cx, short);
        }
    }
}
