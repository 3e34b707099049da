//! The cache of recent messages, from which other members recover the ones that they missed.
//!
//! Messages are stored in order of arrival and evicted by total size and age. If a message expires, is replaced or
//! cancelled, or arrives without content, its id is still stored, so that sequence ranges stay contiguous and
//! fingerprints match.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{HashTable, VecDeque};

use super::schedule::Schedule;
use crate::broadcast::message::{Held, Message, MessageId, MessagePlace};
use crate::identity::Identity;
use crate::random::MapHasher;
use crate::time::Instant;
use crate::wire;
use crate::wire::broadcast::{Body, Class, ShortId, TopicHash};

/// Assumed message size while the history is empty.
const ASSUMED_SIZE: usize = 512;
/// Approximate memory overhead per message, in bytes.
const OVERHEAD: usize = 96;

#[derive(Debug)]
struct Kept {
    held: Held,
    /// Hash of the key or message that this one replaces, or 0. Older messages with the same hash are withdrawn.
    displaces: u64,
    /// Hash of the id, cached for rehashing and eviction.
    hash: u64,
    /// Short name of the origin.
    origin: u32,
    at: Instant,
    /// Approximate time at which the message was sent.
    born: Instant,
    /// Whether the message is part of the fingerprint.
    summed: bool,
    /// Number of neighbours that the message was pushed to. `strewn` counts copies sent to random members.
    pushed: u8,
    strewn: u8,
    acknowledged: u8,
}

impl Kept {
    /// Converts the message for sending, omitting its content if the receiver is not subscribed.
    fn to_wire<O>(&self, now: Instant, origin: O, leave_out: LeaveOut<'_>) -> wire::broadcast::Message<'_, O> {
        let (sequence, class) = (self.held.id().sequence, self.held.class());
        let topic = if let Held::Content(message, _) = &self.held { leave_out(message) } else { None };
        let body = topic.map_or_else(|| self.held.to_wire(now), |topic| Body::LeftOut { topic });
        wire::broadcast::Message { origin, sequence, class, age: age(now, self.born), body }
    }

    fn short(&self) -> ShortId {
        ShortId::of(self.origin, self.held.id().sequence)
    }
}

/// A filter that returns a message's topic hash if its content should be omitted for the receiver.
pub(crate) type LeaveOut<'a> = &'a dyn Fn(&Message) -> Option<TopicHash>;

/// Result of adding a message to the history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Placed {
    pub(crate) place: MessagePlace,
    /// Whether the message replaced or cancelled another one.
    pub(crate) displaced: bool,
}

/// A message that has left the history.
pub(crate) struct Evicted {
    pub(crate) held: Held,
    pub(crate) born: Instant,
    /// Short name of the origin.
    pub(crate) origin: u32,
}

