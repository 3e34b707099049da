//! Tombstones: the numbers of tasks that have ended and whose records are deleted. A member that was offline may still
//! have such a task as unfinished.
//!
//! Tasks end roughly in submission order, so a few ranges cover all the numbers from one submitting member (origin).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use core::time::Duration;

use gossip_core::{Identity, Instant};

use crate::task::TaskId;

/// How long an origin's tombstones are retained after its last task was deleted.
pub(crate) const TOMBSTONE_RETENTION: Duration = Duration::from_secs(7 * 24 * 3600);
/// Maximum numbers of origins, of ranges per origin, and of ranges in total. The oldest are evicted first.
const MAX_ORIGINS: usize = 2048;
const MAX_RANGES_PER_ORIGIN: usize = 1024;
const MAX_RANGES: usize = 65_536;
/// Task numbers from this value up are reserved for tombstone headers.
const HEADER_BASE: u64 = 1 << 63;

/// Records that a range of an origin's tasks has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) origin: Identity,
    pub(crate) numbers: RangeInclusive<u64>,
    /// The remaining retention time.
    pub(crate) retention_left: Duration,
}

impl Tombstone {
    /// Returns whether an id is a tombstone's header rather than a task.
    pub(crate) fn is_header(id: TaskId) -> bool {
        id.number >= HEADER_BASE
    }

    /// Encodes the tombstone as three ids: a header with the retention time, the first task and the last.
    ///
    /// The ids are sent and stored in lists of tasks that the sender does not have.
    pub(crate) fn to_ids(&self) -> [TaskId; 3] {
        let numbers = [HEADER_BASE + self.retention_left.as_secs(), *self.numbers.start(), *self.numbers.end()];
        numbers.map(|number| TaskId { origin: self.origin, number })
    }

