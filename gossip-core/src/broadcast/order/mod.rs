//! FIFO and causal delivery. An ordered message is buffered, for a limited time, until its sender's earlier messages
//! and its explicit dependencies have been delivered (Birman, Schiper and Stephenson, TOCS 1991).

mod admission;
mod comparisons;
mod restarts;
mod timeouts;

use alloc::vec::Vec;
use core::ops::Bound;
#[cfg(feature = "kv")]
use core::time::Duration;

use gossip_collections::{BTreeMap, BTreeSet, SmallVec, sort};

use self::comparisons::Comparisons;
use super::log::gaps::report_gap;
use super::message::HistoryIndex;
use super::{Broadcast, Message, MessageId};
use crate::event::Event;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::stats::QueueUsage;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;

/// Approximate memory overhead of a buffered message, in bytes.
const OVERHEAD: usize = 192;

/// Maximum number of earlier missing messages that an ordered message waits for when its exact dependencies are
/// unknown. They are unknown if the preceding ordered message arrived without its content.
const MAX_IMPLICIT_DEPENDENCIES: usize = 16;

#[derive(Debug)]
struct Buffered {
    message: Message,
    short: ShortId,
    /// The undelivered dependencies of this message.
    missing: SmallVec<ShortId, 1>,
    due: Instant,
    /// The end of the message's TTL. The history may evict the message while it is buffered.
    expires_at: Option<Instant>,
    /// The minimum number of further rounds for which it waits for earlier generations (see [`restarts`]).
    rounds_left: u8,
    /// Whether a digest has revealed a missed message of an earlier generation.
    follows_missed: bool,
    /// When this message arrived, or when one between it and the origin's previous buffered message last arrived or was
    /// offered by a peer.
    progress_at: Instant,
}

/// Buffers ordered messages until their dependencies have been delivered.
#[derive(Debug, Default)]
pub(crate) struct ReorderBuffer {
    waiting: BTreeMap<MessageId, Buffered>,
    /// The buffered messages by short id. The history may evict them while they wait.
    ids: BTreeMap<ShortId, MessageId>,
    /// Pairs of `(missing dependency, message waiting for it)`.
    dependents: BTreeSet<(ShortId, MessageId)>,
    due: BTreeSet<(Instant, MessageId)>,
    bytes: usize,
    peak: usize,
    /// The earliest time to ask other members about earlier generations again.
    next_request_at: Instant,
    /// When a digest last arrived, which is the response to such a request.
    pub(super) answered_at: Instant,
    comparisons: Comparisons,
}

impl ReorderBuffer {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
    }

    pub(crate) fn fill(&self, limit: usize) -> QueueUsage {
        QueueUsage { peak: self.peak, limit }
    }

    /// Returns the buffered messages.
    #[cfg(feature = "kv")]
    pub(crate) fn waiting(&self) -> &BTreeMap<MessageId, impl Sized> {
        &self.waiting
    }

    /// Handles a message that has arrived or that a peer offers. The next buffered message of its origin keeps waiting.
    pub(super) fn extend_wait_for_backlog(&mut self, now: Instant, id: MessageId) {
        let next = self.waiting.range((Bound::Excluded(id), Bound::Unbounded)).next().map(|(next, _)| *next);
        let next_of_origin = next.filter(|next| next.origin == id.origin);
        if let Some(waiting) = next_of_origin.and_then(|next| self.waiting.get_mut(&next)) {
            waiting.progress_at = now;
        }
    }

    fn hold(&mut self, waiting: Buffered) {
        let id = waiting.message.id;
        // The message may have been evicted from the history and then received again.
        _ = self.release(id);
        self.bytes += waiting.message.len() + OVERHEAD;
        self.dependents.extend(waiting.missing.iter().map(|short| (*short, id)));
        self.due.insert((waiting.due, id));
        self.ids.insert(waiting.short, id);
        self.waiting.insert(id, waiting);
    }

    fn release(&mut self, id: MessageId) -> Option<Buffered> {
        let waiting = self.waiting.remove(&id)?;
        self.bytes -= waiting.message.len() + OVERHEAD;
        waiting.missing.iter().for_each(|short| _ = self.dependents.remove(&(*short, id)));
        self.due.remove(&(waiting.due, id));
        self.ids.remove(&waiting.short);
        Some(waiting)
    }

    fn reschedule(&mut self, id: MessageId, due: Instant) {
        let Some(waiting) = self.waiting.get_mut(&id) else { return };
        self.due.remove(&(core::mem::replace(&mut waiting.due, due), id));
        self.due.insert((due, id));
    }

    /// Resolves a dependency, and returns the messages that it unblocks.
    fn resolve(&mut self, short: ShortId) -> SmallVec<MessageId, 1> {
        let least = MessageId { origin: crate::identity::NodeId::from_bytes([0; 16]), generation: 0, sequence: 0 };
        let mut unblocked = SmallVec::new();
        while let Some(pair) = self.dependents.range((short, least)..).next().copied().filter(|(of, _)| *of == short) {
            self.dependents.remove(&pair);
            let Some(waiting) = self.waiting.get_mut(&pair.1) else { continue };
            waiting.missing.retain(|of| *of != short);
            if waiting.missing.is_empty() {
                unblocked.push(pair.1);
            }
        }
        unblocked
    }

    /// Returns the origin's first buffered message up to and including `id`, possibly from an earlier generation.
    fn first_up_to(&self, id: MessageId) -> Option<MessageId> {
        self.waiting.range(least_of_origin(id)..=id).next().map(|(first, _)| *first)
    }

    /// Returns the next buffered message of the same generation.
    fn next_after(&self, id: MessageId) -> Option<MessageId> {
        let next = self.waiting.range((Bound::Excluded(id), Bound::Unbounded)).next().map(|(next, _)| *next);
        next.filter(|next| next.origin() == id.origin())
    }

    /// Returns the origin's last buffered message before `id`, possibly from an earlier generation.
    fn last_before(&self, id: MessageId) -> Option<ShortId> {
        self.waiting.range(least_of_origin(id)..id).next_back().map(|(_, waiting)| waiting.short)
    }
}