#[derive(Debug)]
pub(crate) struct History {
    kept: VecDeque<Kept>,
    /// Index of the oldest message.
    front: MessagePlace,
    /// Index of the first message that is too recent to be announced.
    aged: MessagePlace,
    by_id: HashTable<MessagePlace>,
    by_short: HashTable<MessagePlace>,
    /// XOR of the short ids of messages that are old enough to have reached every member, but too recent for any to
    /// have expired them.
    fingerprint: u32,
    /// Messages in the fingerprint, ordered by publication time.
    leaving: Schedule,
    /// Messages with a TTL, ordered by expiry time.
    expiring: Schedule,
    /// Newest message for each hash in `displaces`.
    displacing: HashTable<(u64, MessagePlace)>,
    /// Withdrawn messages whose payloads are sent in parts.
    bodiless: Vec<ShortId>,
    /// Number of messages whose content was omitted.
    left_out: usize,
    hasher: MapHasher,
    bytes: usize,
    /// Highest value of `bytes`, measured after old messages were dropped.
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
            displacing: HashTable::new(),
            bodiless: Vec::new(),
            left_out: 0,
            hasher,
            bytes: 0,
            peak: 0,
        }
    }

    /// Returns an empty history that uses the same hasher.
    pub(super) fn empty_like(&self) -> Self {
        Self::new(self.hasher.clone())
    }

    /// Whether a stored message cancels or replaces `older`.
    pub(super) fn displaces(&self, older: &Message) -> bool {
        self.displacer(self.taken_back(older.id)).is_some()
            || older.key().is_some_and(|key| self.has_message_with_key(older.id.origin(), older.topic(), key))
    }

    /// Adds a message, which must not be in the history already.
    pub(crate) fn push(&mut self, now: Instant, born: Instant, mut held: Held, origin: u32) -> Placed {
        let place = self.front + self.kept.len() as u64;
        let id = held.id();
        let hash = hash_of(&self.hasher, id);
        let (displaces, late, displaced) = self.displace(place, &held);
        if late {
            held = Held::Withdrawn { id, class: held.class(), back: 0 };
        }
        if let Held::Content(_, Some(dies)) = &held {
            self.expiring.push(*dies, place);
        }
        self.bytes += size(&held);
        self.left_out += usize::from(held.is_left_out());
        self.kept.push_back(Kept {
            held,
            displaces,
            hash,
            origin,
            at: now,
            born,
            summed: false,
            pushed: 0,
            strewn: 0,
            acknowledged: 0,
        });
        let (kept, front, hasher) = (&self.kept, self.front, &self.hasher);
        let at = |place: &MessagePlace| &kept[(place - front) as usize];
        self.by_id.insert_unique(hash, place, |place| at(place).hash);
        let short = at(&place).short();
        self.by_short.insert_unique(hasher.spread(short.0), place, |place| hasher.spread(at(place).short().0));
        Placed { place, displaced }
    }

    /// Applies replacement and cancellation. Returns the message's `displaces` hash, whether the message is itself
    /// superseded, and whether it superseded another.
    fn displace(&mut self, place: MessagePlace, held: &Held) -> (u64, bool, bool) {
        let id = held.id();
        let (displaces, older) = match held {
            Held::Content(message, _) => {
                // A cancellation may arrive before the message that it cancels.
                if !self.displacing.is_empty() && self.displacer(self.taken_back(id)).is_some() {
                    return (0, true, false);
                }
                let Some(key) = message.key() else { return (0, false, false) };
                let hash = self.hash_of_key(id.origin(), message.topic(), key);
                let last = self.displacer(hash);
                let newer = |place| self.kept(place).is_some_and(|kept| kept.held.id().sequence > id.sequence);
                if last.is_some_and(newer) {
                    return (0, true, false);
                }
                (hash, last)
            }
            Held::LeftOut { .. } => {
                let back = !self.displacing.is_empty() && self.displacer(self.taken_back(id)).is_some();
                return (0, back, false);
            }
            Held::Withdrawn { back: 0, .. } => return (0, false, false),
            Held::Withdrawn { back, .. } => {
                let other = MessageId { sequence: id.sequence.saturating_sub(*back), ..id };
                (self.taken_back(other), self.find(other))
            }
        };
        match self.displacing.find_mut(displaces, |(hash, _)| *hash == displaces) {
            Some(last) => last.1 = place,
            None => _ = self.displacing.insert_unique(displaces, (displaces, place), |(hash, _)| *hash),
        }
        (displaces, false, older.is_some_and(|older| self.withdraw(older)))
    }

    /// Returns the `displaces` hash for a message with a replacement key.
    fn hash_of_key(&self, origin: Identity, topic: &[u8], key: &[u8]) -> u64 {
        self.hasher.hash((origin, topic, key)).max(1)
    }

    /// Whether the history contains a message with this origin, topic and key.
    pub(crate) fn has_message_with_key(&self, origin: Identity, topic: &[u8], key: &[u8]) -> bool {
        self.displacer(self.hash_of_key(origin, topic, key)).is_some()
    }

    /// Returns the `displaces` hash for a cancellation of `id`.
    fn taken_back(&self, id: MessageId) -> u64 {
        self.hasher.hash((id, ())).max(1)
    }

    fn displacer(&self, hash: u64) -> Option<MessagePlace> {
        self.displacing.find(hash, |(of, _)| *of == hash).map(|(_, place)| *place)
    }

    /// Drops the content of a message and keeps its id. Returns whether there was content.
    pub(crate) fn withdraw(&mut self, place: MessagePlace) -> bool {
        let at = place.checked_sub(self.front).and_then(|at| usize::try_from(at).ok());
        let Some(kept) = at.and_then(|at| self.kept.get_mut(at)) else { return false };
        let content = match &kept.held {
            Held::Withdrawn { .. } => return false,
            Held::LeftOut { .. } => false,
            Held::Content(..) => true,
        };
        self.bytes -= size(&kept.held);
        self.left_out -= usize::from(kept.held.is_left_out());
        if matches!(&kept.held, Held::Content(message, _) if message.is_in_parts()) {
            self.bodiless.push(kept.short());
        }
        kept.held = Held::Withdrawn { id: kept.held.id(), class: kept.held.class(), back: 0 };
        self.bytes += size(&kept.held);
        content
    }

    /// Fills in a message's omitted content. Returns whether the message replaced another one.
    pub(crate) fn fill(&mut self, place: MessagePlace, mut held: Held) -> bool {
        let (displaces, late, displaced) = self.displace(place, &held);
        if late {
            held = Held::Withdrawn { id: held.id(), class: held.class(), back: 0 };
        }
        if let Held::Content(_, Some(dies)) = &held {
            self.expiring.push(*dies, place);
        }
        let bytes = size(&held);
        let Some(kept) = self.kept_mut(place) else { return displaced };
        let before = core::mem::replace(&mut kept.held, held);
        kept.displaces = displaces;
        self.bytes = self.bytes + bytes - size(&before);
        self.left_out -= usize::from(before.is_left_out());
        displaced
    }

    /// Returns a message's topic hash if its content was omitted.
    pub(crate) fn left_out(&self, place: MessagePlace) -> Option<TopicHash> {
        if self.left_out == 0 {
            return None;
        }
        match self.kept(place)?.held {
            Held::LeftOut { topic, .. } => Some(topic),
            _ => None,
        }
    }

    /// Whether the content of any stored message was omitted.
    pub(crate) fn has_left_out(&self) -> bool {
        self.left_out > 0
    }

    /// Drains the ids of the large payloads whose messages were withdrawn since the last call.
    pub(crate) fn take_bodiless(&mut self) -> Vec<ShortId> {
        core::mem::take(&mut self.bodiless)
    }

    #[inline]
    pub(crate) fn has_bodiless(&self) -> bool {
        !self.bodiless.is_empty()
    }

    /// Withdraws the messages that have expired, and returns their number.
    pub(crate) fn expire(&mut self, now: Instant) -> u64 {
        let mut expired = 0;
        while let Some(place) = self.expiring.pop(now) {
            expired += u64::from(self.withdraw(place));
        }
        expired
    }

    /// Returns the index range of all stored messages.
    pub(crate) fn places(&self) -> core::ops::Range<MessagePlace> {
        self.front..self.front + self.kept.len() as u64
    }

    /// Whether another member is known to have a message.
    pub(crate) fn is_acknowledged(&self, place: MessagePlace) -> bool {
        self.pushed(place).is_some_and(|(_, acknowledgements, _)| acknowledgements > 0)
    }

    fn kept(&self, place: MessagePlace) -> Option<&Kept> {
        self.kept.get(usize::try_from(place.checked_sub(self.front)?).ok()?)
    }

    /// Returns a message if its content is stored.
    pub(crate) fn get(&self, place: MessagePlace) -> Option<&Message> {
        match &self.kept(place)?.held {
            Held::Content(message, _) => Some(message),
            Held::Withdrawn { .. } | Held::LeftOut { .. } => None,
        }
    }

    pub(crate) fn class(&self, place: MessagePlace) -> Option<Class> {
        self.kept(place).map(|kept| kept.held.class())
    }

    /// Converts a message for a pull response, which identifies the origin by its full identity.
    pub(crate) fn to_wire(
        &self,
        now: Instant,
        place: MessagePlace,
        leave_out: LeaveOut<'_>,
    ) -> Option<wire::broadcast::Message<'_>> {
        let kept = self.kept(place)?;
        Some(kept.to_wire(now, kept.held.id().origin(), leave_out))
    }

    /// Converts a message for a push, which identifies the origin by its short name.
    pub(crate) fn to_pushed(
        &self,
        now: Instant,
        place: MessagePlace,
        leave_out: LeaveOut<'_>,
    ) -> Option<wire::broadcast::Pushed<'_>> {
        let kept = self.kept(place)?;
        Some(kept.to_wire(now, kept.origin, leave_out))
    }

    /// Returns the fingerprint without the messages that were sent more than `kept` ago.
    pub(crate) fn fingerprint(&mut self, now: Instant, kept: Duration) -> u32 {
        while let Some(place) = self.leaving.pop(now.saturating_sub(kept)) {
            self.unsum(place);
        }
        self.fingerprint
    }

    /// Excludes messages from the fingerprint.
    pub(crate) fn leave_out(&mut self, ids: impl Iterator<Item = MessageId>) {
        for id in ids {
            if let Some(place) = self.find(id) {
                self.unsum(place);
            }
        }
    }

    fn unsum(&mut self, place: MessagePlace) {
        let at = place.checked_sub(self.front).and_then(|at| usize::try_from(at).ok());
        let kept = at.and_then(|at| self.kept.get_mut(at)).filter(|kept| kept.summed);
        if let Some(kept) = kept {
            kept.summed = false;
            self.fingerprint ^= kept.short().0;
        }
    }

    /// Returns the short ids of the messages that arrived between `from` and `to`.
    pub(crate) fn arrived(&self, from: Instant, to: Instant) -> impl Iterator<Item = ShortId> + '_ {
        let first = self.kept.partition_point(|kept| kept.at < from);
        self.kept.range(first..).take_while(move |kept| kept.at <= to).map(Kept::short)
    }

    /// Returns the short id of a message.
    pub(crate) fn short(&self, place: MessagePlace) -> Option<ShortId> {
        self.kept(place).map(Kept::short)
    }

    /// Finds a message by its short id. If several messages share it, the newest is returned.
    pub(crate) fn find_short(&self, short: ShortId) -> Option<MessagePlace> {
        let named = self.by_short.iter_hash(self.hasher.spread(short.0)).copied();
        named.filter(|place| self.short(*place) == Some(short)).max()
    }

    pub(crate) fn find(&self, id: MessageId) -> Option<MessagePlace> {
        // Fast path: in a burst from one origin, sequence numbers and indices advance together, so no hashing is
        // needed.
        let behind_newest = self.kept.back()?.held.id().sequence.wrapping_sub(id.sequence);
        let guess = (self.places().end - 1).wrapping_sub(behind_newest);
        if self.id(guess) == Some(id) {
            return Some(guess);
        }
        let found =
            self.by_id.find(hash_of(&self.hasher, id), |place| self.kept(*place).is_some_and(|m| m.held.id() == id));
        found.copied()
    }

    /// Removes the oldest message if it arrived before `before`, or if the history has more than `max` bytes.
    pub(crate) fn pop_old(&mut self, before: Instant, max: usize) -> Option<Evicted> {
        let oldest = self.kept.front()?;
        if oldest.at >= before && self.bytes <= max {
            self.peak = self.peak.max(self.bytes);
            return None;
        }
        let displaces = oldest.displaces;
        let short = oldest.short();
        if let Ok(entry) = self.by_id.find_entry(oldest.hash, |place| *place == self.front) {
            entry.remove();
        }
        if let Ok(entry) = self.by_short.find_entry(self.hasher.spread(short.0), |place| *place == self.front) {
            entry.remove();
        }
        if displaces != 0 {
            let entry = self.displacing.find_entry(displaces, |last| *last == (displaces, self.front));
            entry.map(|entry| entry.remove()).ok();
        }
        self.unsum(self.front);
        let oldest = self.kept.pop_front()?;
        self.front += 1;
        self.aged = self.aged.max(self.front);
        self.bytes -= size(&oldest.held);
        self.left_out -= usize::from(oldest.held.is_left_out());
        // Prevent the timers of messages that were evicted early from accumulating.
        self.leaving.shed(self.front, self.kept.len());
        self.expiring.shed(self.front, self.kept.len());
        Some(Evicted { held: oldest.held, born: oldest.born, origin: oldest.origin })
    }

    /// Returns the next message that arrived before `before` and can be announced, and adds it to the fingerprint.
    pub(crate) fn next_aged(&mut self, before: Instant) -> Option<MessageId> {
        let at = usize::try_from(self.aged - self.front).ok()?;
        let kept = self.kept.get_mut(at).filter(|kept| kept.at < before)?;
        kept.summed = true;
        self.fingerprint ^= kept.short().0;
        self.leaving.push(kept.born, self.aged);
        self.aged += 1;
        Some(kept.held.id())
    }

    fn kept_mut(&mut self, place: MessagePlace) -> Option<&mut Kept> {
        self.kept.get_mut(usize::try_from(place.checked_sub(self.front)?).ok()?)
    }

    /// Counts a copy that is sent to a neighbour (`linked`) or to a random member.
    pub(crate) fn count_sent_copy(&mut self, place: MessagePlace, linked: bool) {
        if let Some(kept) = self.kept_mut(place) {
            let count = if linked { &mut kept.pushed } else { &mut kept.strewn };
            *count = count.saturating_add(1);
        }
    }

    /// Records that another member has the message.
    pub(crate) fn acknowledge(&mut self, place: MessagePlace) {
        if let Some(kept) = self.kept_mut(place) {
            kept.acknowledged = kept.acknowledged.saturating_add(1);
        }
    }

    pub(crate) fn id(&self, place: MessagePlace) -> Option<MessageId> {
        self.kept(place).map(|kept| kept.held.id())
    }

    /// Returns the id of a message, how many members acknowledged it, and whether it was sent to a neighbour.
    pub(crate) fn pushed(&self, place: MessagePlace) -> Option<(MessageId, u8, bool)> {
        self.kept(place).map(|kept| (kept.held.id(), kept.acknowledged, kept.pushed > 0))
    }

    /// Returns how many members a message was sent to, and how many are known to have it.
    pub(crate) fn delivery(&self, place: MessagePlace) -> Option<(usize, usize)> {
        let kept = self.kept(place)?;
        Some((usize::from(kept.pushed) + usize::from(kept.strewn), kept.acknowledged.into()))
    }

    /// Approximate size of a message in bytes.
    pub(crate) fn bytes_of(&self, place: MessagePlace) -> usize {
        self.get(place).map_or(0, Message::len) + OVERHEAD
    }

    /// Approximate publication time of a message. Ages are transmitted in tenths of a second and exclude network
    /// transit time.
    pub(crate) fn born(&self, place: MessagePlace) -> Option<Instant> {
        self.kept(place).map(|kept| kept.born)
    }

    /// Time at which a message arrived.
    pub(crate) fn since(&self, place: MessagePlace) -> Option<Instant> {
        self.kept(place).map(|kept| kept.at)
    }

    /// Peak size of the history in bytes.
    pub(crate) fn peak(&self) -> usize {
        self.peak
    }

    /// Average size of a stored message in bytes.
    pub(crate) fn usual_bytes(&self) -> usize {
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

/// Returns the age in tenths of a second, or 0 for a message in transit.
fn age(now: Instant, born: Instant) -> u16 {
    let age = now.since(born);
    if age < ON_ITS_WAY { 0 } else { u16::try_from(age.as_millis() / 100).unwrap_or(u16::MAX) }
}

/// A message younger than this is in transit and is sent without an age.
const ON_ITS_WAY: Duration = Duration::from_millis(300);

/// Approximate size of a stored message in bytes.
pub(crate) fn size(held: &Held) -> usize {
    OVERHEAD + if let Held::Content(message, _) = held { message.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::NodeId;
    use crate::random::Rng;
    use crate::wire::broadcast::Content;

    #[test]
    fn what_goes_for_want_of_room_leaves_nothing_behind() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        for sequence in 1..=20_000 {
            let id = MessageId { origin: NodeId::from_name("a"), generation: 1, sequence };
            let now = Instant::from_micros(1000 * sequence);
            let content = Content { topic: b"t", payload: b"x", ..Content::default() };
            let dies = Some(now + Duration::from_secs(3600));
            history.push(now, now, Held::Content(Message::new(id, Class::Normal, &content), dies), 7);
            while history.next_aged(now).is_some() {}
            while history.pop_old(Instant::ZERO, 64 << 10).is_some() {}
        }
        let held = history.len();
        for schedule in [&history.leaving, &history.expiring] {
            assert!(held < 1000 && schedule.len() <= 2 * held + 65, "{held}, {}", schedule.len());
        }
        let summed = history.kept.iter().filter(|kept| kept.summed).fold(0, |sum, kept| sum ^ kept.short().0);
        assert_eq!(history.fingerprint(Instant::from_micros(20_000_000), Duration::from_secs(120)), summed);
    }

    fn id(sequence: u64) -> MessageId {
        MessageId { origin: NodeId::from_name("a"), generation: 1, sequence }
    }

    fn keyed(history: &mut History, sequence: u64, key: &[u8]) -> Placed {
        let content = Content { topic: b"t", payload: b"x", key, ..Content::default() };
        let message = Message::new(id(sequence), Class::Normal, &content);
        history.push(Instant::ZERO, Instant::ZERO, Held::Content(message, None), 7)
    }

    #[test]
    fn what_comes_after_its_replacement_is_withdrawn() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let newer = keyed(&mut history, 5, b"k");
        let older = keyed(&mut history, 4, b"k");
        let other = keyed(&mut history, 3, b"l");
        assert!(history.get(newer.place).is_some() && !older.displaced && history.get(older.place).is_none());
        assert!(history.get(other.place).is_some());
        let newest = keyed(&mut history, 6, b"k");
        assert!(newest.displaced && history.get(newer.place).is_none());
    }

    #[test]
    fn what_comes_after_it_was_taken_back_is_withdrawn() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        let back = Held::Withdrawn { id: id(9), class: Class::Normal, back: 4 };
        assert!(!history.push(Instant::ZERO, Instant::ZERO, back, 7).displaced);
        let [four, five] = [4, 5].map(|sequence| keyed(&mut history, sequence, b"").place);
        assert!(history.get(four).is_some() && history.get(five).is_none());
    }

    #[test]
    fn what_displaces_is_forgotten_with_the_message() {
        let mut history = History::new(MapHasher::new(&mut Rng::new([1; 32])));
        for sequence in 1..=20_000 {
            keyed(&mut history, 2 * sequence, &sequence.to_be_bytes());
            let back = Held::Withdrawn { id: id(2 * sequence + 1), class: Class::Normal, back: 1 };
            history.push(Instant::ZERO, Instant::ZERO, back, 7);
            while history.pop_old(Instant::ZERO, 64 << 10).is_some() {}
        }
        assert!(history.displacing.len() <= history.len(), "{} of {}", history.displacing.len(), history.len());
    }
}
