//! The causal context: the set of writes that this node has seen, as runs of counters for each writer. Holes are
//! allowed, so deltas may arrive in any order (version vectors with exceptions; Preguiça et al., arXiv 1011.5808).

use gossip_collections::{BTreeSet, SmallVec, varint};
use gossip_crdt::Dot;

use crate::budget::Budget;
use crate::config::Config;
use crate::identity::{Identity, NodeId};
use crate::kv::retire::records::{Records, runs_in};
use crate::wire::ClusterKey;

/// Maximum number of runs for one writer. At the limit only writes next to a run, or from the first one on, are noted.
const MAX_RUNS: usize = 1024;
/// Approximate number of bytes that a writer takes in a page. `RUN_BYTES` is the same for a run.
const WRITER_BYTES: usize = 24;
const RUN_BYTES: usize = 2;

/// Maximum number of writers in the context. Every member may write for the first time before it hears that others did,
/// so this limit leaves room for one more writer per member than the limit for local writes.
pub(crate) fn max_writers(config: &Config, budget: &Budget) -> usize {
    max_writers_for_local_write(config).saturating_add(config.membership.max_members).min(budget.writers)
}

/// Number of known writers at which this node may not become another one.
pub(crate) fn max_writers_for_local_write(config: &Config) -> usize {
    config.kv.max_writers.saturating_add(config.membership.max_members)
}

/// The causal context of the store. Members compare only its *active* writers. A writer is retired instead while the
/// records list all writes that were seen of it.
#[derive(Debug, Default)]
pub(crate) struct Context {
    dots: gossip_crdt::Context<Identity>,
    pub(in crate::kv) records: Records,
    /// Whether retired writers count as active. An older member would otherwise offer them for ever.
    keeps_retired: bool,
    /// Whether retired writes were added since this was last cleared.
    pub(in crate::kv) was_offered_retired: bool,
    fingerprint: u64,
    /// Number of runs of all writers.
    runs: usize,
    /// A memory budget's limit on that number. It holds wherever the number of writers is limited.
    pub(in crate::kv) max_runs: Option<usize>,
    /// Number of writes, modulo 2^64.
    writes: u64,
    /// The writers whose runs changed since they were last taken, if that is tracked.
    changed: Option<BTreeSet<Identity>>,
}

impl Context {
    /// Returns the runs of a writer, also if it is retired.
    pub(crate) fn seen(&self, writer: Identity) -> SmallVec<[(u64, u64); 4]> {
        match self.runs(writer) {
            [] => SmallVec::from_slice(self.records.runs(writer).of(&writer)),
            runs => SmallVec::from_slice(runs),
        }
    }

    /// Returns the highest counter that was seen of a writer, or 0.
    pub(crate) fn last(&self, writer: Identity) -> u64 {
        match self.dots.last(&writer) {
            0 => self.records.runs(writer).last(&writer),
            last => last,
        }
    }

    pub(crate) fn contains(&self, dot: &Dot<Identity>) -> bool {
        self.dots.contains(dot) || self.is_retired(dot)
    }

    pub(crate) fn is_retired(&self, dot: &Dot<Identity>) -> bool {
        !self.records.all.is_empty() && self.runs(dot.writer).is_empty() && self.records.runs(dot.writer).contains(dot)
    }

    /// Applies the records from this index on to the active writers.
    pub(crate) fn apply_records(&mut self, key: &ClusterKey, first: usize) {
        let mut next = self.writers_after(None).next().map(|(writer, _)| writer);
        while let Some(writer) = next {
            next = self.writers_after(Some(writer)).next().map(|(writer, _)| writer);
            if !runs_in(&self.records.all[first..], writer).is_empty() {
                self.add_retired(key, writer);
            }
        }
    }

