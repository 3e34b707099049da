//! Tracks the writes to the key-value store that this node has seen, but cannot prove were superseded.
//!
//! A seen write is *resolved* if this node stores it or knows that a later write superseded it. Otherwise it is *in
//! doubt*. This node does not request a write that is in doubt, but accepts it if it arrives again, and never reports
//! it as superseded.
//!
//! The writes in doubt are kept in two lists, `skipped` and `dropped`. To keep their counter ranges contiguous, the
//! lists may also include writes that are stored or have not been seen. Such entries have no effect.

use alloc::vec::Vec;

use gossip_collections::{SmallVec, sort};
use gossip_crdt::{Context, Dot};

use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::data::context::missing;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::repair::sync::Range;
use crate::peer::Peer;
use crate::protocol::Cx;

/// The minimum capacity of each `DoubtList`, in counter ranges, unless a memory budget lowers it.
pub(super) const MIN_CAPACITY: usize = 16_384;
/// The memory overhead of each writer in a `DoubtList`, expressed as an equivalent number of counter ranges.
const RUNS_PER_WRITER: usize = 4;
/// The threshold for rebuilding a `DoubtList` from scratch in a batch update. The batch must have at least this many
/// ranges, and the list must be at most this many times as large as the batch.
const REBUILD_RATIO: usize = 64;

#[derive(Debug)]
pub(in crate::kv) struct Doubts {
    /// The writes that an anti-entropy response omitted as superseded. The writes that superseded them may not have
    /// arrived yet.
    pub(in crate::kv) skipped: DoubtList,
    /// The writes that a member discarded because of a local timeout, such as a TTL. They may still be valid, because
    /// another member may have renewed the key's TTL.
    pub(in crate::kv) dropped: DoubtList,
}

impl Doubts {
    pub(in crate::kv) fn new(capacity: usize) -> Self {
        let list = DoubtList { capacity: capacity.min(MIN_CAPACITY), ..DoubtList::default() };
        Self { skipped: list.clone(), dropped: list }
    }

    pub(in crate::kv) fn lists(&self) -> [&DoubtList; 2] {
        [&self.skipped, &self.dropped]
    }

    pub(in crate::kv) fn lists_mut(&mut self) -> [&mut DoubtList; 2] {
        [&mut self.skipped, &mut self.dropped]
    }

    pub(in crate::kv) fn is_empty(&self) -> bool {
        self.skipped.is_empty() && self.dropped.is_empty()
    }

    pub(in crate::kv) fn contains(&self, dot: &Dot<Identity>) -> bool {
        self.skipped.contains(dot) || self.dropped.contains(dot)
    }

    /// Whether `skipped` or `dropped` contains a write by `writer`.
    pub(in crate::kv) fn contains_writer(&self, writer: Identity) -> bool {
        self.lists().iter().any(|list| list.stretch(writer, 1) != (false, u64::MAX))
    }

    /// Removes a write from `skipped` and `dropped`, once this node stores the write or knows that it was superseded.
    pub(in crate::kv) fn remove(&mut self, dot: &Dot<Identity>) {
        for list in self.lists_mut() {
            if list.contains(dot) {
                list.remove((dot.writer, dot.counter, dot.counter));
            }
        }
    }
}

/// A bounded set of writes, stored in two halves. Whenever the set has grown by `capacity` ranges, the older half is
/// discarded and the recent half becomes the older one.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct DoubtList {
    older: Context<Identity>,
    recent: Context<Identity>,
    /// The number of counter ranges added since the halves were last rotated.
    growth: usize,
    pub(in crate::kv) capacity: usize,
    /// The writes added or removed since the last journal record, or `None` if there is no journal.
    pub(in crate::kv) changed: Option<Context<Identity>>,
}

impl DoubtList {
    pub(in crate::kv) fn is_empty(&self) -> bool {
        self.older.is_empty() && self.recent.is_empty()
    }