fn least_of_origin(id: MessageId) -> MessageId {
    MessageId { origin: id.origin, generation: 0, sequence: 0 }
}

impl<P: Peer> Broadcast<P> {
    /// Delivers a received message, or buffers it if any of its dependencies is undelivered.
    pub(super) fn deliver(&mut self, cx: &mut Cx<'_, P>, index: HistoryIndex, message: Message) {
        let Some(short) = self.log.history.short(index) else { return };
        let Some((previous, after)) = message.order() else {
            self.deliver_if_subscribed(cx, message);
            return self.release_dependents(cx, short);
        };
        if self.log.is_after_its_successor(message.id) {
            cx.stats.broadcast_late += 1;
            let is_expected =
                self.log.history.published_at(index).is_some_and(|published_at| self.was_member_at(published_at))
                    || self.log.heads.is_expected(message.id.origin(), message.id.sequence);
            if is_expected && self.topics.wants(&message) && !self.log.is_in_ordered_gap(message.id) {
                report_gap(cx, message.id.origin(), message.id.sequence, message.id.sequence);
            }
            return self.release_dependents(cx, short);
        }
        let mut missing: SmallVec<ShortId, 1> = SmallVec::new();
        let is_missing = |id: &MessageId| !self.log.knows(*id) || self.is_awaited(*id);
        if let Some(previous) = previous.filter(is_missing) {
            missing.push(ShortId::of(cx.hashes.short(message.id.origin()), previous.sequence));
        }
        missing.extend(self.implicit_dependencies(cx, &message));
        missing.extend(after.filter(|id| !self.was_delivered(*id)));
        let awaits_earlier_generations = previous.is_none() && self.may_follow_missed_messages(cx, index, message.id);
        if missing.is_empty() && !awaits_earlier_generations {
            return self.deliver_now(cx, message, short, None);
        }
        sort(&mut missing);
        missing.dedup();
        let due = cx.now + cx.config.broadcast.ordered_wait;
        let expires_at = self.log.history.expires_at(index);
        let mut waiting = Buffered {
            message,
            short,
            missing,
            due,
            expires_at,
            rounds_left: 0,
            follows_missed: false,
            progress_at: cx.now,
        };
        if awaits_earlier_generations {
            self.await_earlier_generations(cx, &mut waiting);
        }
        self.order.hold(waiting);
        while self.order.bytes > cx.config.broadcast.ordered_bytes {
            let Some(first) = self.order.due.first().and_then(|(_, oldest)| self.order.first_up_to(*oldest)) else {
                break;
            };
            self.skip_dependencies(cx, first);
        }
        self.order.peak = self.order.peak.max(self.order.bytes);
    }

    /// Returns the messages that must be delivered before `message`, even though it does not list them as dependencies.
    ///
    /// Each message refers only to its immediate predecessor, and that chain breaks at a restart or at a message
    /// without content. To preserve the order across such a break, a message always waits for earlier buffered messages
    /// from the same origin. If its predecessor's content was omitted, it also waits for earlier missing messages.
    fn implicit_dependencies(&self, cx: &Cx<'_, P>, message: &Message) -> SmallVec<ShortId, 1> {
        let mut earlier: SmallVec<ShortId, 1> = SmallVec::new();
        earlier.extend(self.order.last_before(message.id));

        let previous = message.order().and_then(|(previous, _)| previous);
        if let Some(of) = previous.filter(|id| self.find_omitted(*id).is_some()) {
            let awaited = self.awaited_before(of).map(|id| id.sequence);
            let unknown = self.log.missing_before(of).take(MAX_IMPLICIT_DEPENDENCIES);
            let origin = cx.hashes.short(of.origin());
            earlier.extend(awaited.chain(unknown).map(|sequence| ShortId::of(origin, sequence)));
        }
        earlier
    }

    fn was_delivered(&self, short: ShortId) -> bool {
        let id = self.log.history.find_short(short).and_then(|index| self.log.history.id(index));
        id.is_some_and(|id| !self.is_awaited(id))
    }

