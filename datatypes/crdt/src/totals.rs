//! Running totals per writer and the totals removed by resets: the basis of counters and sketches.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_collections::{BTreeMap, sort};

use crate::codec::{Codec, DecodeError, Reader, read_map};
use crate::context::Context;
use crate::counts::{Counts, DeletedCount, ShowTotal};
use crate::dot::{Dot, DotAllocator, Writer};
use crate::ledger::{Ledger, id_of};
use crate::store::Dots;
use crate::tally::{Tally, Total, keep_later};

/// Encoded in place of a record's number of writers, to signal that a ledger (the totals of retired writers) comes
/// first.
const LEDGER_MARK: u64 = u64::MAX;

/// The parameters of [`retire`](crate::internal::RetireExt::retire), which moves the totals of departed writers into a
/// compact *ledger*.
#[expect(missing_debug_implementations, reason = "it holds a function")]
// Exhaustive: the type is private API, and only `gossip-core` constructs it.
pub struct Retirement<'a, W> {
    /// Selects the departed writers, whose totals move into the ledger. Selecting a writer that is still active is
    /// harmless.
    pub is_gone: &'a dyn Fn(&W) -> bool,
    /// A lower bound on the number of seconds for which [`Census::revision`] has been unchanged on this replica. The
    /// ledger ages by this amount.
    pub elapsed: u64,
    /// The age in seconds at which a batch of totals that were retired together is folded into a single sum. It is
    /// twice the longest time that a write takes to reach all replicas.
    pub max_age: u64,
}

/// The size and state of a value's per-writer totals, returned by [`census`](crate::internal::RetireExt::census).
///
/// A *ledger* stores the totals of retired writers compactly. Totals that are retired together form a *batch*, and an
/// old batch is *folded* into a single sum.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Census {
    /// Bytes used by the totals that are not retired into a ledger yet.
    pub compactable_bytes: usize,
    /// Bytes used by start records, which hold the baseline from which a writer counts. No other field includes them.
    pub start_bytes: usize,
    /// Whether the writer passed to `census` has been retired into a ledger. If so, it must switch to a new id before
    /// its ledger entry is folded into a sum with others.
    pub is_writer_retired: bool,
    /// Bytes used by the ledgers.
    pub ledger_bytes: usize,
    /// Bytes used to record the totals that resets have removed, excluding those in ledgers.
    pub removed_bytes: usize,
    /// Whether concurrent writes have left one value with several ledgers of retired writers, which every read has to
    /// merge.
    pub has_siblings: bool,
    /// A fingerprint of the ledgers, which changes whenever a batch of retired totals is added, removed or aged.
    pub revision: u64,
    /// The age in seconds of the oldest ledger of retired writers.
    pub age: u64,
    /// The ledger age up to which batches of retired totals may have been folded into sums. A replica whose `age` is
    /// lower has missed a batch that has since been folded.
    pub folded_until: u64,
}

/// The totals that resets have removed. Each writer maps to the counter of its last removed write, and its total at
/// that write.
type Removed<W, T> = BTreeMap<W, (u64, T)>;

/// An immutable ledger of retired writers, with its cached encoding. Copies of a value share it, so the cost of an
/// increment does not grow with the number of retired writers.
#[derive(Debug, PartialEq, Eq)]
struct Frozen<T> {
    bytes: Vec<u8>,
    revision: u64,
    ledger: Ledger<T>,
}

/// The record written by a reset, or by retiring writers into the ledger. It replaces all records that its writer has
/// seen.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Record<W: Writer, T: Eq> {
    /// The removed totals, sorted by writer. Most records are start records, which have a single entry: the baseline
    /// from which their own writer counts.
    removed: Arc<[(W, (u64, T))]>,
    retired: Option<Arc<Frozen<T>>>,
}

impl<W: Writer, T: Eq> Record<W, T> {
    fn new(removed: Removed<W, T>, retired: Option<Arc<Frozen<T>>>) -> Self {
        Self { removed: removed.into_iter().collect(), retired }
    }

    fn get(&self, writer: &W) -> Option<&(u64, T)> {
        self.removed.binary_search_by(|(known, _)| known.cmp(writer)).ok().map(|index| &self.removed[index].1)
    }

    fn names_only(&self, writer: &W) -> bool {
        self.retired.is_none() && matches!(&*self.removed, [(only, _)] if only == writer)
    }
}

