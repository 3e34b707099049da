//! The cache of recent messages, from which other members recover the ones that they missed.
//!
//! Messages are stored in order of arrival and evicted by total size and age. If a message expires, is replaced or
//! cancelled, or arrives without content, its id is still stored, so that sequence ranges stay contiguous and the
//! hashes that members compare for anti-entropy (*fingerprints*) match.

mod withdrawal;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{HashTable, VecDeque};

use super::schedule::Schedule;
use crate::broadcast::message::{HistoryIndex, Message, MessageId, StoredMessage};
use crate::broadcast::moment::Moment;
use crate::random::MapHasher;
use crate::time::Instant;
use crate::wire;
use crate::wire::broadcast::{Body, Class, ShortId, TopicHash};

/// Assumed message size while the history is empty.
const ASSUMED_SIZE: usize = 512;
/// Approximate memory overhead per message, in bytes.
const OVERHEAD: usize = 96;

#[derive(Debug)]
struct Entry {
    held: StoredMessage,
    /// Hash of this message's replacement key, or of the id of the message that it cancels, or 0 if it has neither.
    /// Older messages with the same hash are withdrawn.
    supersedes: u64,
    /// Hash of the id, cached for rehashing and eviction.
    hash: u64,
    /// The origin's short name (a 4-byte hash).
    origin: u32,
    at: Instant,
    /// Approximate time at which the message was sent.
    published_at: Moment,
    /// Whether the message is included in the history's fingerprint, the hash that members compare for anti-entropy.
    is_in_fingerprint: bool,
    /// Number of neighbours that the message was pushed to.
    pushed: u8,
    /// Number of copies sent to random members.
    random_pushes: u8,
    acknowledged: u8,
}

impl Entry {
    /// Converts the message for sending, omitting its content if the receiver is not subscribed.
    fn to_wire<O>(&self, now: Instant, origin: O, omit: ContentFilter<'_>) -> wire::broadcast::Message<'_, O> {
        let (sequence, class) = (self.held.id().sequence, self.held.class());
        let topic = if let StoredMessage::Content(message, _) = &self.held { omit(message) } else { None };
        let body = topic.map_or_else(|| self.held.to_wire(now), |topic| Body::LeftOut { topic });
        wire::broadcast::Message { origin, sequence, class, age: age(now, self.published_at), body }
    }

    fn short(&self) -> ShortId {
        ShortId::of(self.origin, self.held.id().sequence)
    }
}

/// A filter that returns a message's topic hash if its content should be omitted for the receiver.
pub(crate) type ContentFilter<'a> = &'a dyn Fn(&Message) -> Option<TopicHash>;

/// Result of adding a message to the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inserted {
    pub(crate) index: HistoryIndex,
    /// Whether the message replaced or cancelled another one.
    pub(crate) superseded: bool,
}

/// A message that has left the history.
pub(crate) struct Evicted {
    pub(crate) held: StoredMessage,
    pub(crate) published_at: Moment,
    /// Short name of the origin.
    pub(crate) origin: u32,
}

#[derive(Debug)]
pub(crate) struct History {
    kept: VecDeque<Entry>,
    /// Index of the oldest message.
    front: HistoryIndex,
    /// Index of the first message that is too recent to be included in anti-entropy.
    aged: HistoryIndex,
    by_id: HashTable<HistoryIndex>,
    by_short: HashTable<HistoryIndex>,
    /// XOR of the short ids of the messages that anti-entropy compares. These messages are old enough to have reached
    /// every member, but not old enough to have expired from any member's history.
    fingerprint: u32,
    /// Messages in the fingerprint, ordered by publication time so that each can be removed from the fingerprint when
    /// it gets too old.
    leaving: Schedule<Moment>,
    /// Messages with a TTL, ordered by expiry time.
    expiring: Schedule<Instant>,
    /// Maps the hash of each replacement key or cancelled message (`supersedes`) to the newest message with that hash.
    superseding: HashTable<(u64, HistoryIndex)>,
    /// Ids of withdrawn messages that have large payloads, so that those payloads can be dropped too.
    withdrawn_payloads: Vec<ShortId>,
    /// Number of messages whose content was omitted.
    omitted: usize,
    hasher: MapHasher,
    bytes: usize,
    /// Peak value of the `bytes` field, measured after old messages are dropped.
    peak: usize,
}

