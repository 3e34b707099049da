//! Watches agreed (linearizable) keys. Committee decisions identify the changed keys, and their values are read from
//! the replicated state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use futures_lite::future::or;
use gossip_committee::registry::{self, ClientNews};
use gossip_handle::internal::Sweeper;
use tokio::sync::Notify;

use super::agreed_map::{View, copy_of};
use super::{Agreed, Committee, is_internal_agreed};
use crate::error::Result;
use crate::keys::Change;
use crate::lock;
use crate::mesh::Phase;
use crate::subscription::Source;
use crate::transport::Address;

/// Maximum number of changed keys that wait for one reader. After more, it compares all of its keys.
const MAX_CHANGED: usize = 4096;

/// The watches of a member.
#[derive(Default)]
pub(crate) struct Watchers {
    watchers: Mutex<Vec<Weak<Watcher>>>,
    sweeper: Mutex<Sweeper>,
}

struct Watcher {
    prefix: String,
    changed: Mutex<Changed>,
    reader: Notify,
}

/// The keys that may have changed since the reader has looked, without the prefix.
enum Changed {
    Keys(BTreeSet<String>),
    All,
}

impl Watchers {
    fn add(&self, prefix: &str) -> Arc<Watcher> {
        let watcher =
            Arc::new(Watcher { prefix: prefix.into(), changed: Mutex::new(Changed::All), reader: Notify::new() });
        let mut watchers = lock(&self.watchers);
        lock(&self.sweeper).sweep_weak(&mut watchers);
        watchers.push(Arc::downgrade(&watcher));
        watcher
    }

    /// Marks changed keys, and wakes their readers.
    pub(crate) fn note(&self, news: &ClientNews) {
        for watcher in lock(&self.watchers).iter().filter_map(Weak::upgrade) {
            match news {
                ClientNews::Decided(_, changes) => changes.iter().for_each(|change| watcher.note(change)),
                ClientNews::Restored => {
                    *lock(&watcher.changed) = Changed::All;
                    watcher.reader.notify_one();
                }
                _ => {}
            }
        }
    }
}

impl Watcher {
    fn note(&self, change: &registry::Change) {
        let registry::Change::Key(whole) = change else { return };
        let Some(key) = whole.strip_prefix(&self.prefix).filter(|_| !is_internal_agreed(whole)) else { return };
        let changed = &mut *lock(&self.changed);
        match changed {
            Changed::Keys(keys) if keys.len() < MAX_CHANGED => _ = keys.insert(key.into()),
            _ => *changed = Changed::All,
        }
        self.reader.notify_one();
    }
}

pub(super) struct Watch<T, P: Address> {
    committee: Committee<P>,
    view: View<T>,
    watcher: Arc<Watcher>,
    /// The keys that the reader has, with their versions.
    known: BTreeMap<String, u64>,
    /// Keys that may differ from that.
    unsure: BTreeSet<String>,
}

impl<T, P: Address> Watch<T, P> {
    pub(super) fn new(committee: Committee<P>, view: View<T>) -> Self {
        let watcher = committee.shared.agreed_watchers.add(&view.prefix);
        committee.follow();
        Self { committee, view, watcher, known: BTreeMap::new(), unsure: BTreeSet::new() }
    }

    /// Takes the keys that have changed. `None` if the member has stopped.
    async fn take_changed(&mut self) -> Option<()> {
        let changed = std::mem::replace(&mut *lock(&self.watcher.changed), Changed::Keys(BTreeSet::new()));
        self.unsure = match changed {
            Changed::Keys(keys) => keys,
            Changed::All => {
                let view = &self.view;
                let keys = self
                    .committee
                    .known(|registry, _| view.entries(registry).map(|(key, _)| key.to_owned()).collect::<Vec<_>>());
                keys.await.ok()?.into_iter().flatten().chain(self.known.keys().cloned()).collect()
            }
        };
        Some(())
    }

    /// Waits until keys may have changed. `None` if the member has stopped.
    async fn changed(&self) -> Option<()> {
        let closed = async {
            self.committee.shared.reached(Phase::Closed).await;
            None
        };
        let changed = async {
            self.watcher.reader.notified().await;
            Some(())
        };
        or(closed, changed).await
    }

    fn compare(&mut self, key: String, found: Option<Agreed>) -> Option<Result<Change<Agreed<T>>>> {
        let Some(found) = found else { return self.known.remove(&key).map(|_| Ok(Change::Deleted(key))) };
        let is_new = self.known.insert(key.clone(), found.version) != Some(found.version);
        is_new.then(|| self.view.decode(&key, found).map(|value| Change::Set(key, value)))
    }
}

impl<T: 'static, P: Address> Source for Watch<T, P> {
    type Item = Result<Change<Agreed<T>>>;

    async fn next(&mut self) -> Option<Self::Item> {
        loop {
            while let Some(key) = self.unsure.pop_first() {
                let whole = self.view.whole(&key);
                let found = self.committee.known(|registry, _| registry.keys.get(&whole).map(copy_of));
                let found = found.await.ok()?.flatten();
                if let Some(change) = self.compare(key, found) {
                    return Some(change);
                }
            }
            self.take_changed().await?;
            if self.unsure.is_empty() {
                self.changed().await?;
            }
        }
    }
}