/// The state of a counter or sketch: each writer's latest total, and the totals that resets have removed.
///
/// Each total is stored under the dot (write id) of its last change. Keeping both kinds lets a reset and concurrent
/// increments all take effect. See "The Problem with Embedded CRDT Counters and a Solution" (Baquero et al., PaPoC
/// 2016).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Totals<W: Writer, T: Eq> {
    totals: Dots<W, T>,
    records: Dots<W, Record<W, T>>,
}

impl<W: Writer, T: Total> Totals<W, T> {
    /// Changes the writer's total. The second argument of `change` is the writer's total at the last reset.
    pub(crate) fn change(&mut self, allocator: &mut DotAllocator<'_, W>, change: impl FnOnce(&mut T, &T)) {
        let mut tally = self.tally_of(allocator.writer());
        if allocator.may_forget {
            self.start(allocator, &mut tally);
        }
        keep_later(&mut tally.last, &tally.removed);

        change(&mut tally.last.1, &tally.removed.1);
        self.totals.insert(&allocator.dot(), || tally.last.1);
        self.totals.keep_last();
    }

    /// Writes a start record, the baseline from which the writer counts, if one is needed.
    ///
    /// A new count starts at zero. If a concurrent reset has replaced the writer's start record, the count continues
    /// from the total that the reset removed.
    fn start(&mut self, allocator: &mut DotAllocator<'_, W>, tally: &mut Tally<T>) {
        let has_no_base = tally.removed.0 == 0;
        if tally.is_written() && (has_no_base || self.start_of(allocator.writer()).is_some()) {
            return;
        }
        let dot = allocator.dot();
        if !tally.is_written() {
            tally.removed = (dot.counter, T::default());
        }
        let removed = Arc::from([(dot.writer.clone(), tally.removed.clone())]);
        self.records.retain(|known, record| known.writer != dot.writer || !record.names_only(&dot.writer));
        self.records.insert(&dot, || Record { removed, retired: None });
    }

    fn start_of(&self, writer: &W) -> Option<&Dot<W>> {
        self.records.of(writer).iter().rev().find(|(_, record)| record.names_only(writer)).map(|(dot, _)| dot)
    }

    #[cfg_attr(feature = "fast", inline(never))]
    fn tally_of(&self, writer: &W) -> Tally<T> {
        let mut tally = Tally::default();
        if let Some((dot, total)) = self.totals.of(writer).last() {
            tally.last = (dot.counter, total.clone());
        }
        for removed in self.records.iter().filter_map(|(_, record)| record.get(writer)) {
            keep_later(&mut tally.removed, removed);
        }
        for retired in self.frozen().filter_map(|frozen| frozen.ledger.get(id_of(writer, 0))) {
            tally.join(retired);
        }
        tally
    }

    /// Calls `show` with the amount that each writer has counted since the last reset seen here.
    pub(crate) fn counted(&self, mut show: impl FnMut(T)) {
        self.any_tally(|tally| {
            show(tally.counted());
            false
        });
    }

    #[cfg_attr(feature = "fast", inline(never))]
    pub(crate) fn is_written(&self) -> bool {
        // Fast path: most values have a total that no record has removed, which avoids merging concurrent ledgers.
        let may_remove = |record: &Record<W, T>, total: &Dot<W>| {
            let retired = record.retired.as_ref().and_then(|frozen| frozen.ledger.get(id_of(&total.writer, 0)));
            retired.is_some() || record.get(&total.writer).is_some_and(|(counter, _)| *counter >= total.counter)
        };
        self.totals.iter().any(|(total, _)| !self.records.iter().any(|(_, record)| may_remove(record, total)))
            || self.any_tally(Tally::is_written)
    }

    /// Returns whether `accepts` is true for any writer's tally (its latest and removed totals). Stops at the first
    /// match.
    fn any_tally(&self, mut accepts: impl FnMut(&Tally<T>) -> bool) -> bool {
        let Some(ledger) = self.ledger() else {
            let mut removed = self.removed();
            return self.totals.iter().any(|(dot, total)| {
                let removed = removed.remove(&dot.writer).unwrap_or_default();
                accepts(&Tally { last: (dot.counter, total.clone()), removed })
            });
        };

        let mut named = Vec::new();
        for (writer, tally) in self.named_tallies().iter_mut() {
            let id = id_of(writer, 0);
            if let Some(retired) = ledger.get(id) {
                tally.join(retired);
                named.push(id);
            }
            if accepts(tally) {
                return true;
            }
        }
        sort(&mut named);
        ledger.iter().any(|(id, tally)| named.binary_search(&id).is_err() && accepts(tally))
    }