    pub(crate) fn from_ids(ids: &[TaskId]) -> Option<Self> {
        let [head, first, last] = ids else { return None };
        let retention_left = Duration::from_secs(head.number.checked_sub(HEADER_BASE)?);
        let is_valid = first.origin == head.origin && last.origin == head.origin && first.number <= last.number;
        (is_valid && last.number < HEADER_BASE).then_some(Self {
            origin: head.origin,
            numbers: first.number..=last.number,
            retention_left,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    origins: BTreeMap<Identity, Origin>,
    by_time: BTreeSet<(Instant, Identity)>,
    /// Total number of ranges.
    ranges: usize,
}

#[derive(Debug, Default)]
struct Origin {
    /// The ranges, as a map from first to last number.
    ranges: BTreeMap<u64, u64>,
    until: Instant,
    /// The replica set at the last handoff.
    keepers: Vec<Identity>,
}

impl Tombstones {
    /// Returns a tombstone for one task, if it is known to have ended.
    pub(crate) fn get(&self, now: Instant, id: TaskId) -> Option<Tombstone> {
        self.starting_at(now, id).map(|tombstone| Tombstone { numbers: id.number..=id.number, ..tombstone })
    }

    /// Like [`Self::get`], but includes all consecutive ended tasks that follow it.
    pub(crate) fn starting_at(&self, now: Instant, id: TaskId) -> Option<Tombstone> {
        let origin = self.origins.get(&id.origin)?;
        let (_, last) = origin.ranges.range(..=id.number).next_back()?;
        let retention_left = origin.until.since(now);
        (id.number <= *last).then_some(Tombstone { origin: id.origin, numbers: id.number..=*last, retention_left })
    }

    /// Adds a tombstone. Returns true only if it covers new numbers and was retained, because replicas with full tables
    /// would otherwise forward an old one in a loop.
    pub(crate) fn add(&mut self, now: Instant, tombstone: &Tombstone) -> bool {
        let origin = self.origins.entry(tombstone.origin).or_default();
        let (mut first, mut last) = tombstone.numbers.clone().into_inner();
        if origin.ranges.range(..=first).next_back().is_some_and(|(_, end)| *end >= last) {
            return false;
        }

        self.ranges -= origin.ranges.len();
        while let Some((&start, &end)) =
            origin.ranges.range(..=last + 1).next_back().filter(|(_, end)| **end + 1 >= first)
        {
            origin.ranges.remove(&start);
            first = first.min(start);
            last = last.max(end);
        }
        origin.ranges.insert(first, last);
        if origin.ranges.len() > MAX_RANGES_PER_ORIGIN {
            origin.ranges.pop_first();
        }
        self.ranges += origin.ranges.len();

        self.by_time.remove(&(origin.until, tombstone.origin));
        origin.until = origin.until.max(now + tombstone.retention_left.min(TOMBSTONE_RETENTION));
        self.by_time.insert((origin.until, tombstone.origin));
        while self.origins.len() > MAX_ORIGINS || self.ranges > MAX_RANGES {
            self.drop_oldest();
        }
        self.origins.get(&tombstone.origin).is_some_and(|origin| origin.ranges.contains_key(&first))
    }

    pub(crate) fn has(&self, origin: Identity) -> bool {
        self.origins.contains_key(&origin)
    }

    fn drop_oldest(&mut self) {
        let oldest = self.by_time.pop_first().and_then(|(_, origin)| self.origins.remove(&origin));
        self.ranges -= oldest.map_or(0, |origin| origin.ranges.len());
    }

    pub(crate) fn forget(&mut self, now: Instant) {
        while self.poll_timeout().is_some_and(|at| at <= now) {
            self.drop_oldest();
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }

    pub(crate) fn origins(&self) -> impl Iterator<Item = Identity> + '_ {
        self.origins.keys().copied()
    }

    pub(crate) fn for_origin(&self, now: Instant, origin: Identity) -> impl Iterator<Item = Tombstone> + '_ {
        self.origins.get(&origin).into_iter().flat_map(move |known| {
            let retention_left = known.until.since(now);
            known.ranges.iter().map(move |(first, last)| Tombstone { origin, numbers: *first..=*last, retention_left })
        })
    }

    /// Sets an origin's replica set. Returns the previous one if it was different.
    pub(crate) fn replace_keepers(&mut self, origin: Identity, keepers: &[Identity]) -> Option<Vec<Identity>> {
        let known = self.origins.get_mut(&origin).filter(|known| known.keepers != keepers)?;
        Some(core::mem::replace(&mut known.keepers, keepers.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;
    use proptest::prelude::*;

    use super::*;

    fn tombstone(generation: u64, numbers: RangeInclusive<u64>) -> Tombstone {
        Tombstone {
            origin: Identity::new(NodeId::from_name("a"), generation),
            numbers,
            retention_left: TOMBSTONE_RETENTION,
        }
    }

    proptest! {
        #[test]
        fn the_ranges_hold_exactly_the_marked_numbers(ranges in prop::collection::vec((0..60_u64, 0..5_u64), 0..30)) {
            let (mut ends, mut marked) = (Tombstones::default(), BTreeSet::new());
            for (first, more) in ranges {
                let before = marked.len();
                marked.extend(first..=first + more);
                prop_assert_eq!(ends.add(Instant::ZERO, &tombstone(1, first..=first + more)), marked.len() > before);
            }
            let has = |number: &u64| ends.get(Instant::ZERO, tombstone(1, *number..=*number).to_ids()[1]).is_some();
            prop_assert_eq!((0..70).filter(has).collect::<BTreeSet<_>>(), marked);
        }
    }

    #[test]
    fn memory_is_bounded_and_ends_with_time() {
        let mut ends = Tombstones::default();
        let template = tombstone(0, 0..=0);
        let scattered = crate::sized(3000, 100_000);
        let mut peaks = (0, 0);
        // Many origins reach the limit on origins, and then a few reach the limit on ranges.
        for number in 0..crate::sized(69_000, 200_000) {
            let generation = if number < scattered { number % 3000 } else { 3000 + number % 65 };
            let origin = Identity::new(template.origin.id, generation);
            ends.add(Instant::ZERO, &Tombstone { origin, numbers: 2 * number..=2 * number, ..template });
            peaks = (peaks.0.max(ends.origins.len()), peaks.1.max(ends.ranges));
        }
        assert_eq!(peaks, (MAX_ORIGINS, MAX_RANGES));
        ends.forget(Instant::ZERO + TOMBSTONE_RETENTION);
        assert_eq!((ends.origins.len(), ends.ranges), (0, 0));
    }

    #[test]
    fn a_mark_is_read_as_it_was_written() {
        let ids = tombstone(1, 3..=9).to_ids();
        assert_eq!(Tombstone::from_ids(&ids), Some(tombstone(1, 3..=9)));
        assert_eq!(Tombstone::from_ids(&[ids[0], ids[2], ids[1]]), None);
        assert_eq!(Tombstone::from_ids(&[ids[1], ids[1], ids[2]]), None);
    }

    #[test]
    fn a_mark_that_a_full_table_drops_at_once_is_no_news_to_pass_on() {
        let mut ends = Tombstones::default();
        for generation in 1..=MAX_ORIGINS as u64 {
            assert!(ends.add(Instant::ZERO, &tombstone(generation, 1..=1)));
        }
        assert!(
            !ends.add(Instant::ZERO, &Tombstone { retention_left: TOMBSTONE_RETENTION / 2, ..tombstone(0, 1..=1) })
        );
    }
}
