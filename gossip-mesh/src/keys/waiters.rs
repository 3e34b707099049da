//! Indexes waiting key watchers by prefix, so that a change costs nothing for watchers of other keys.

use std::collections::BTreeMap;
use std::task::{Poll, Waker};

use gossip_core::kv::Scope;
use gossip_handle::internal::visit_prefixes;

#[derive(Debug, Default)]
pub(super) struct Waiters {
    last_id: u64,
    /// The id and the scope of each reader that no change has concerned yet. `None` stands for all scopes.
    by_prefix: BTreeMap<Vec<u8>, BTreeMap<u64, Option<Scope>>>,
    states: BTreeMap<u64, State>,
}

#[derive(Debug)]
enum State {
    Waiting(Waker),
    /// No change up to this revision concerns the reader.
    Woken(u64),
}

impl Waiters {
    /// Adds a reader, and returns its id.
    pub(super) fn add(&mut self, scope: Option<Scope>, prefix: &[u8]) -> u64 {
        self.last_id += 1;
        self.by_prefix.entry(prefix.to_vec()).or_default().insert(self.last_id, scope);
        self.last_id
    }

    pub(super) fn remove(&mut self, id: u64, prefix: &[u8]) {
        self.states.remove(&id);
        let Some(readers) = self.by_prefix.get_mut(prefix) else { return };
        readers.remove(&id);
        if readers.is_empty() {
            self.by_prefix.remove(prefix);
        }
    }

    /// Returns the revision with which a reader was woken.
    pub(super) fn poll(&mut self, id: u64, waker: &Waker) -> Poll<u64> {
        if let Some(State::Woken(revision)) = self.states.get(&id) {
            return Poll::Ready(*revision);
        }
        self.states.insert(id, State::Waiting(waker.clone()));
        Poll::Pending
    }

    /// Wakes the readers of a key. `revision` is the one before its change.
    pub(super) fn wake(&mut self, scope: Scope, key: &[u8], revision: u64, woken: &mut Vec<Waker>) {
        visit_prefixes(&mut self.by_prefix, key, |readers| {
            readers.retain(|id, wanted| {
                let is_concerned = wanted.is_none_or(|wanted| wanted == scope);
                if is_concerned {
                    woken.extend(mark_woken(&mut self.states, *id, revision));
                }
                !is_concerned
            });
        });
    }

    pub(super) fn wake_all(&mut self, revision: u64, woken: &mut Vec<Waker>) {
        let ids = std::mem::take(&mut self.by_prefix).into_values().flat_map(BTreeMap::into_keys);
        woken.extend(ids.filter_map(|id| mark_woken(&mut self.states, id, revision)));
    }
}

fn mark_woken(states: &mut BTreeMap<u64, State>, id: u64, revision: u64) -> Option<Waker> {
    match states.insert(id, State::Woken(revision))? {
        State::Waiting(waker) => Some(waker),
        State::Woken(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    #[test]
    fn a_key_wakes_exactly_the_readers_of_its_scope_and_its_prefixes() {
        let prefixes = ["", "a", "aa", "aab", "ab", "aba", "abb", "abc/d", "ba"];
        for key in prefixes.into_iter().chain(["abc", "abz", "b", "c"]) {
            let mut waiters = Waiters::default();
            let ids = prefixes.map(|prefix| waiters.add(Some(Scope::Shared), prefix.as_bytes()));
            waiters.wake(Scope::Own(NodeId::from_name("a")), key.as_bytes(), 6, &mut Vec::new());
            waiters.wake(Scope::Shared, key.as_bytes(), 7, &mut Vec::new());
            waiters.wake(Scope::Shared, key.as_bytes(), 8, &mut Vec::new());

            for (id, prefix) in ids.into_iter().zip(prefixes) {
                let expected = if key.starts_with(prefix) { Poll::Ready(7) } else { Poll::Pending };
                assert_eq!(waiters.poll(id, Waker::noop()), expected, "{prefix} of {key}");
                waiters.remove(id, prefix.as_bytes());
            }
            assert!(waiters.by_prefix.is_empty() && waiters.states.is_empty());
        }
    }
}