    /// Returns each writer's latest and removed totals, ignoring the ledger of retired writers.
    #[cfg_attr(feature = "fast", inline(never))]
    fn named_tallies(&self) -> BTreeMap<W, Tally<T>> {
        let mut tallies = BTreeMap::<W, Tally<T>>::new();
        for (dot, total) in self.totals.iter() {
            tallies.entry(dot.writer.clone()).or_default().last = (dot.counter, total.clone());
        }
        for (writer, removed) in &self.removed() {
            tallies.entry(writer.clone()).or_default().removed = removed.clone();
        }
        tallies
    }

    pub(crate) fn reset(&mut self, allocator: &mut DotAllocator<'_, W>) {
        if self.is_written() {
            self.reset_beside(allocator, &Self::default());
        }
    }

    /// Resets the value. Also records the totals of `other` as removed, so that they do not count if they are merged
    /// later.
    #[cfg_attr(feature = "fast", inline(never))]
    pub(crate) fn reset_beside(&mut self, allocator: &mut DotAllocator<'_, W>, other: &Self) {
        let mut removed = self.removed();
        for (dot, total) in self.totals.iter().chain(other.totals.iter()) {
            keep_later(removed.entry(dot.writer.clone()).or_default(), &(dot.counter, total.clone()));
        }
        let mut ledger = joined(self.frozen().chain(other.frozen())).map(Cow::into_owned);
        ledger.iter_mut().for_each(Ledger::reset);
        if allocator.may_forget {
            // Keep the totals of writers that are also in the ledger. A total that arrives after its writer was retired
            // moves that writer out of its old batch, and every replica that folds the batch into a sum must see that
            // move.
            self.totals.retain(|dot, _| ledger.as_ref().is_some_and(|it| it.get(id_of(&dot.writer, 0)).is_some()));
        }
        self.records.replace(&allocator.dot(), Record::new(removed, ledger.map(freeze)));
    }

    /// Clears an expired value, and records the totals from which other writers may still be counting.
    ///
    /// A writer without a start record (its recorded baseline) may be running version 0.1.4 or older, which restarts
    /// from zero after the expiry without recording that. Its baseline is therefore set to zero. That baseline still
    /// prevents older reset records from applying to its total.
    pub(crate) fn delete_expired(&mut self, allocator: &mut DotAllocator<'_, W>, is_gone: &dyn Fn(&W) -> bool) {
        let mut removed = Removed::new();
        for (writer, tally) in self.named_tallies().iter().filter(|(writer, _)| *writer != allocator.writer()) {
            let (counter, base) = &tally.removed;
            // If a copy of the replaced record survives on some replica, its nonzero baseline must win the merge, so
            // give the zero baseline a lower counter.
            let zero_from = counter.saturating_sub(u64::from(*base != T::default()));
            if tally.is_written() && self.start_of(writer).is_some() {
                removed.insert(writer.clone(), tally.last.clone());
            } else if zero_from > 0 && !is_gone(writer) {
                removed.insert(writer.clone(), (zero_from, T::default()));
            }
        }
        *self = Self::default();
        if !removed.is_empty() {
            self.records.replace(&allocator.dot(), Record::new(removed, None));
        }
    }

