//! The table of heads (each publisher's first and last sequence numbers). It covers all current members. Of the
//! publishers that have left or restarted, it covers only those that published most recently.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeMap, sort};

use super::head::{Millis, Published, SenderHead, clock, millis};
use crate::broadcast::log::origin::Origin;
use crate::identity::{Identity, NodeId};
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::heads::{BUCKETS, Head as WireHead};

/// Number of heads retained for publishers that have since left or restarted. Up to twice as many may accumulate
/// between cleanups.
const MAX_ENDED: usize = 512;
/// Maximum difference between two members' estimates of a message's age.
const AGE_TOLERANCE: Millis = 1_000;
/// Grace period for a missing message to arrive after it has become too old for this node's history.
const ARRIVAL_TIME: Millis = 10_000;

#[derive(Debug)]
pub(crate) struct Heads {
    pub(super) heads: BTreeMap<Identity, SenderHead>,
    pub(super) capacity: usize,
    /// Maximum number of cluster members. The table has space for one head per member, in addition to the heads of
    /// publishers that have left or restarted.
    pub(crate) members: usize,
    /// This member expects all messages published since this time. It is `Millis::MAX` until the member joins.
    pub(super) expected_since: Millis,
    /// Incremented on every change that needs to be persisted.
    pub(super) revision: u64,
}

/// A message that this node has received or published.
pub(crate) struct SeenMessage {
    pub(crate) origin: Identity,
    pub(crate) short_name: u32,
    pub(crate) number: u64,
    pub(crate) age: Duration,
    pub(crate) is_for_subscribers: bool,
}

impl Heads {
    pub(crate) fn new() -> Self {
        Self { heads: BTreeMap::new(), capacity: MAX_ENDED, members: 0, expected_since: Millis::MAX, revision: 0 }
    }

    pub(crate) fn keep_at_most(&mut self, capacity: usize) {
        self.capacity = self.capacity.min(capacity);
    }

