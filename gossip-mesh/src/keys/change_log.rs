//! Numbered changes of keys, in the order in which this member saw them. Watchers of keys read them.
//!
//! Only the last change of each key is kept, without the value, which is in the store. So a reader is just a position in
//! that order. After a pause it gets each changed key once, with its present value. Above a limit the keys that changed
//! longest ago are forgotten, and a reader that had not reached them learns how many changes it may have missed.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::hash::{BuildHasher as _, RandomState};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use gossip_core::kv::KvEvent;
use gossip_core::{Event, Node, Peer};
use gossip_handle::{Events, Handle};
use hashbrown::HashTable;
use tokio::sync::watch;

use crate::transport::Runtime;

/// Maximum number of changes read under one lock of the node.
const PAGE: usize = 512;

/// The last change of each key, numbered from the creation of the log on. A reader that remembers its revision can
/// continue there. [`Map::watch`](super::Map::watch) is the simple way to read it.
#[derive(Debug)]
pub struct ChangeLog<P> {
    inner: Mutex<Inner<P>>,
    tip: watch::Sender<Tip>,
}

/// The newest revision of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tip {
    revision: u64,
    /// The node has ended, so no change follows.
    pub ended: bool,
}

#[derive(Debug)]
struct Inner<P> {
    log: Log,
    events: Events<P>,
}

/// Tells the readers when the task that follows the node ends, also if its runtime drops it.
struct Follower<P: Peer>(Arc<ChangeLog<P>>);

impl<P: Peer> Drop for Follower<P> {
    fn drop(&mut self) {
        self.0.tip.send_modify(|tip| tip.ended = true);
    }
}

impl<P: Peer> ChangeLog<P> {
    /// Starts at revision 0 and keeps the last changes of at most `max` keys.
    pub(crate) fn spawn(runtime: &dyn Runtime, handle: &Handle<P>, max: usize) -> Arc<Self> {
        let inner = Mutex::new(Inner { log: Log::new(max), events: handle.events_without_messages() });
        let changes = Arc::new(Self { inner, tip: watch::Sender::default() });
        let follow = Follower(Arc::clone(&changes));
        runtime.spawn(Box::pin(async move { while poll_fn(|cx| follow.0.poll_follow(cx)).await {} }));
        changes
    }

    /// Sets the maximum number of keys that are kept. Default 16 384.
    pub fn set_max(&self, max: usize) {
        self.lock().log.set_max(max);
    }

    /// Notifies a reader of new changes.
    pub fn tip(&self) -> watch::Receiver<Tip> {
        self.tip.subscribe()
    }

    /// The store's present revision. `_node` proves that the node is locked, so that nothing changes meanwhile.
    pub fn revision(&self, _node: &Node<P>) -> u64 {
        self.caught_up().log.revision
    }

    /// The oldest revision that a reader may continue from.
    pub fn floor(&self) -> u64 {
        self.lock().log.floor
    }

    /// The changes after a revision. `_node` proves that the node is locked, so that they match the store.
    pub fn page(&self, _node: &Node<P>, after: u64) -> Page {
        self.caught_up().log.page(after)
    }

    /// Records the events that the node has sent. It sends them under its lock, so a caller that holds it misses none.
    fn caught_up(&self) -> MutexGuard<'_, Inner<P>> {
        let mut guard = self.lock();
        let Inner { log, events } = &mut *guard;
        while let Some(event) = events.try_recv() {
            log.record(event);
        }
        guard
    }

    /// Records the node's events as they come. `false` means that the node has ended.
    fn poll_follow(&self, cx: &mut Context<'_>) -> Poll<bool> {
        let mut guard = self.lock();
        let Inner { log, events } = &mut *guard;
        let polled = pin!(events.recv()).poll(cx);
        let goes_on = polled.map(|event| {
            let next = std::iter::from_fn(|| events.try_recv());
            let goes_on = event.is_some();
            event.into_iter().chain(next).for_each(|event| log.record(event));
            goes_on
        });
        let revision = log.revision;
        drop(guard);
        self.tip.send_if_modified(|tip| std::mem::replace(&mut tip.revision, revision) != revision);
        goes_on
    }

    fn lock(&self) -> MutexGuard<'_, Inner<P>> {
        crate::lock(&self.inner)
    }
}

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
    /// Whether the next page has changes already.
    pub more: bool,
}

/// The last change of each key, for a limited number of keys.
#[derive(Debug)]
struct Log {
    max: usize,
    revision: u64,
    /// No change after this revision was forgotten.
    floor: u64,
    /// Each change with the hash of its key, so that it is forgotten without a look at the key.
    by_revision: BTreeMap<u64, (u64, KvEvent)>,
    /// The hash and the revision of each key.
    by_key: HashTable<(u64, u64)>,
    hasher: RandomState,
}

impl Log {
    fn new(max: usize) -> Self {
        Self {
            max,
            revision: 0,
            floor: 0,
            by_revision: BTreeMap::new(),
            by_key: HashTable::new(),
            hasher: RandomState::new(),
        }
    }

