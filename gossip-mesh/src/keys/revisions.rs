//! The last change of each key, in the order of revisions.

use std::collections::VecDeque;
use std::hash::{BuildHasher as _, Hasher as _, RandomState};

use gossip_core::kv::{KvEvent, Scope};
use hashbrown::HashTable;

/// Maximum number of changes read under one lock of the node.
const PAGE: usize = 512;
/// Compaction is skipped while at most this many entries are superseded.
const MIN_REPLACED: usize = 64;

/// The next changes for a reader.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// Number of earlier changes that are not kept, and that the reader may have missed.
    pub missed: u64,
    /// The revision up to which changes may have been missed.
    pub floor: u64,
    /// The changes with their revisions, ascending.
    pub changes: Vec<(u64, KvEvent)>,
    /// The revision after which the next page begins.
    pub through: u64,
    /// Whether more changes are already available.
    pub more: bool,
}

#[derive(Debug)]
struct Entry {
    revision: u64,
    /// The hash of the key.
    hash: u64,
    /// `None` once a later change of the key has replaced this one.
    change: Option<KvEvent>,
}

/// The last change of each key, for a limited number of keys.
#[derive(Debug)]
pub(super) struct Log {
    max: usize,
    pub(super) revision: u64,
    /// No change after this revision was forgotten.
    pub(super) floor: u64,
    entries: VecDeque<Entry>,
    /// The position of the first entry. Positions stay the same when entries leave at the front.
    front: u64,
    /// The position of each key's last change.
    by_key: HashTable<u64>,
    hasher: RandomState,
}