    /// Whether a received message has yet to be delivered, because it is buffered or its content is being fetched.
    fn is_awaited(&self, id: MessageId) -> bool {
        self.order.waiting.contains_key(&id) || self.awaits_content(id)
    }

    fn deliver_now(&mut self, cx: &mut Cx<'_, P>, message: Message, short: ShortId, expires_at: Option<Instant>) {
        self.deliver_unblocked(cx, message, expires_at);
        self.release_dependents(cx, short);
    }

    /// Marks a dependency as resolved, because it has been delivered or never will be. Then delivers the buffered
    /// messages that have no other unresolved dependency.
    pub(super) fn release_dependents(&mut self, cx: &mut Cx<'_, P>, short: ShortId) {
        if self.order.dependents.is_empty() {
            return;
        }
        let mut settled: Vec<ShortId> = alloc::vec![short];
        while let Some(short) = settled.pop() {
            for id in self.order.resolve(short) {
                let Some(waiting) = self.order.release(id) else { continue };
                let missing = self.implicit_dependencies(cx, &waiting.message);
                if !missing.is_empty() {
                    self.order.hold(Buffered { missing, ..waiting });
                    continue;
                }
                self.deliver_unblocked(cx, waiting.message, waiting.expires_at);
                settled.push(waiting.short);
            }
        }
    }

    fn deliver_unblocked(&mut self, cx: &mut Cx<'_, P>, message: Message, expires_at: Option<Instant>) {
        self.log.record_ordered(message.id);
        // The message may have been replaced, cancelled or expired while it waited.
        let withdrawn = self.log.history.find(message.id).is_some_and(|index| self.log.history.get(index).is_none());
        if withdrawn || expires_at.is_some_and(|at| at <= cx.now) {
            cx.stats.broadcast_withdrawn += 1;
        } else {
            self.deliver_if_subscribed(cx, message);
        }
    }

    /// Delivers the first buffered message of an origin without its missing dependencies.
    fn skip_dependencies(&mut self, cx: &mut Cx<'_, P>, first: MessageId) {
        let Some(Buffered { message, short, expires_at, .. }) = self.order.release(first) else { return };
        let previous = message.order().and_then(|(previous, _)| previous);
        let gap = previous.and_then(|previous| Some((previous, self.log.ordered_gap(first, previous)?)));
        if let Some((previous, last)) = gap {
            report_gap(cx, first.origin(), last + 1, previous.sequence);
        }
        self.deliver_now(cx, message, short, expires_at);
    }

    /// Delivers a message if this node subscribes to its topic. Messages on other topics still take part in ordering.
    fn deliver_if_subscribed(&mut self, cx: &mut Cx<'_, P>, message: Message) {
        if self.topics.wants(&message) {
            self.report(cx, message);
        }
    }

    /// Delivers a message to the application. Messages on reserved topics go to the key-value store instead, if this
    /// node has one.
    pub(super) fn report(&mut self, cx: &mut Cx<'_, P>, message: Message) {
        if message.topic().first() != Some(&0) {
            cx.events.push(Event::Broadcast(message));
        } else if cfg!(feature = "kv") {
            // One stream frame can contain many messages, so drop any that exceed the memory budget. Anti-entropy
            // recovers the key-value writes that they carry.
            let waiting = || self.internal.iter().map(|waiting| waiting.len() + OVERHEAD).sum::<usize>();
            if cx.budget.is_set() && waiting() > cx.budget.value {
                cx.stats.kv_postponed += 1;
            } else {
                self.internal.push(message);
            }
        }
    }

    /// Returns a lower bound on the time since a message was published.
    #[cfg(feature = "kv")]
    pub(crate) fn age_of(&self, now: Instant, id: MessageId) -> Duration {
        let history = &self.log.history;
        let published_at = history.find(id).and_then(|index| history.published_at(index));
        published_at.map(|moment| moment.age(now)).unwrap_or_default()
    }

    /// Drops this node's copy of a message's content, as its expiry would.
    #[cfg(feature = "kv")]
    pub(crate) fn expire_early(&mut self, id: MessageId) {
        if let Some(index) = self.log.history.find(id) {
            self.log.history.withdraw(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;
    use crate::wire::broadcast::{Class, Content};

    #[test]
    fn duplicate_message_is_buffered_once() {
        let id = MessageId { origin: NodeId::from_name("a"), generation: 1, sequence: 2 };
        let mut order = ReorderBuffer::default();
        for due in [1, 2] {
            let message =
                Message::new(id, Class::Normal, &Content { topic: b"t", payload: b"p", ..Content::default() });
            let missing = SmallVec::from([ShortId(7)]);
            order.hold(Buffered {
                message,
                short: ShortId(9),
                missing,
                due: Instant::from_micros(due),
                expires_at: None,
                rounds_left: 0,
                follows_missed: false,
                progress_at: Instant::ZERO,
            });
        }
        assert_eq!((order.due.len(), order.poll_timeout()), (1, Some(Instant::from_micros(2))));
        assert!(order.release(id).is_some());
        assert!(order.due.is_empty() && order.dependents.is_empty() && order.bytes == 0);
    }
}
