//! Indexes watchers by key prefix, so that a change costs nothing for the watchers of other keys.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use gossip_core::Event;

use crate::sweep::Sweeper;

/// Watchers of key prefixes. A watcher is removed some time after its last strong reference is dropped.
pub(crate) struct ByPrefix<W> {
    watchers: BTreeMap<Vec<u8>, Vec<Weak<W>>>,
    sweeper: Sweeper,
}

impl<W> Default for ByPrefix<W> {
    fn default() -> Self {
        Self { watchers: BTreeMap::new(), sweeper: Sweeper::default() }
    }
}

impl<W> ByPrefix<W> {
    pub(crate) fn add(&mut self, prefix: &[u8], watcher: &Arc<W>) {
        self.sweeper.sweep_if_due(|| {
            self.watchers.retain(|_, watchers| {
                watchers.retain(|watcher| watcher.strong_count() > 0);
                !watchers.is_empty()
            });
            self.watchers.values().map(Vec::len).sum()
        });
        self.watchers.entry(prefix.to_vec()).or_default().push(Arc::downgrade(watcher));
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Arc<W>> {
        self.watchers.values().flatten().filter_map(Weak::upgrade)
    }

    /// Calls `visit` with each watcher that the event may concern.
    pub(crate) fn visit_concerned<P>(&mut self, event: &Event<P>, mut visit: impl FnMut(Arc<W>)) {
        match event {
            Event::Kv(change) => visit_prefixes(&mut self.watchers, &change.key, |watchers| {
                watchers.iter().filter_map(Weak::upgrade).for_each(&mut visit);
            }),
            Event::Lagged(_) => self.all().for_each(visit),
            _ => {}
        }
    }
}

/// Calls `visit` with the value of each entry whose key is a prefix of `key`, longest first.
pub fn visit_prefixes<T>(map: &mut BTreeMap<Vec<u8>, T>, key: &[u8], mut visit: impl FnMut(&mut T)) {
    // A prefix of the key sorts before the key, and is also a prefix of each entry between the two.
    let mut end = Bound::Included(key);
    while let Some((prefix, value)) = map.range_mut::<[u8], _>((Bound::Unbounded, end)).next_back() {
        let common = prefix.iter().zip(key).take_while(|(a, b)| a == b).count();
        end = if common == prefix.len() {
            visit(value);
            Bound::Excluded(&key[..common])
        } else {
            Bound::Included(&key[..common])
        };
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;
    use gossip_core::kv::{KvEvent, Scope, Version};

    use super::*;

    const PREFIXES: [&str; 10] = ["", "a", "aa", "aab", "ab", "ab", "aba", "abb", "abc/d", "ba"];

    fn visited(index: &mut ByPrefix<&'static str>, event: &Event<u64>) -> Vec<&'static str> {
        let mut prefixes = Vec::new();
        index.visit_concerned(event, |watcher| prefixes.push(*watcher));
        prefixes.sort_unstable();
        prefixes
    }

    #[test]
    fn a_change_visits_exactly_the_watchers_of_its_prefixes_and_a_loss_visits_all() {
        let watchers = PREFIXES.map(Arc::new);
        let mut index = ByPrefix::default();
        watchers.iter().for_each(|watcher| index.add(watcher.as_bytes(), watcher));

        for key in PREFIXES.into_iter().chain(["abc", "abz", "b", "c"]) {
            let version = Version { node: NodeId::from_name("a"), life: 1, counter: 1 };
            let change = KvEvent { scope: Scope::Shared, key: key.as_bytes().into(), version, deleted: false };
            let expected: Vec<_> = PREFIXES.into_iter().filter(|prefix| key.starts_with(prefix)).collect();
            assert_eq!(visited(&mut index, &Event::Kv(change)), expected, "{key}");
        }
        assert_eq!(visited(&mut index, &Event::Lagged(1)), PREFIXES);
    }

    #[test]
    fn the_prefixes_of_dropped_watchers_are_removed() {
        let mut index = ByPrefix::default();
        (0..1000_u32).for_each(|number| index.add(&number.to_be_bytes(), &Arc::new(())));
        assert_eq!(index.watchers.len(), 1);
    }
}