    /// Adds a writer's retired writes. Retires the writer, and returns true, if it has no others.
    fn add_retired(&mut self, key: &ClusterKey, writer: Identity) -> bool {
        let retired = self.records.runs(writer);
        let runs = retired.of(&writer);
        let keeps_retired = self.keeps_retired;
        self.change(key, writer, &|dots| {
            runs.iter().take(MAX_RUNS).for_each(|(first, last)| dots.insert_run(writer, *first, *last));
            if dots.of(&writer) == runs && !keeps_retired {
                dots.remove_writer(&writer);
            }
        });
        self.runs(writer).is_empty()
    }

    pub(crate) fn keep_retired(&mut self, key: &ClusterKey, keeps_retired: bool) {
        if core::mem::replace(&mut self.keeps_retired, keeps_retired) && !keeps_retired {
            self.apply_records(key, 0);
        }
    }

    /// Returns the runs of a writer's seen counters, each with its first and last one, ascending, with holes between
    /// them.
    pub(crate) fn runs(&self, writer: Identity) -> &[(u64, u64)] {
        self.dots.of(&writer)
    }

    /// Returns the counter up to which every write of the writer has been seen.
    pub(crate) fn through(&self, writer: Identity) -> u64 {
        self.dots.through(&writer)
    }

    /// Whether a write is missing before one that was seen.
    pub(crate) fn has_gap(&self, writer: Identity) -> bool {
        !matches!(self.runs(writer), [] | [(1, _)])
    }

    /// Returns the last life of a node of which a write was seen, or 0.
    pub(crate) fn last_generation(&self, id: NodeId) -> u64 {
        let mut lives = self.dots.after(Some(&Identity::new(id, 0))).take_while(|(writer, _)| writer.id == id);
        lives.by_ref().last().map_or(0, |(writer, _)| writer.generation)
    }

    /// Whether the writer is known, or there is room for another one.
    pub(crate) fn has_room_for_writer(&self, max_writers: usize, writer: Identity) -> bool {
        self.dots.writers() < max_writers || !self.runs(writer).is_empty()
    }

    /// Whether there is room to note a writer's counters from `first` to `last`.
    pub(crate) fn has_room(&self, max_writers: usize, writer: Identity, first: u64, last: u64) -> bool {
        let runs = self.runs(writer);
        if runs.is_empty() {
            return self.dots.writers() < max_writers;
        }
        // Runs that touch each other are merged. There is always room for a run from the first counter on, because
        // anti-entropy extends that one.
        let near = runs.partition_point(|run| run.1.saturating_add(1) < first);
        let is_within_budget = max_writers == usize::MAX || self.max_runs.is_none_or(|max| self.runs < max);
        (runs.len() < MAX_RUNS && is_within_budget)
            || first == 1
            || runs.get(near).is_some_and(|run| run.0 <= last.saturating_add(1))
    }

    /// Notes that all writes from `first` to `last` were seen. Returns whether there was room.
    #[must_use]
    pub(crate) fn add(
        &mut self,
        key: &ClusterKey,
        max_writers: usize,
        writer: Identity,
        first: u64,
        last: u64,
    ) -> bool {
        if first == 0 || first > last || !self.has_room(max_writers, writer, first, last) {
            return false;
        }
        let may_be_retired = !self.records.all.is_empty() && self.runs(writer).is_empty();
        self.change(key, writer, &|dots| dots.insert_run(writer, first, last));
        if may_be_retired {
            self.was_offered_retired |= self.add_retired(key, writer);
        }
        true
    }

    /// Replaces all runs of a writer.
    pub(crate) fn replace(&mut self, key: &ClusterKey, writer: Identity, runs: &[(u64, u64)]) {
        self.change(key, writer, &|dots| {
            dots.remove_writer(&writer);
            runs.iter().for_each(|(first, last)| dots.insert_run(writer, *first, *last));
        });
        if !runs.is_empty() {
            self.add_retired(key, writer);
        }
    }

    pub(crate) fn track_changes(&mut self) {
        self.changed = Some(BTreeSet::new());
    }