impl History {
    pub(crate) fn new(hasher: MapHasher) -> Self {
        Self {
            kept: VecDeque::new(),
            front: 0,
            aged: 0,
            by_id: HashTable::new(),
            by_short: HashTable::new(),
            fingerprint: 0,
            leaving: Schedule::default(),
            expiring: Schedule::default(),
            superseding: HashTable::new(),
            withdrawn_payloads: Vec::new(),
            omitted: 0,
            hasher,
            bytes: 0,
            peak: 0,
        }
    }

    pub(crate) fn hasher(&self) -> &MapHasher {
        &self.hasher
    }

    /// Returns an empty history that uses the same hasher.
    pub(super) fn empty_like(&self) -> Self {
        Self::new(self.hasher.clone())
    }

    /// Adds a message, which must not be in the history already.
    pub(crate) fn push(
        &mut self,
        now: Instant,
        published_at: Moment,
        mut held: StoredMessage,
        origin: u32,
    ) -> Inserted {
        let index = self.front + self.kept.len() as u64;
        let id = held.id();
        let hash = hash_of(&self.hasher, id);
        let (supersedes, late, superseded) = self.supersede(index, &held);
        if late {
            held = StoredMessage::Withdrawn { id, class: held.class(), back: 0 };
        }
        if let StoredMessage::Content(_, Some(expires_at)) = &held {
            self.expiring.push(*expires_at, index);
        }
        self.bytes += size(&held);
        self.omitted += usize::from(held.is_omitted());
        self.kept.push_back(Entry {
            held,
            supersedes,
            hash,
            origin,
            at: now,
            published_at,
            is_in_fingerprint: false,
            pushed: 0,
            random_pushes: 0,
            acknowledged: 0,
        });
        let (kept, front, hasher) = (&self.kept, self.front, &self.hasher);
        let at = |index: &HistoryIndex| &kept[(index - front) as usize];
        self.by_id.insert_unique(hash, index, |index| at(index).hash);
        let short = at(&index).short();
        self.by_short.insert_unique(hasher.spread(short.0), index, |index| hasher.spread(at(index).short().0));
        Inserted { index, superseded }
    }

    /// Stores the content of a message that first arrived without it because of topic filtering. Returns whether the
    /// message replaced another one.
    pub(crate) fn fill(&mut self, index: HistoryIndex, mut held: StoredMessage) -> bool {
        let (supersedes, late, superseded) = self.supersede(index, &held);
        if late {
            held = StoredMessage::Withdrawn { id: held.id(), class: held.class(), back: 0 };
        }
        if let StoredMessage::Content(_, Some(expires_at)) = &held {
            self.expiring.push(*expires_at, index);
        }
        let bytes = size(&held);
        let Some(kept) = self.entry_mut(index) else { return superseded };
        let before = core::mem::replace(&mut kept.held, held);
        kept.supersedes = supersedes;
        self.bytes = self.bytes + bytes - size(&before);
        self.omitted -= usize::from(before.is_omitted());
        superseded
    }