    fn set_max(&mut self, max: usize) {
        self.max = max;
        self.forget();
    }

    fn record<P>(&mut self, event: Event<P>) {
        match event {
            Event::Kv(change) => {
                self.revision += 1;
                self.insert(change);
                self.forget();
            }
            // Each missing event may have been a change of any key.
            Event::Lagged(missed) => {
                self.revision = self.revision.saturating_add(missed);
                self.floor = self.revision;
                self.by_revision.clear();
                self.by_key.clear();
            }
            _ => {}
        }
    }

    /// Adds a change at the present revision, in place of the last change of its key.
    fn insert(&mut self, change: KvEvent) {
        let hash = self.hasher.hash_one((change.scope, &change.key));
        let is_of_key = |(_, last): &(u64, KvEvent)| last.scope == change.scope && last.key == change.key;
        let last = |(of, revision): &(u64, u64)| *of == hash && self.by_revision.get(revision).is_some_and(is_of_key);
        if let Ok(entry) = self.by_key.find_entry(hash, last) {
            let ((_, revision), _) = entry.remove();
            self.by_revision.remove(&revision);
        }
        self.by_key.insert_unique(hash, (hash, self.revision), |(hash, _)| *hash);
        self.by_revision.insert(self.revision, (hash, change));
    }

    fn forget(&mut self) {
        while self.by_revision.len() > self.max {
            let Some((revision, (hash, _))) = self.by_revision.pop_first() else { return };
            if let Ok(entry) = self.by_key.find_entry(hash, |entry| *entry == (hash, revision)) {
                entry.remove();
            }
            self.floor = revision;
        }
    }

    fn page(&self, after: u64) -> Page {
        let floor = self.floor.max(after);
        let mut following = self.by_revision.range(floor + 1..);
        let changes: Vec<_> = following.by_ref().take(PAGE).map(|(at, (_, change))| (*at, change.clone())).collect();
        let more = following.next().is_some();
        let through = if more { changes.last().map_or(floor, |(at, _)| *at) } else { self.revision.max(floor) };
        Page { missed: floor - after, floor, changes, through, more }
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::kv::{Scope, Version};
    use gossip_core::{Clock, Config, Identity, NodeId};
    use gossip_handle::Driver;

    use super::*;

    fn change(log: &mut Log, key: &str) {
        let version = Version { node: NodeId::from_name("a"), life: 1 << 16, counter: log.revision + 1 };
        log.record::<u64>(Event::Kv(KvEvent {
            scope: Scope::Shared,
            key: key.as_bytes().into(),
            version,
            deleted: false,
        }));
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
        assert_eq!((log.by_key.len(), log.by_revision.len()), (2, 2));
    }

    #[test]
    fn a_key_that_changes_again_and_again_pushes_nothing_out() {
        let log = log_of(2, &["a", "b", "b", "b", "b"]);
        assert_eq!((keys(&log.page(0)), log.floor), (vec![(1, "a"), (5, "b")], 0));
    }

    #[test]
    fn what_the_node_could_not_tell_is_missing_for_all() {
        let mut log = log_of(9, &["a", "b"]);
        log.record::<u64>(Event::Lagged(7));
        change(&mut log, "c");
        let page = log.page(1);
        assert_eq!((keys(&page), page.missed), (vec![(10, "c")], 8));
    }

    #[test]
    fn pages_follow_each_other_without_gap_or_repetition() {
        let names: Vec<String> = (0..PAGE * 2 + 3).map(|number| number.to_string()).collect();
        let log = log_of(usize::MAX, &names.iter().map(String::as_str).collect::<Vec<_>>());
        let (mut at, mut read, mut more) = (0, Vec::new(), true);
        while more {
            let page = log.page(at);
            read.extend(page.changes.iter().map(|(at, _)| *at));
            (at, more) = (page.through, page.more);
        }
        assert_eq!(read, (1..=names.len() as u64).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn under_the_nodes_lock_the_log_has_all_that_the_map_has() {
        let (clock, me) = (Clock::new(), Identity::new(NodeId::from_name("a"), 1));
        let addr = 1_u64;
        let (driver, handle) = Driver::new(Node::new(me, addr, Config::local(), [1; 32], clock.now()).unwrap(), clock);
        let changes = ChangeLog::spawn(&crate::transport::Tokio::current().unwrap(), &handle, 9);
        let mut tip = changes.tip();
        handle.set(Scope::Shared, b"k", b"v").unwrap();
        // The recording task has not run yet.
        handle.with(|node, _| {
            assert_eq!(changes.revision(node), 1);
            assert_eq!(keys(&changes.page(node, 0)), [(1, "k")]);
        });
        assert!(!tip.has_changed().unwrap());
        tip.changed().await.unwrap();
        drop(driver);
        while !tip.borrow_and_update().ended {
            tip.changed().await.unwrap();
        }
    }

    #[test]
    fn a_smaller_limit_holds_at_once() {
        let mut log = log_of(5, &["a", "b", "c"]);
        log.set_max(1);
        assert_eq!((keys(&log.page(2)), log.floor), (vec![(3, "c")], 2));
    }
}
