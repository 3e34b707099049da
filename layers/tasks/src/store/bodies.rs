//! The eviction order of *bodies*: the results of ended tasks, and the inputs of failed ones.
//!
//! Evicting by age alone lets a few large results displace all small ones. Evicting by size alone fills the memory with
//! old small results, so that each new large one is the next to go. Bodies are therefore evicted oldest first, except
//! that those far below the typical size are *protected*. Protected bodies never use more than half of the total.

use alloc::collections::{BTreeMap, BTreeSet};

use gossip_core::Instant;

use crate::task::TaskId;

/// A body of up to this length stays as long as its record, because evicting it would free little.
const SMALL_BODY_BYTES: usize = 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Bodies {
    /// The non-empty size classes, by the binary logarithm of the body's length.
    classes: BTreeMap<u32, SizeClass>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct SizeClass {
    by_end: BTreeSet<(Instant, TaskId)>,
    bytes: usize,
}

/// The oldest evictable body of a size class.
struct Candidate {
    class: u32,
    ended_at: Instant,
    id: TaskId,
}

/// The body of an ended task.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Body {
    pub(super) len: usize,
    /// The memory of the whole record.
    pub(super) record_size: usize,
    pub(super) ended_at: Instant,
}

impl Body {
    /// Returns the size class, or `None` if the body is too small to be evicted.
    fn class(self) -> Option<u32> {
        (self.len > SMALL_BODY_BYTES).then(|| self.len.ilog2())
    }
}

impl Bodies {
    pub(super) fn insert(&mut self, id: TaskId, body: Body) {
        let Some(key) = body.class() else { return };
        let class = self.classes.entry(key).or_default();
        class.bytes += body.record_size;
        class.by_end.insert((body.ended_at, id));
    }

    pub(super) fn remove(&mut self, id: TaskId, body: Body) {
        let Some(key) = body.class() else { return };
        let Some(class) = self.classes.get_mut(&key) else { return };
        class.bytes -= body.record_size;
        class.by_end.remove(&(body.ended_at, id));
        if class.by_end.is_empty() {
            self.classes.remove(&key);
        }
    }

    /// The memory used by the indexed records.
    pub(super) fn bytes(&self) -> usize {
        self.classes.values().map(|class| class.bytes).sum()
    }

    /// Returns the next body to evict. If only protected ones are available, it returns one only if `is_urgent`.
    pub(super) fn next_to_evict(
        &self,
        now: Instant,
        is_urgent: bool,
        is_awaited: impl Fn(TaskId, Instant) -> bool,
    ) -> Option<TaskId> {
        let median = self.median_class()?;
        let is_protected = |candidate: &Candidate| candidate.class + 1 < median;
        let mut candidates = self.classes.iter().rev().filter_map(|(&class, bodies)| {
            let &(ended_at, id) = bodies.by_end.iter().find(|(ended_at, id)| !is_awaited(*id, *ended_at))?;
            Some(Candidate { class, ended_at, id })
        });

        let mut victim = candidates.next().filter(|largest| is_urgent || !is_protected(largest))?;
        for smaller in candidates {
            let goes_first = if is_protected(&smaller) {
                // Adjacent classes may differ by a single byte, which is no reason to keep a much older body.
                smaller.class + 1 == victim.class && now.since(smaller.ended_at) / 2 > now.since(victim.ended_at)
            } else {
                (smaller.ended_at, smaller.id) < (victim.ended_at, victim.id)
            };
            if goes_first {
                victim = smaller;
            }
        }
        Some(victim.id)
    }

    /// The median size class, weighted by memory.
    fn median_class(&self) -> Option<u32> {
        let half = self.bytes() / 2;
        let mut sum = 0;
        self.classes.iter().find_map(|(key, class)| {
            sum += class.bytes;
            (sum >= half).then_some(*key)
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::iter::repeat_n;
    use core::time::Duration;

    use gossip_core::{Identity, NodeId};

    use super::*;
    use crate::store::{OriginLog, Role, Store};
    use crate::task::{Outcome, Record, State, Task};

    /// Stores one result per second, with these lengths in kB. Returns whether each is still available at the end.
    fn retained(lengths: impl IntoIterator<Item = usize>) -> Vec<bool> {
        let origin = Identity::new(NodeId::from_name("a"), 1);
        let mut store = Store::new(24_000_000);
        store.logs.insert(origin, OriginLog::new(Role::Owner, Vec::new(), None));

        let mut ids = Vec::new();
        for (number, kilobytes) in (1..).zip(lengths) {
            let now = Instant::ZERO + Duration::from_secs(number);
            let mut record = Record::new(Task::new("ocr".parse().unwrap(), b""), now);
            let result = alloc::vec![0; kilobytes * 1000].into();
            record.state = State::Ended { outcome: Outcome::Done, by: origin.id, result };
            let id = TaskId { origin, number };
            assert!(store.insert(now, id, record));
            ids.push(id);
        }
        ids.into_iter().map(|id| store.get(id).is_some()).collect()
    }

    #[test]
    fn a_new_large_result_outlasts_old_smaller_ones() {
        for large in [101, 200, 2000] {
            let kept = retained(repeat_n(100, 80).chain([large]).chain(repeat_n(100, 30)));
            assert!(!kept[0] && kept.is_sorted(), "{large} kB: {kept:?}");
        }
    }

    #[test]
    fn recent_results_of_mixed_sizes_are_retained() {
        let kept = retained((0..300).map(|number| 12 + number * 97 % 240));
        assert!(!kept[250..].contains(&false), "{kept:?}");
    }

    #[test]
    fn small_results_survive_a_flood_of_large_ones() {
        let small = [2, 4, 8, 16, 32, 64, 128, 256];
        let kept = retained(small.into_iter().chain(repeat_n(1000, 40)));
        assert_eq!(kept.iter().position(|is_kept| !is_kept), Some(small.len()));
    }

    #[test]
    fn a_class_boundary_does_not_protect_a_much_older_result() {
        let kept = retained([131].into_iter().chain(repeat_n([132, 500], 40).flatten()));
        assert!(!kept[0] && kept.is_sorted(), "{kept:?}");
    }
}