    /// Returns a message's topic hash if the sender omitted its content because of topic filtering.
    pub(crate) fn omitted(&self, index: HistoryIndex) -> Option<TopicHash> {
        if self.omitted == 0 {
            return None;
        }
        match self.entry(index)?.held {
            StoredMessage::LeftOut { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// Whether any stored message arrived without its content because of topic filtering.
    pub(crate) fn has_omitted(&self) -> bool {
        self.omitted > 0
    }

    /// Returns the index range of all stored messages.
    pub(crate) fn indices(&self) -> core::ops::Range<HistoryIndex> {
        self.front..self.front + self.kept.len() as u64
    }

    /// Whether another member is known to have a message.
    pub(crate) fn is_acknowledged(&self, index: HistoryIndex) -> bool {
        self.pushed(index).is_some_and(|(_, acknowledgements, _)| acknowledgements > 0)
    }

    #[cfg_attr(feature = "fast", inline)]
    fn entry(&self, index: HistoryIndex) -> Option<&Entry> {
        self.kept.get(usize::try_from(index.checked_sub(self.front)?).ok()?)
    }

    /// Returns a message if its content is stored.
    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn get(&self, index: HistoryIndex) -> Option<&Message> {
        match &self.entry(index)?.held {
            StoredMessage::Content(message, _) => Some(message),
            StoredMessage::Withdrawn { .. } | StoredMessage::LeftOut { .. } => None,
        }
    }

    /// Returns the end of a message's TTL, if it has one and its content is stored.
    pub(crate) fn expires_at(&self, index: HistoryIndex) -> Option<Instant> {
        match self.entry(index)?.held {
            StoredMessage::Content(_, expires_at) => expires_at,
            StoredMessage::Withdrawn { .. } | StoredMessage::LeftOut { .. } => None,
        }
    }

    pub(crate) fn class(&self, index: HistoryIndex) -> Option<Class> {
        self.entry(index).map(|kept| kept.held.class())
    }

    /// Converts a message for a pull response, which identifies the origin by its full identity.
    pub(crate) fn to_wire(
        &self,
        now: Instant,
        index: HistoryIndex,
        omit: ContentFilter<'_>,
    ) -> Option<wire::broadcast::Message<'_>> {
        let kept = self.entry(index)?;
        Some(kept.to_wire(now, kept.held.id().origin(), omit))
    }

    /// Converts a message for a push, which identifies the origin by its short name.
    pub(crate) fn to_pushed(
        &self,
        now: Instant,
        index: HistoryIndex,
        omit: ContentFilter<'_>,
    ) -> Option<wire::broadcast::Pushed<'_>> {
        let kept = self.entry(index)?;
        Some(kept.to_wire(now, kept.origin, omit))
    }

    /// Returns the fingerprint, after removing from it the messages that were published more than `kept` ago.
    pub(crate) fn fingerprint(&mut self, now: Instant, kept: Duration) -> u32 {
        while let Some(index) = self.leaving.pop(Moment::before(now, kept)) {
            self.remove_from_fingerprint(index);
        }
        self.fingerprint
    }

    /// Removes these messages from the fingerprint. They stay in the history.
    pub(crate) fn exclude_from_fingerprint(&mut self, ids: impl Iterator<Item = MessageId>) {
        for id in ids {
            if let Some(index) = self.find(id) {
                self.remove_from_fingerprint(index);
            }
        }
    }

    fn remove_from_fingerprint(&mut self, index: HistoryIndex) {
        let at = index.checked_sub(self.front).and_then(|at| usize::try_from(at).ok());
        let kept = at.and_then(|at| self.kept.get_mut(at)).filter(|kept| kept.is_in_fingerprint);
        if let Some(kept) = kept {
            kept.is_in_fingerprint = false;
            self.fingerprint ^= kept.short().0;
        }
    }

    /// Returns the short ids of the messages that arrived between `from` and `to`.
    pub(crate) fn arrived(&self, from: Moment, to: Moment) -> impl Iterator<Item = ShortId> + '_ {
        let first = self.kept.partition_point(|kept| from > kept.at.into());
        self.kept.range(first..).take_while(move |kept| to >= kept.at.into()).map(Entry::short)
    }

    /// Returns the short id of a message.
    pub(crate) fn short(&self, index: HistoryIndex) -> Option<ShortId> {
        self.entry(index).map(Entry::short)
    }

    /// Finds a message by its short id. If several messages share it, the newest is returned.
    pub(crate) fn find_short(&self, short: ShortId) -> Option<HistoryIndex> {
        let named = self.by_short.iter_hash(self.hasher.spread(short.0)).copied();
        named.filter(|index| self.short(*index) == Some(short)).max()
    }

    pub(crate) fn find(&self, id: MessageId) -> Option<HistoryIndex> {
        // Fast path: in a burst from one origin, sequence numbers and indices advance together, so no hashing is
        // needed.
        let behind_newest = self.kept.back()?.held.id().sequence.wrapping_sub(id.sequence);
        let guess = (self.indices().end - 1).wrapping_sub(behind_newest);
        if self.id(guess) == Some(id) {
            return Some(guess);
        }
        let found =
            self.by_id.find(hash_of(&self.hasher, id), |index| self.entry(*index).is_some_and(|m| m.held.id() == id));
        found.copied()
    }

