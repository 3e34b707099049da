//! Caches the rendered lines of recent changes, so that the watchers of a key render and store each change once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use hyper::body::Bytes;

const MAX_LINES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;

/// Hands out the cache, which exists only while there are watchers.
#[derive(Default)]
pub(crate) struct SharedLines(Mutex<Weak<Mutex<Cache>>>);

/// One watcher's handle to the cache.
pub(super) struct Lines(Arc<Mutex<Cache>>);

#[derive(Default)]
struct Cache {
    /// The displayed key and the line of each revision. Watchers may know a key's owner by different names.
    by_revision: BTreeMap<u64, (String, Bytes)>,
    bytes: usize,
}

impl SharedLines {
    pub(super) fn subscribe(&self) -> Lines {
        let mut current = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let cache = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&cache);
        Lines(cache)
    }
}

impl Lines {
    pub(super) fn get(&self, revision: u64, key: &str) -> Option<Bytes> {
        self.lock().by_revision.get(&revision).filter(|(cached, _)| cached == key).map(|(_, line)| line.clone())
    }

    /// Whether there are other watchers.
    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(super) fn insert(&self, revision: u64, key: String, line: Bytes) {
        let mut cache = self.lock();
        cache.bytes += line.len();
        if let Some((_, replaced)) = cache.by_revision.insert(revision, (key, line)) {
            cache.bytes -= replaced.len();
        }
        while (cache.by_revision.len() > MAX_LINES || cache.bytes > MAX_BYTES)
            && let Some((_, (_, oldest))) = cache.by_revision.pop_first()
        {
            cache.bytes -= oldest.len();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