    pub(crate) fn has_changed(&self) -> bool {
        self.changed.as_ref().is_some_and(|changed| !changed.is_empty())
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Identity> {
        self.changed.as_mut().map(core::mem::take).unwrap_or_default()
    }

    /// Changes the runs of a writer, and updates the fingerprint and the numbers.
    fn change(&mut self, key: &ClusterKey, writer: Identity, change: &dyn Fn(&mut gossip_crdt::Context<Identity>)) {
        let sum = |dots: &gossip_crdt::Context<Identity>| {
            dots.of(&writer).iter().fold((0_u64, 0_u64), |(sum, writes), run| {
                (sum.wrapping_add(key.run(writer, run.0, run.1)), writes.wrapping_add(run.1 - run.0).wrapping_add(1))
            })
        };
        let (before, runs) = (sum(&self.dots), self.dots.of(&writer).len());
        change(&mut self.dots);
        let after = sum(&self.dots);
        if let Some(changed) = self.changed.as_mut().filter(|_| after != before) {
            changed.insert(writer);
        }
        self.runs = self.runs - runs + self.dots.of(&writer).len();
        self.fingerprint = self.fingerprint.wrapping_sub(before.0).wrapping_add(after.0);
        self.writes = self.writes.wrapping_sub(before.1).wrapping_add(after.1);
    }

    /// Equal on two members that have seen the same writes.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Number of writes that were seen. It is equal on members that have seen the same writes. It falls when a record
    /// expires.
    pub(crate) fn writes(&self) -> u64 {
        self.writes.wrapping_add(self.records.writes)
    }

    pub(crate) fn writers(&self) -> usize {
        self.dots.writers()
    }

    /// Approximate number of bytes of a page that lists all writers.
    pub(crate) fn size(&self) -> usize {
        self.writers() * WRITER_BYTES + self.runs * RUN_BYTES
    }

    /// Returns the writers after `after` with their runs, ascending.
    pub(crate) fn writers_after(&self, after: Option<Identity>) -> impl Iterator<Item = (Identity, &[(u64, u64)])> {
        self.dots.after(after.as_ref()).map(|(writer, runs)| (*writer, runs))
    }
}

/// Returns the parts of `mine` that are not in `theirs`, ascending.
pub(crate) fn missing(mine: &[(u64, u64)], theirs: impl Iterator<Item = (u64, u64)>) -> SmallVec<[(u64, u64); 4]> {
    let mut theirs = theirs.peekable();
    let mut found = SmallVec::new();
    for (mut first, last) in mine.iter().copied() {
        while first <= last {
            match theirs.peek().copied() {
                Some((_, end)) if end < first => _ = theirs.next(),
                Some((start, end)) if start <= first => match end.checked_add(1) {
                    Some(next) => first = next,
                    None => break,
                },
                Some((start, _)) if start <= last => {
                    found.push((first, start - 1));
                    first = start;
                }
                _ => {
                    found.push((first, last));
                    break;
                }
            }
        }
    }
    found
}

/// Encodes the runs beyond `through` for [`crate::wire::kv::Seen`], as many as fit into `max` bytes.
pub(crate) fn encode_beyond(runs: &[(u64, u64)], through: u64, max: usize) -> SmallVec<[u8; 64]> {
    let mut bytes: SmallVec<[u8; 64]> = SmallVec::new();
    let mut after = through;
    for (first, last) in runs.iter().copied().filter(|run| run.0 > through) {
        let len = bytes.len();
        bytes.extend([first - after - 2, last - first].into_iter().flat_map(varint::encode));
        if bytes.len() > max {
            bytes.truncate(len);
            break;
        }
        after = last;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::kv::Version;
    use crate::random::Rng;

    /// The first and last counter of each run, ascending, with a hole between two runs.
    type Runs = SmallVec<[(u64, u64); 4]>;

    const WRITER: Identity = Identity::new(NodeId::from_bytes([7; 16]), 3);

    fn seen(context: &Context) -> BTreeSet<u64> {
        (1..200).filter(|counter| context.contains(&Version::new(WRITER, *counter).dot())).collect()
    }

    #[test]
    fn a_context_is_the_set_of_all_that_was_added() {
        let key = ClusterKey::new("");
        for seed in 0..50 {
            let mut rng = Rng::new([seed; 32]);
            let (mut context, mut model) = (Context::default(), BTreeSet::new());
            for _ in 0..40 {
                let first = 1 + rng.below(100) as u64;
                let last = first + rng.below(5) as u64;
                assert!(context.add(&key, 9, WRITER, first, last), "seed {seed}");
                model.extend(first..=last);
                assert_eq!(seen(&context), model, "seed {seed}");
            }
            let through = (1..).find(|counter| !model.contains(counter)).unwrap() - 1;
            assert_eq!(context.through(WRITER), through, "seed {seed}");
            assert_eq!(context.writes(), model.len() as u64, "seed {seed}");
            // The order of insertion changes neither the runs nor the fingerprint.
            let mut again = Context::default();
            for counter in model.iter().rev() {
                assert!(again.add(&key, 9, WRITER, *counter, *counter));
            }
            assert_eq!(again.fingerprint(), context.fingerprint(), "seed {seed}");
            assert_eq!(again.dots, context.dots, "seed {seed}");
        }
    }

    #[test]
    fn what_is_missing_is_the_difference_of_the_sets() {
        let key = ClusterKey::new("");
        for seed in 0..200 {
            let mut rng = Rng::new([seed; 32]);
            let mut random = || {
                let mut context = Context::default();
                for _ in 0..rng.below(12) {
                    let first = 1 + rng.below(60) as u64;
                    assert!(context.add(&key, 9, WRITER, first, first + rng.below(6) as u64));
                }
                context
            };
            let (mine, theirs) = (random(), random());
            let runs = |context: &Context| Runs::from_slice(context.runs(WRITER));
            // Encode their runs as they would arrive.
            let (through, their_runs) = (theirs.through(WRITER), runs(&theirs));
            let beyond = encode_beyond(&their_runs, through, 1000);
            let arrived = crate::wire::kv::Seen::new(WRITER, through, &beyond);
            assert_eq!(arrived.runs().collect::<Runs>(), their_runs, "seed {seed}");
            let found = missing(&runs(&mine), arrived.runs());
            let found: BTreeSet<u64> = found.iter().flat_map(|(first, last)| *first..=*last).collect();
            assert_eq!(found, &seen(&mine) - &seen(&theirs), "seed {seed}");
        }
    }

    #[test]
    fn holes_and_writers_are_bounded() {
        let (key, mut context) = (ClusterKey::new(""), Context::default());
        let added = (1..2000).filter(|counter| context.add(&key, 1, WRITER, counter * 2, counter * 2)).count();
        assert_eq!(added, MAX_RUNS);
        assert!(context.add(&key, 1, WRITER, 1, 3000), "what closes holes always has room");
        assert!(!context.add(&key, 1, Identity::new(NodeId::from_name("x"), 1), 1, 1));
    }

    #[test]
    fn the_last_counter_does_not_overflow() {
        let (key, mut context) = (ClusterKey::new(""), Context::default());
        assert!(context.add(&key, 1, WRITER, u64::MAX, u64::MAX));
        assert!(context.add(&key, 1, WRITER, u64::MAX - 1, u64::MAX - 1));
        assert_eq!(context.runs(WRITER), &[(u64::MAX - 1, u64::MAX)]);
    }

    #[test]
    fn a_writer_of_whom_only_scattered_writes_were_seen_can_be_learned_from_the_first_on() {
        let (key, mut context) = (ClusterKey::new(""), Context::default());
        for run in 1..=MAX_RUNS as u64 {
            assert!(context.add(&key, 1, WRITER, 1000 * run, 1000 * run));
        }
        assert!(!context.add(&key, 1, WRITER, 500, 500), "no room for another run");
        for first in (1..1000).step_by(5) {
            assert!(context.add(&key, 1, WRITER, first, first + 4), "{first}");
        }
        assert_eq!(context.through(WRITER), 1000);
    }
}