    /// Returns the older and the recent half, which are disjoint.
    pub(in crate::kv) fn halves(&self) -> [&Context<Identity>; 2] {
        [&self.older, &self.recent]
    }

    fn contains(&self, dot: &Dot<Identity>) -> bool {
        self.recent.contains(dot) || self.older.contains(dot)
    }

    /// Whether the list contains `last` or an earlier write by the same writer.
    pub(in crate::kv) fn has_any_through(&self, last: &Dot<Identity>) -> bool {
        self.halves().iter().any(|half| half.of(&last.writer).first().is_some_and(|run| run.0 <= last.counter))
    }

    /// Returns `(contained, last)`, where `contained` is whether the list contains the given write. All of the writer's
    /// writes from `counter` through `last` are likewise in the list, or likewise absent from it.
    pub(super) fn stretch(&self, writer: Identity, counter: u64) -> (bool, u64) {
        let older = stretch(self.older.of(&writer), counter);
        let recent = stretch(self.recent.of(&writer), counter);
        (older.0 || recent.0, older.1.min(recent.1))
    }

    /// Adds the writes that are both in the list and in the given range to `found`.
    pub(in crate::kv) fn select(&self, (writer, first, last): Range, found: &mut Context<Identity>) {
        for half in self.halves() {
            let runs = half.of(&writer);
            for run in runs[runs.partition_point(|run| run.1 < first)..].iter().take_while(|run| run.0 <= last) {
                found.insert_run(writer, run.0.max(first), run.1.min(last));
            }
        }
    }

    pub(in crate::kv) fn insert(&mut self, range: Range) {
        self.set(range, true);
    }

    pub(in crate::kv) fn remove(&mut self, range: Range) {
        self.set(range, false);
    }

    /// Adds or removes a batch of writes. This is faster than individual updates, each of which may shift all later
    /// ranges of its writer.
    pub(in crate::kv) fn set_all(&mut self, writes: &Context<Identity>, is_doubted: bool) {
        let runs = writes.len();
        let is_large = cfg!(feature = "fast") && runs >= REBUILD_RATIO && runs <= self.capacity;
        if !is_large || runs * REBUILD_RATIO < self.older.len() + self.recent.len() {
            return writes.runs().for_each(|(writer, first, last)| self.set((*writer, first, last), is_doubted));
        }

        if self.growth > self.capacity || is_doubted && self.growth + runs > self.capacity {
            self.rotate();
        }
        let [older_before, recent_before] = self.sizes();
        self.older = context_of(self.older.missing(writes));
        self.recent = if is_doubted { union(&self.recent, writes) } else { context_of(self.recent.missing(writes)) };
        let [older, recent] = self.sizes();
        self.growth = (self.growth + older.saturating_sub(older_before) + recent).saturating_sub(recent_before);

        if let Some(changed) = &mut self.changed {
            *changed = union(changed, writes);
            for (writer, _) in writes.after(None) {
                limit_runs(changed, *writer, self.capacity);
            }
        }
    }

    pub(super) fn clear(&mut self) {
        for half in [core::mem::take(&mut self.older), core::mem::take(&mut self.recent)] {
            self.changed.iter_mut().for_each(|changed| changed.join(&half));
        }
        self.growth = 0;
    }

    fn set(&mut self, (writer, first, last): Range, is_doubted: bool) {
        if self.growth > self.capacity {
            self.rotate();
        }

        let [older_before, recent_before] = self.sizes_of(writer);
        self.older.remove_run(&writer, first, last);
        if is_doubted {
            self.recent.insert_run(writer, first, last);
        } else {
            self.recent.remove_run(&writer, first, last);
        }
        let [older, recent] = self.sizes_of(writer);
        self.growth = (self.growth + older.saturating_sub(older_before) + recent).saturating_sub(recent_before);

        if let Some(changed) = &mut self.changed {
            changed.insert_run(writer, first, last);
            limit_runs(changed, writer, self.capacity);
        }
    }