    /// Removes the oldest message if it arrived earlier than `before`, or if the history exceeds `max` bytes.
    pub(crate) fn pop_old(&mut self, before: Instant, max: usize) -> Option<Evicted> {
        let oldest = self.kept.front()?;
        if oldest.at >= before && self.bytes <= max {
            self.peak = self.peak.max(self.bytes);
            return None;
        }
        let supersedes = oldest.supersedes;
        let short = oldest.short();
        if let Ok(entry) = self.by_id.find_entry(oldest.hash, |index| *index == self.front) {
            entry.remove();
        }
        if let Ok(entry) = self.by_short.find_entry(self.hasher.spread(short.0), |index| *index == self.front) {
            entry.remove();
        }
        if supersedes != 0 {
            let entry = self.superseding.find_entry(supersedes, |last| *last == (supersedes, self.front));
            entry.map(|entry| entry.remove()).ok();
        }
        self.remove_from_fingerprint(self.front);
        let oldest = self.kept.pop_front()?;
        self.front += 1;
        self.aged = self.aged.max(self.front);
        self.bytes -= size(&oldest.held);
        self.omitted -= usize::from(oldest.held.is_omitted());
        // Prune the timers of messages that were evicted early, so that they do not accumulate.
        self.leaving.prune(self.front, self.kept.len());
        self.expiring.prune(self.front, self.kept.len());
        Some(Evicted { held: oldest.held, published_at: oldest.published_at, origin: oldest.origin })
    }

    /// Adds the next message to the anti-entropy fingerprint and returns its id, provided that the message arrived
    /// earlier than `before`.
    pub(crate) fn next_aged(&mut self, before: Instant) -> Option<MessageId> {
        let at = usize::try_from(self.aged - self.front).ok()?;
        let kept = self.kept.get_mut(at).filter(|kept| kept.at < before)?;
        kept.is_in_fingerprint = true;
        self.fingerprint ^= kept.short().0;
        self.leaving.push(kept.published_at, self.aged);
        self.aged += 1;
        Some(kept.held.id())
    }

    fn entry_mut(&mut self, index: HistoryIndex) -> Option<&mut Entry> {
        self.kept.get_mut(usize::try_from(index.checked_sub(self.front)?).ok()?)
    }

    /// Counts a copy that is sent to a neighbour (`linked`) or to a random member.
    pub(crate) fn count_sent_copy(&mut self, index: HistoryIndex, linked: bool) {
        if let Some(kept) = self.entry_mut(index) {
            let count = if linked { &mut kept.pushed } else { &mut kept.random_pushes };
            *count = count.saturating_add(1);
        }
    }