    pub(crate) fn len(&self) -> usize {
        self.heads.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    /// Whether this node expects the messages that are published at this time.
    pub(crate) fn expects_at(&self, time: Instant) -> bool {
        self.expected_since <= clock(time)
    }

    pub(crate) fn record_join(&mut self, now: Instant) {
        self.expected_since = self.expected_since.min(clock(now) + AGE_TOLERANCE);
        self.revision += 1;
    }

    /// Updates a publisher's first and last sequence numbers with a message that was just added to `record`.
    pub(crate) fn record_message(&mut self, now: Instant, seen: &SeenMessage, record: &Origin) {
        let expected_since = self.expected_since;
        let message = Published { number: seen.number, at: clock(now) - millis(seen.age) };
        let head = match self.heads.get_mut(&seen.origin) {
            None if seen.is_for_subscribers => self.insert(seen.origin, seen.short_name, message, Some(record)),
            known => known,
        };
        let Some(head) = head else { return };

        head.cover(seen.number, seen.number);
        if seen.is_for_subscribers {
            head.add(message, seen.number, expected_since);
        }
        if seen.number < record.top || !seen.is_for_subscribers {
            // `head.last` is the latest application message received, so any received messages that follow it are not
            // application messages. Extend `quiet_through` over them, up to the first hole.
            head.add(head.last, record.complete_through(head.quiet_through), expected_since);
        }
        self.revision += 1;
    }

    /// Merges another member's view of a publisher's first and last sequence numbers.
    pub(crate) fn merge(&mut self, now: Instant, remote: &WireHead, short_name: u32, record: Option<&Origin>) {
        let expected_since = self.expected_since;
        let last = Published { number: remote.last, at: clock(now).saturating_sub_unsigned(remote.last_age) };
        let head = match self.heads.get_mut(&remote.origin) {
            None => self.insert(remote.origin, short_name, last, record),
            known => known,
        };
        let Some(head) = head else { return };

        let before = hash(head);
        head.add(last, remote.quiet_through, expected_since);
        let first = Published { number: remote.first, at: clock(now).saturating_sub_unsigned(remote.first_age) };
        head.expect_earlier(first, expected_since);
        head.add_first(first);
        let has_changed = hash(head) != before;
        self.revision += u64::from(has_changed);
    }

    #[cold]
    fn insert(
        &mut self,
        origin: Identity,
        short_name: u32,
        last: Published,
        record: Option<&Origin>,
    ) -> Option<&mut SenderHead> {
        self.revision += 1;
        if self.heads.len() >= self.members.saturating_add(2 * self.capacity) {
            self.stop_expecting_until(last.at);
            return None;
        }
        let covered = record.and_then(Origin::received_range);
        Some(self.heads.entry(origin).or_insert(SenderHead { covered, ..SenderHead::new(short_name, last) }))
    }

    /// Stops expecting messages published up to `time`. Call this when discarding a head. Otherwise, if another member
    /// sent that head again, the messages that the head covers would appear to be lost.
    fn stop_expecting_until(&mut self, time: Millis) {
        self.expected_since = self.expected_since.max(time.saturating_add(AGE_TOLERANCE));
    }

    /// Records a range that was reported as lost.
    pub(crate) fn record_gap(&mut self, origin: Identity, first: u64, last: u64) {
        if let Some(head) = self.heads.get_mut(&origin) {
            head.cover(first, last);
            self.revision += 1;
        }
    }

    /// Creates the log's record for an origin, resuming after the messages already received or reported since startup.
    pub(crate) fn new_record(&self, now: Instant, origin: Identity) -> Origin {
        let mut record = Origin::new(origin.generation, now);
        if let Some((_, high)) = self.heads.get(&origin).and_then(|head| head.covered) {
            record.watch_from(high.saturating_add(1));
        }
        record
    }

    /// Whether this node knows that it should receive a message. Messages that it received before a restart are
    /// excluded.
    pub(crate) fn is_expected(&self, origin: Identity, number: u64) -> bool {
        self.heads
            .get(&origin)
            .and_then(|head| head.expected_after(self.expected_since))
            .is_some_and(|after| number > after)
    }

    /// Returns the sequence number after which this node expects a publisher's messages, given one that has just
    /// arrived. If that one was published after this node joined, so were all later ones.
    pub(crate) fn expected_after(&self, now: Instant, seen: &SeenMessage) -> Option<u64> {
        let known = self.heads.get(&seen.origin)?.expected_after(self.expected_since);
        known.or((clock(now) - millis(seen.age) >= self.expected_since).then_some(seen.number))
    }

    /// Reports missing messages that have expired from every history, as `(first, last, count)`. Returns whether any
    /// record has new holes.
    pub(crate) fn review(
        &mut self,
        now: Instant,
        me: NodeId,
        history: Duration,
        records: &mut BTreeMap<NodeId, Box<Origin>>,
        mut report: impl FnMut(Identity, (u64, u64, u64)),
    ) -> bool {
        let mut has_new_holes = false;
        for (origin, head) in self.heads.iter_mut().filter(|(origin, _)| origin.id != me) {
            let mut record = records.get_mut(&origin.id).and_then(|latest| latest.record_mut(origin.generation));
            if let Some((low, high)) = record.as_deref().and_then(Origin::received_range) {
                head.cover(low, high);
            }
            if let Some((record, after)) = record.as_deref_mut().zip(head.expected_after(self.expected_since)) {
                has_new_holes |= record.watch_holes_after(after);
            }
            let start = head.missing_start(self.expected_since);
            if start.is_none() && head.missing_end(self.expected_since, head.last.number).is_none() {
                head.deadline = None;
                continue;
            }

            let gone_at = head.last.at.saturating_add(millis(history)).max(clock(now));
            head.deadline.get_or_insert((gone_at.saturating_add(ARRIVAL_TIME), head.last.number));
            let Some((_, last)) = head.deadline.take_if(|(at, _)| *at <= clock(now)) else { continue };
            let end = head.missing_end(self.expected_since, last);
            for (first, last) in start.into_iter().chain(end) {
                head.cover(first, last);
                report(*origin, (first, last, last - first + 1));
            }

            let Some(record) = record else { continue };
            if start.is_some() {
                record.watch_from(record.from);
            }
            if end.is_some() {
                record.declare_lost(record.top).into_iter().for_each(|holes| report(*origin, holes));
                record.watch_from(last.saturating_add(1));
            }
        }
        has_new_holes
    }

    /// Evicts the oldest heads of publishers that have left or restarted, until their number is within the capacity. A
    /// head is kept if it still has a loss to report.
    pub(crate) fn forget_oldest(&mut self, has_ended: &dyn Fn(Identity) -> bool) {
        if self.heads.len() <= self.capacity {
            return;
        }
        let counted = self.heads.iter().filter(|(origin, _)| self.members == 0 || has_ended(**origin));
        let mut by_age: Vec<_> = counted.map(|(origin, head)| (head.last.at, *origin)).collect();
        let excess = by_age.len().saturating_sub(self.capacity);
        sort(&mut by_age);
        for (at, origin) in by_age.into_iter().take(excess) {
            if self.heads[&origin].deadline.is_none() {
                self.heads.remove(&origin);
                self.stop_expecting_until(at);
            }
        }
    }

    pub(crate) fn bucket_hashes(&self) -> [u32; BUCKETS] {
        let mut hashes = [0; BUCKETS];
        for head in self.heads.values() {
            hashes[bucket(head)] ^= hash(head);
        }
        hashes
    }

    pub(crate) fn fingerprint(&self) -> u32 {
        self.heads.values().fold(0, |sum, head| sum ^ hash(head))
    }

    /// Returns the heads in the buckets that the bit mask `buckets` selects.
    pub(super) fn in_buckets(&self, now: Instant, buckets: u32) -> impl Iterator<Item = WireHead> {
        let age = move |message: Published| u64::try_from(clock(now).saturating_sub(message.at)).unwrap_or(0);
        self.heads.iter().filter(move |(_, head)| buckets >> bucket(head) & 1 == 1).map(move |(origin, head)| {
            WireHead {
                origin: *origin,
                first: head.first.number,
                last: head.last.number,
                quiet_through: head.quiet_through,
                first_age: age(head.first),
                last_age: age(head.last),
            }
        })
    }
}

fn bucket(head: &SenderHead) -> usize {
    head.short_name as usize % BUCKETS
}

fn hash(head: &SenderHead) -> u32 {
    let numbers = [head.first.number, head.last.number, head.quiet_through];
    numbers.into_iter().fold(head.short_name, |hash, number| ShortId::of(hash, number).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(generation: u64, age: u64) -> WireHead {
        let origin = Identity::new(NodeId::from_name("job"), generation);
        WireHead { origin, first: 1, last: 1, quiet_through: 1, first_age: age, last_age: age }
    }

    #[test]
    fn members_keep_their_heads_beyond_the_capacity() {
        let mut heads = Heads { members: 2000, ..Heads::new() };
        (1..=2600).for_each(|generation| heads.merge(Instant::ZERO, &head(generation, 0), 0, None));
        heads.forget_oldest(&|origin| origin.generation > 2000);
        assert_eq!(heads.heads.iter().filter(|(origin, _)| origin.generation <= 2000).count(), 2000);
        assert_eq!(heads.heads.len(), 2000 + MAX_ENDED);
    }

    #[test]
    fn table_stays_bounded_and_each_loss_is_reported_once() {
        let mut heads = Heads::new();
        heads.keep_at_most(8);
        heads.record_join(Instant::ZERO);
        let mut reported = Vec::new();
        for minute in 1..=100 {
            let now = Instant::ZERO + Duration::from_secs(60 * minute);
            heads.merge(now, &head(minute, 0), 0, None);
            // Another member still has a head that this node has evicted.
            heads.merge(now, &head(1, 60_000 * (minute - 1)), 0, None);
            let report = |origin: Identity, _| reported.push(origin.generation);
            heads.review(now, NodeId::from_name("me"), Duration::ZERO, &mut BTreeMap::new(), report);
            heads.forget_oldest(&|_| true);
            assert!(heads.heads.len() <= 8);
        }
        assert_eq!(reported, (1..100).collect::<Vec<_>>());
    }
}