    fn rotate(&mut self) {
        self.older = core::mem::take(&mut self.recent);
        self.growth = 0;
    }

    fn sizes(&self) -> [usize; 2] {
        self.halves().map(|half| half.len() + half.writers() * RUNS_PER_WRITER)
    }

    fn sizes_of(&self, writer: Identity) -> [usize; 2] {
        self.halves().map(|half| half.of(&writer).len()).map(|runs| runs + runs.min(1) * RUNS_PER_WRITER)
    }
}

/// Bounds the size of `changed`: if a writer has more than `max` ranges, all of its writes are marked as changed.
fn limit_runs(changed: &mut Context<Identity>, writer: Identity, max: usize) {
    if changed.of(&writer).len() > max {
        changed.insert_run(writer, 1, u64::MAX);
    }
}

/// Builds a context from counter ranges. This takes linear time if they are sorted.
fn context_of<'a>(runs: impl Iterator<Item = (&'a Identity, u64, u64)>) -> Context<Identity> {
    let mut context = Context::new();
    runs.for_each(|(writer, first, last)| context.insert_run(*writer, first, last));
    context
}

fn union(one: &Context<Identity>, other: &Context<Identity>) -> Context<Identity> {
    let mut runs: Vec<_> = one.runs().chain(other.runs()).collect();
    sort(&mut runs);
    context_of(runs.into_iter())
}

/// Returns whether the sorted ranges contain `counter`, along with the last counter of the range or gap that `counter`
/// is in.
pub(super) fn stretch(runs: &[(u64, u64)], counter: u64) -> (bool, u64) {
    match runs.get(runs.partition_point(|run| run.1 < counter)) {
        Some((first, last)) if *first <= counter => (true, *last),
        Some((first, _)) => (false, first - 1),
        None => (false, u64::MAX),
    }
}

impl<P: Peer> KvState<P> {
    /// Whether this node stores the write or knows that a later write superseded it.
    pub(in crate::kv) fn is_resolved(&self, dot: &Dot<Identity>) -> bool {
        self.context.contains(dot) && (!self.doubts.contains(dot) || self.store.holds(dot))
    }

    /// Grows the capacity of `doubts` with the store, so that it can record the writes of all keys if they expire
    /// simultaneously.
    pub(in crate::kv) fn reserve_doubts(&mut self) {
        let needed = self.store.referenced_writes() + self.store.referenced_writers() * RUNS_PER_WRITER;
        for list in self.doubts.lists_mut() {
            list.capacity = list.capacity.max(needed);
        }
    }

    /// Returns the parts of a counter range that this node has not seen.
    pub(in crate::kv) fn unseen(&self, (writer, first, last): Range) -> SmallVec<(u64, u64), 4> {
        match self.context.runs(writer) {
            [] => missing(&[(first, last)], self.context.seen(writer).into_iter()),
            runs => missing(&[(first, last)], runs.iter().copied()),
        }
    }

    /// Records that these writes were added to the causal context without their data. Until this node has proof that
    /// they were superseded, it accepts them if they arrive again.
    pub(in crate::kv) fn doubt_skipped(&mut self, range: Range) {
        self.reserve_doubts();
        self.doubts.skipped.insert(range);
        self.resolver.unsuccessful_rounds = 0;
    }

    /// Adds the writes of a discarded item to the causal context. Those that this node neither stores nor knows to be
    /// superseded are recorded in `doubts`, so that they are accepted if they arrive again.
    pub(in crate::kv) fn mark_discarded(&mut self, cx: &Cx<'_, P>, item: &Item) {
        for dot in &item.dots() {
            if !self.is_resolved(dot) {
                self.mark_seen(cx, dot);
                self.doubts.dropped.insert((dot.writer, dot.counter, dot.counter));
            }
        }
    }