    pub(crate) fn retire(&mut self, allocator: &mut DotAllocator<'_, W>, terms: &Retirement<'_, W>) {
        let mut moved = self.named_tallies();
        let mut ledger = self.ledger().unwrap_or_default().into_owned();
        // Also move the writers that are already in the ledger, so that none has a total both inside and outside the
        // ledger when its batch is folded into a sum.
        moved.retain(|writer, _| (terms.is_gone)(writer) || ledger.get(id_of(writer, 0)).is_some());
        if moved.is_empty() && self.frozen().next().is_none() {
            return;
        }

        // A start record at a writer's first write has no earlier total to supersede, so the ledger can omit it.
        for tally in moved.values_mut().filter(|tally| tally.is_written() && tally.removed == (1, T::default())) {
            tally.removed.0 = 0;
        }

        let dot = allocator.dot();
        let batch = id_of(&dot.writer, dot.counter);
        ledger.grow_older(terms.elapsed);
        ledger.extend(moved.iter().map(|(writer, tally)| (id_of(writer, 0), tally.clone())), batch);
        ledger.fold(terms.max_age, batch);

        // The writers that are not retired keep their start records (baselines).
        let mut removed = self.removed();
        self.totals.retain(|dot, _| !moved.contains_key(&dot.writer));
        self.records.retain(|dot, record| record.names_only(&dot.writer) && !self.totals.of(&dot.writer).is_empty());
        let started = self.removed();
        removed.retain(|writer, total| !moved.contains_key(writer) && started.get(writer) != Some(total));
        self.records.insert(&dot, || Record::new(removed, Some(freeze(ledger))));
    }

    /// Returns the sizes of the selected writers' totals, of all start records, and of all records of removed totals.
    pub(crate) fn bytes(&self, selects: &dyn Fn(&W) -> bool) -> [usize; 3] {
        let [mut selected, mut starts, mut removed] = [0; 3];
        for (dot, total) in self.totals.iter().filter(|(dot, _)| selects(&dot.writer)) {
            selected += dot.writer.size() + total.size();
        }
        for (dot, record) in self.records.iter() {
            let has_later_total = self.totals.of(&dot.writer).iter().any(|(total, _)| total.counter > dot.counter);
            if has_later_total && record.names_only(&dot.writer) {
                starts += dot.writer.size() + dot.counter.size() + record.size();
                continue;
            }
            for (of, (counter, total)) in record.removed.iter() {
                selected += if selects(of) { of.size() + total.size() } else { 0 };
                removed += of.size() + counter.size() + total.size();
            }
        }
        [selected, starts, removed]
    }

    pub(crate) fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
        self.totals.join(seen, &other.totals, theirs);
        self.totals.keep_last();
        self.records.join(seen, &other.records, theirs);
    }

    pub(crate) fn delta(&self, known: &Context<W>) -> Self {
        Self { totals: self.totals.delta(known), records: self.records.delta(known) }
    }

    pub(crate) fn visit<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
        self.totals.visit(show);
        self.records.visit(show);
    }

    #[cfg_attr(feature = "fast", inline(never))]
    fn removed(&self) -> Removed<W, T> {
        let mut removed = Removed::new();
        for (writer, total) in self.records.iter().flat_map(|(_, record)| record.removed.iter()) {
            keep_later(removed.entry(writer.clone()).or_default(), total);
        }
        removed
    }

    fn frozen(&self) -> impl Iterator<Item = &Frozen<T>> {
        self.records.iter().filter_map(|(_, record)| record.retired.as_deref())
    }

    #[cfg_attr(feature = "fast", inline(never))]
    fn ledger(&self) -> Option<Cow<'_, Ledger<T>>> {
        joined(self.frozen())
    }
}

impl<W: Writer, T: Total> Counts<W> for Totals<W, T> {
    fn deleted(&self) -> Option<DeletedCount<W>> {
        if self.is_written() {
            return None;
        }
        let mut dots = Context::new();
        self.visit(&mut |writer, counter| dots.insert_run(writer.clone(), counter, counter));
        // A writer whose deletion left no totals runs a version newer than 0.1.4, so its own next count starts at zero.
        let is_one_deletion = self.totals.is_empty() && self.records.iter().count() == 1;
        let may_count_on = |writer: &&W| !is_one_deletion || self.records.of(writer).is_empty();
        let writers = self.removed().keys().filter(may_count_on).cloned().collect();
        Some(DeletedCount { dots, writers, has_ledger: self.has_ledger(), bytes: self.size() })
    }

    fn has_ledger(&self) -> bool {
        self.frozen().next().is_some()
    }

    fn add_ledgers_to(&self, census: &mut Census, writer: &W) {
        census.has_siblings |= self.frozen().count() > 1;
        for Frozen { bytes, revision, ledger } in self.frozen() {
            census.is_writer_retired |= ledger.get(id_of(writer, 0)).is_some();
            census.ledger_bytes += bytes.len();
            census.revision = census.revision.wrapping_add(*revision);
            census.age = census.age.max(ledger.age);
            census.folded_until = census.folded_until.max(ledger.folded_until);
        }
    }