    /// Records that another member has the message.
    pub(crate) fn acknowledge(&mut self, index: HistoryIndex) {
        if let Some(kept) = self.entry_mut(index) {
            kept.acknowledged = kept.acknowledged.saturating_add(1);
        }
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn id(&self, index: HistoryIndex) -> Option<MessageId> {
        self.entry(index).map(|kept| kept.held.id())
    }

    /// Returns the id of a message, how many members acknowledged it, and whether it was sent to a neighbour.
    pub(crate) fn pushed(&self, index: HistoryIndex) -> Option<(MessageId, u8, bool)> {
        self.entry(index).map(|kept| (kept.held.id(), kept.acknowledged, kept.pushed > 0))
    }

    /// Returns how many members a message was sent to, and how many are known to have it.
    pub(crate) fn delivery(&self, index: HistoryIndex) -> Option<(usize, usize)> {
        let kept = self.entry(index)?;
        Some((usize::from(kept.pushed) + usize::from(kept.random_pushes), kept.acknowledged.into()))
    }

    /// Approximate size of a message in bytes.
    pub(crate) fn bytes_of(&self, index: HistoryIndex) -> usize {
        self.get(index).map_or(0, Message::len) + OVERHEAD
    }

    /// Approximate publication time of a message. Ages are transmitted in tenths of a second and exclude network
    /// transit time.
    pub(crate) fn published_at(&self, index: HistoryIndex) -> Option<Moment> {
        self.entry(index).map(|kept| kept.published_at)
    }

    /// Time at which a message arrived.
    pub(crate) fn since(&self, index: HistoryIndex) -> Option<Instant> {
        self.entry(index).map(|kept| kept.at)
    }

    /// Peak size of the history in bytes.
    pub(crate) fn peak(&self) -> usize {
        self.peak
    }

    /// Average size of a stored message in bytes.
    pub(crate) fn average_bytes(&self) -> usize {
        self.bytes.checked_div(self.len()).unwrap_or(ASSUMED_SIZE)
    }

    pub(crate) fn len(&self) -> usize {
        self.kept.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Hashes an id as a single buffer, which costs half as much as hashing each field.
fn hash_of(hasher: &MapHasher, id: MessageId) -> u64 {
    let mut bytes = [0; 32];
    bytes[..16].copy_from_slice(id.origin.as_bytes());
    bytes[16..24].copy_from_slice(&id.generation.to_le_bytes());
    bytes[24..].copy_from_slice(&id.sequence.to_le_bytes());
    hasher.hash_bytes(&bytes)
}

/// Returns a message's age in tenths of a second, or 0 if the age is below `MIN_REPORTED_AGE`.
fn age(now: Instant, published_at: Moment) -> u16 {
    let age = published_at.age(now);
    if age < MIN_REPORTED_AGE { 0 } else { u16::try_from(age.as_millis() / 100).unwrap_or(u16::MAX) }
}

/// A message younger than this is assumed to be still propagating, and is sent without an age.
const MIN_REPORTED_AGE: Duration = Duration::from_millis(300);

/// Approximate size of a stored message in bytes.
pub(crate) fn size(held: &StoredMessage) -> usize {
    OVERHEAD + if let StoredMessage::Content(message, _) = held { message.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;
    use crate::random::Rng;
    use crate::wire::broadcast::Content;

    #[test]
    fn eviction_cleans_up_timers_and_fingerprint() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        for sequence in 1..=20_000 {
            let id = MessageId { origin: NodeId::from_name("a"), generation: 1, sequence };
            let now = Instant::from_micros(1000 * sequence);
            let content = Content { topic: b"t", payload: b"x", ..Content::default() };
            let expires_at = Some(now + Duration::from_secs(3600));
            history.push(
                now,
                now.into(),
                StoredMessage::Content(Message::new(id, Class::Normal, &content), expires_at),
                7,
            );
            while history.next_aged(now).is_some() {}
            while history.pop_old(Instant::ZERO, 64 << 10).is_some() {}
        }
        let held = history.len();
        for timers in [history.leaving.len(), history.expiring.len()] {
            assert!(held < 1000 && timers <= 2 * held + 65, "{held}, {timers}");
        }
        let is_in_fingerprint =
            history.kept.iter().filter(|kept| kept.is_in_fingerprint).fold(0, |sum, kept| sum ^ kept.short().0);
        assert_eq!(history.fingerprint(Instant::from_micros(20_000_000), Duration::from_secs(120)), is_in_fingerprint);
    }

    fn id(sequence: u64) -> MessageId {
        MessageId { origin: NodeId::from_name("a"), generation: 1, sequence }
    }

    fn keyed(history: &mut History, sequence: u64, key: &[u8]) -> Inserted {
        let content = Content { topic: b"t", payload: b"x", key, ..Content::default() };
        let message = Message::new(id(sequence), Class::Normal, &content);
        history.push(Instant::ZERO, Instant::ZERO.into(), StoredMessage::Content(message, None), 7)
    }

    #[test]
    fn message_arriving_after_its_replacement_is_withdrawn() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let newer = keyed(&mut history, 5, b"k");
        let older = keyed(&mut history, 4, b"k");
        let other = keyed(&mut history, 3, b"l");
        assert!(history.get(newer.index).is_some() && !older.superseded && history.get(older.index).is_none());
        assert!(history.get(other.index).is_some());
        let newest = keyed(&mut history, 6, b"k");
        assert!(newest.superseded && history.get(newer.index).is_none());
    }

    #[test]
    fn message_arriving_after_its_cancellation_is_withdrawn() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let back = StoredMessage::Withdrawn { id: id(9), class: Class::Normal, back: 4 };
        assert!(!history.push(Instant::ZERO, Instant::ZERO.into(), back, 7).superseded);
        let [four, five] = [4, 5].map(|sequence| keyed(&mut history, sequence, b"").index);
        assert!(history.get(four).is_some() && history.get(five).is_none());
    }

    #[test]
    fn eviction_cleans_up_the_superseding_index() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        for sequence in 1..=20_000 {
            keyed(&mut history, 2 * sequence, &sequence.to_be_bytes());
            let back = StoredMessage::Withdrawn { id: id(2 * sequence + 1), class: Class::Normal, back: 1 };
            history.push(Instant::ZERO, Instant::ZERO.into(), back, 7);
            while history.pop_old(Instant::ZERO, 64 << 10).is_some() {}
        }
        assert!(history.superseding.len() <= history.len(), "{} of {}", history.superseding.len(), history.len());
    }
}