impl Log {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            revision: 0,
            floor: 0,
            entries: VecDeque::new(),
            front: 0,
            by_key: HashTable::new(),
            hasher: RandomState::new(),
        }
    }

    pub(super) fn set_max(&mut self, max: usize) {
        self.max = max;
        self.forget_oldest();
        self.entries.shrink_to(max);
    }

    /// Adds a change at the next revision, in place of the last change of its key.
    pub(super) fn record(&mut self, change: KvEvent) {
        self.revision += 1;
        let hash = self.hash_of(&change);
        let Self { entries, front, by_key, .. } = self;
        let index = |position: u64| (position - *front) as usize;
        let position = *front + entries.len() as u64;
        let is_of_key = |last: &KvEvent| last.scope == change.scope && last.key == change.key;
        match by_key.find_mut(hash, |last| entries[index(*last)].change.as_ref().is_some_and(is_of_key)) {
            Some(last) => entries[index(std::mem::replace(last, position))].change = None,
            None => _ = by_key.insert_unique(hash, position, |other| entries[index(*other)].hash),
        }
        entries.push_back(Entry { revision: self.revision, hash, change: Some(change) });

        self.forget_oldest();
        if self.entries.len() - self.by_key.len() > MIN_REPLACED.max(self.by_key.len() / 2) {
            self.compact();
        }
    }

    /// Skips the revisions of lost changes. Each of them may have been a change of any key.
    pub(super) fn record_loss(&mut self, missed: u64) {
        self.revision = self.revision.saturating_add(missed);
        self.floor = self.revision;
        self.entries.clear();
        self.by_key.clear();
    }

    fn hash_of(&self, change: &KvEvent) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        if let Scope::Own(owner) = change.scope {
            hasher.write(owner.as_bytes());
        }
        hasher.write(&change.key);
        hasher.finish()
    }

    fn forget_oldest(&mut self) {
        while self.by_key.len() > self.max
            && let Some(oldest) = self.entries.pop_front()
        {
            if let Ok(found) = self.by_key.find_entry(oldest.hash, |position| *position == self.front) {
                found.remove();
                self.floor = oldest.revision;
            }
            self.front += 1;
        }
    }

    /// Removes the replaced entries, which gives the others new positions.
    fn compact(&mut self) {
        self.entries.retain(|entry| entry.change.is_some());
        self.front = 0;
        self.by_key.clear();
        for (position, entry) in (0..).zip(&self.entries) {
            self.by_key.insert_unique(entry.hash, position, |other| self.entries[*other as usize].hash);
        }
    }

    pub(super) fn page(&self, after: u64) -> Page {
        let floor = self.floor.max(after);
        let first = self.entries.partition_point(|entry| entry.revision <= floor);
        let mut following =
            self.entries.range(first..).filter_map(|entry| Some((entry.revision, entry.change.clone()?)));
        let changes: Vec<_> = following.by_ref().take(PAGE).collect();
        let more = following.next().is_some();
        let through = if more { changes.last().map_or(floor, |(at, _)| *at) } else { self.revision.max(floor) };
        Page { missed: floor - after, floor, changes, through, more }
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;
    use gossip_core::kv::Version;

    use super::*;

    fn change(log: &mut Log, key: &str) {
        let version = Version { node: NodeId::from_name("a"), life: 1 << 16, counter: log.revision + 1 };
        log.record(KvEvent { scope: Scope::Shared, key: key.as_bytes().into(), version, deleted: false });
    }

    fn log_of(max: usize, keys: &[&str]) -> Log {
        let mut log = Log::new(max);
        keys.iter().for_each(|key| change(&mut log, key));
        log
    }

    fn keys(page: &Page) -> Vec<(u64, &str)> {
        page.changes.iter().map(|(at, change)| (*at, std::str::from_utf8(&change.key).unwrap())).collect()
    }

    #[test]
    fn each_key_comes_once_at_its_last_change() {
        let log = log_of(9, &["x", "y", "x", "z"]);
        let page = log.page(0);
        assert_eq!(keys(&page), [(2, "y"), (3, "x"), (4, "z")]);
        assert_eq!((page.missed, page.through, page.more), (0, 4, false));
        assert_eq!(keys(&log.page(2)), [(3, "x"), (4, "z")]);
        assert_eq!(keys(&log.page(4)), []);
    }

    #[test]
    fn what_is_forgotten_is_counted_as_missed() {
        let log = log_of(2, &["a", "b", "c", "d", "e"]);
        let page = log.page(1);
        assert_eq!((keys(&page), page.missed, page.floor), (vec![(4, "d"), (5, "e")], 2, 3));
        assert_eq!(log.page(3).missed, 0);
        assert_eq!((log.by_key.len(), log.entries.len()), (2, 2));
    }

    #[test]
    fn a_key_that_changes_again_and_again_pushes_nothing_out() {
        let log = log_of(2, &["a", "b", "b", "b", "b"]);
        assert_eq!((keys(&log.page(0)), log.floor), (vec![(1, "a"), (5, "b")], 0));
    }

    #[test]
    fn what_the_node_could_not_tell_is_missing_for_all() {
        let mut log = log_of(9, &["a", "b"]);
        log.record_loss(7);
        change(&mut log, "c");
        let page = log.page(1);
        assert_eq!((keys(&page), page.missed), (vec![(10, "c")], 8));
    }

    #[test]
    fn pages_follow_each_other_without_gap_or_repetition() {
        let names: Vec<String> = (0..PAGE * 2 + 3).map(|number| number.to_string()).collect();
        let log = log_of(usize::MAX, &names.iter().map(String::as_str).collect::<Vec<_>>());
        let mut at = 0;
        let mut read = Vec::new();
        let mut more = true;
        while more {
            let page = log.page(at);
            read.extend(page.changes.iter().map(|(at, _)| *at));
            (at, more) = (page.through, page.more);
        }
        assert_eq!(read, (1..=names.len() as u64).collect::<Vec<_>>());
    }

    #[test]
    fn random_changes_give_the_same_pages_as_a_plain_list() {
        let names: Vec<String> = (0..40).map(|number| number.to_string()).collect();
        let mut random = fastrand::Rng::with_seed(1);
        let mut log = Log::new(20);
        let mut list: Vec<(u64, &str)> = Vec::new();
        let mut floor = 0;
        for revision in 1..5000 {
            let choice = if random.u8(..20) == 0 { names.len() } else { 3 };
            let key = &names[random.usize(..choice)];
            change(&mut log, key);
            list.retain(|(_, other)| other != key);
            list.push((revision, key));
            if list.len() > 20 {
                floor = list.remove(0).0;
            }
            assert_eq!((&keys(&log.page(0)), log.floor), (&list, floor));
            assert!(log.entries.len() <= 20 + MIN_REPLACED);
        }
    }

    #[test]
    fn a_smaller_limit_holds_at_once() {
        let mut log = log_of(5, &["a", "b", "c"]);
        log.set_max(1);
        assert_eq!((keys(&log.page(2)), log.floor), (vec![(3, "c")], 2));
    }
}