    fn each_total(&self, show: ShowTotal<'_, W>) {
        self.totals.iter().for_each(|(total, _)| show(total, self.start_of(&total.writer)));
    }

    fn has_removed(&self, total: &Dot<W>) -> bool {
        let mut removed = self.records.iter().filter_map(|(_, record)| record.get(&total.writer));
        removed.any(|(counter, _)| *counter == total.counter)
    }

    fn collect_removed(&self, dots: &mut Context<W>) {
        // A reset keeps the totals of retired writers on purpose: see `reset_beside`.
        if self.has_ledger() {
            return;
        }
        for (writer, (last_removed, _)) in self.records.iter().flat_map(|(_, record)| record.removed.iter()) {
            for (total, _) in self.totals.of(writer).iter().filter(|(total, _)| total.counter <= *last_removed) {
                let start = self.start_of(writer).filter(|start| start.counter < total.counter);
                for dot in start.into_iter().chain([total]) {
                    dots.insert_run(writer.clone(), dot.counter, dot.counter);
                }
            }
        }
    }
}

fn joined<'a, T: Total>(mut all: impl Iterator<Item = &'a Frozen<T>>) -> Option<Cow<'a, Ledger<T>>> {
    let mut ledger = Cow::Borrowed(&all.next()?.ledger);
    all.for_each(|other| ledger.to_mut().join(&other.ledger));
    Some(ledger)
}

fn freeze<T: Total>(ledger: Ledger<T>) -> Arc<Frozen<T>> {
    Arc::new(Frozen { bytes: ledger.to_bytes(), revision: ledger.revision(), ledger })
}

impl<W: Writer, T: Eq> Default for Totals<W, T> {
    fn default() -> Self {
        Self { totals: Dots::default(), records: Dots::default() }
    }
}

impl<W: Writer, T: Total> Codec for Totals<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.totals.encode(to, T::encode);
        self.records.encode(to, Record::encode);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let totals = Dots::decode(from, T::decode)?;
        // Each writer has at most one total.
        let is_one_each = totals.iter().zip(totals.iter().skip(1)).all(|((a, _), (b, _))| a.writer != b.writer);
        let records = Dots::decode(from, Record::decode)?;
        if is_one_each { Ok(Self { totals, records }) } else { Err(DecodeError::NonCanonical) }
    }
}

impl<W: Writer, T: Total> Codec for Record<W, T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        if let Some(frozen) = &self.retired {
            LEDGER_MARK.encode(to);
            to(&frozen.bytes);
        }
        (self.removed.len() as u64).encode(to);
        for (writer, (counter, total)) in self.removed.iter() {
            writer.encode(to);
            counter.encode(to);
            total.encode(to);
        }
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut retired = None;
        let mut after_mark = *from;
        if u64::decode(&mut after_mark)? == LEDGER_MARK {
            *from = after_mark;
            let ledger = Ledger::decode(from)?;
            let bytes = after_mark.bytes(after_mark.rest().len() - from.rest().len())?.to_vec();
            retired = Some(Arc::new(Frozen { bytes, revision: ledger.revision(), ledger }));
        }
        Ok(Self::new(read_map(from, |from| Ok((from.counter()?, T::decode(from)?)))?, retired))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dot::Dot;

    impl Total for u64 {
        fn above(&self, earlier: &Self) -> Self {
            self.wrapping_sub(*earlier)
        }

        fn plus(self, other: &Self) -> Option<Self> {
            self.checked_add(*other)
        }
    }

    /// Each causal context contains only its own write, as if the sender had omitted the write that it replaced.
    #[test]
    fn of_a_writer_the_last_total_counts_alone() {
        let [mut old, mut new] = [1, 2].map(|counter| {
            let mut totals = Totals::<u64, u64>::default();
            totals.totals.insert(&Dot::new(7, counter), || 10 * counter);
            totals
        });
        let [seen_old, seen_new] = [1, 2].map(|counter| Context::from_iter([Dot::new(7, counter)]));
        let before = old.clone();
        old.join(&seen_old, &new, &seen_new);
        new.join(&seen_new, &before, &seen_old);
        let mut sum = 0;
        old.counted(|amount| sum += amount);
        assert_eq!(sum, 20);
        assert_eq!(old, new);
    }
}