    /// Removes this node's copy of a key without deleting the key on other members. Its writes are recorded in
    /// `doubts`, so that this node never reports them as superseded.
    pub(in crate::kv) fn drop_and_doubt(&mut self, cx: &Cx<'_, P>, key: &Key) {
        let mut dropped = Vec::new();
        self.drop_key(cx, key, &mut dropped);
        self.doubt_dropped(dropped);
    }

    /// Removes this node's copy of a key and appends its writes to `dropped`, which the caller must then pass to
    /// [`Self::doubt_dropped`].
    pub(super) fn drop_key(&mut self, cx: &Cx<'_, P>, key: &Key, dropped: &mut Vec<Dot<Identity>>) {
        dropped.extend_from_slice(&self.store.dots(key));
        self.reserve_doubts();
        self.store_item(cx, key, Item::default());
    }

    pub(super) fn doubt_dropped(&mut self, mut dropped: Vec<Dot<Identity>>) {
        if dropped.is_empty() {
            return;
        }
        // Sorting first lets the writes be collected in linear time. Size-optimised builds omit the sort to save code.
        if cfg!(feature = "fast") {
            dropped.sort_unstable();
        }
        self.doubts.dropped.set_all(&dropped.into_iter().collect(), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;

    #[test]
    fn full_list_evicts_its_oldest_writes() {
        let writer = Identity::new(NodeId::from_name("a"), 1);
        let mut list = Doubts::new(100).dropped;
        for counter in (2..=2000).step_by(2) {
            list.insert((writer, counter, counter));
            assert!(list.older.len() + list.recent.len() <= 202);
            assert!(list.contains(&Dot::new(writer, counter.saturating_sub(180).max(2))));
        }
        assert!(!list.contains(&Dot::new(writer, 2)));
    }

    #[test]
    fn list_stays_bounded_under_repeated_inserts() {
        let writer = Identity::new(NodeId::from_name("a"), 1);
        let mut list = Doubts::new(100).skipped;
        for round in 1..=20 {
            (1..=100 * round).for_each(|number| list.insert((writer, 2 * number, 2 * number)));
            assert!(list.older.len() + list.recent.len() <= 202);
        }
    }

    #[test]
    fn batch_update_matches_individual_updates() {
        let writers = ["a", "b"].map(|name| Identity::new(NodeId::from_name(name), 1));
        let mut lists = [(); 2].map(|()| DoubtList { changed: Some(Context::new()), ..Doubts::new(5000).dropped });
        for (step, is_doubted) in [(3, true), (5, true), (7, false), (2, true), (11, false)] {
            let counters = (step..2000).step_by(step as usize);
            let batch: Context<_> =
                counters.map(|counter| Dot::new(writers[counter as usize / 1200], counter)).collect();
            let [batched, single] = &mut lists;
            batched.set_all(&batch, is_doubted);
            batch.runs().for_each(|(writer, first, last)| single.set((*writer, first, last), is_doubted));
            assert_eq!((batched.halves(), &batched.changed), (single.halves(), &single.changed));
            if step == 5 {
                lists.iter_mut().for_each(DoubtList::rotate);
            }
        }
    }

    #[test]
    fn batches_stay_bounded_and_keep_the_newest_writes() {
        let writer = Identity::new(NodeId::from_name("a"), 1);
        let mut list = Doubts::new(200).dropped;
        for round in 1..=20 {
            list.set_all(&(0..90).map(|number| Dot::new(writer, 1000 * round + 2 * number)).collect(), true);
            assert!(list.older.len() + list.recent.len() <= 402);
            assert!(list.contains(&Dot::new(writer, 1000 * round.saturating_sub(2).max(1))));
        }
    }

    #[test]
    fn list_stays_bounded_under_repeated_range_splits() {
        let writer = Identity::new(NodeId::from_name("a"), 1);
        let mut list = Doubts::new(100).skipped;
        list.insert((writer, 1, u64::MAX));
        for counter in (2..=2000).step_by(2) {
            list.remove((writer, counter, counter));
            assert!(list.older.len() + list.recent.len() <= 202);
        }
    }
}
