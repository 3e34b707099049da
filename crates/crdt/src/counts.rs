//! Support for garbage collecting deleted and expired counters and sketches, including those nested in maps.
//!
//! A replica that has collected a counter restarts from zero, while others may still hold a record of its earlier
//! total. Each writer's total therefore has a *start record*: a reset record that sets the baseline for that writer
//! only.

use alloc::vec::Vec;
use core::fmt::Debug;

use crate::internal::CountsExt;
use crate::{Codec, Content, Context, Dot, DotAllocator, Typed, Value as _, Writer};

/// The tombstone of a deleted counter or sketch.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DeletedCount<W: Writer> {
    /// The writes that it holds.
    pub dots: Context<W>,
    /// The writers that may continue counting from a total recorded here, excluding totals retired into a ledger.
    pub writers: Vec<W>,
    /// Whether it has a ledger of retired totals.
    pub has_ledger: bool,
    /// Its size in bytes.
    pub bytes: usize,
}

/// A callback that receives the dot of a total and the dot of its start record.
pub type ShowTotal<'a, W> = &'a mut dyn FnMut(&Dot<W>, Option<&Dot<W>>);

/// Queries common to counters and sketches.
pub(crate) trait Counts<W: Writer> {
    fn deleted(&self) -> Option<DeletedCount<W>>;

    fn has_ledger(&self) -> bool;

    fn each_total(&self, show: ShowTotal<'_, W>);

    /// Returns whether a reset has recorded exactly this total as removed.
    fn has_removed(&self, total: &Dot<W>) -> bool;

    /// Adds to `dots` the totals that a reset has recorded as removed, together with their start records.
    fn collect_removed(&self, dots: &mut Context<W>);
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Discards the totals that a reset has recorded as removed. This changes no value.
    pub(crate) fn drop_removed_totals(&mut self) {
        let mut removed = Context::new();
        self.each_count(&mut |counts| counts.collect_removed(&mut removed));
        if !removed.is_empty() {
            self.join(&Context::new(), &Self::default(), &removed);
        }
    }

    pub(crate) fn has_ledger(&self) -> bool {
        let mut has_ledger = false;
        self.each_count(&mut |counts| has_ledger |= counts.has_ledger());
        has_ledger
    }

    fn each_count(&self, show: &mut dyn FnMut(&dyn Counts<W>)) {
        for typed in &self.kinds {
            match typed {
                Typed::Counter(counter) => show(&counter.totals),
                Typed::Sketch(sketch) => show(&sketch.totals),
                Typed::Map(map) => map.values.values().for_each(|inner| inner.each_count(show)),
                _ => (),
            }
        }
    }
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> CountsExt<W> for Content<W, T> {
    fn deleted_counts(&self) -> Vec<DeletedCount<W>> {
        let mut deleted = Vec::new();
        self.each_count(&mut |counts| deleted.extend(counts.deleted()));
        deleted
    }

    fn each_total(&self, show: ShowTotal<'_, W>) {
        self.each_count(&mut |counts| counts.each_total(show));
    }

    fn has_removed(&self, total: &Dot<W>) -> bool {
        let mut is_removed = false;
        self.each_count(&mut |counts| is_removed = is_removed || counts.has_removed(total));
        is_removed
    }

    fn delete_expired(&mut self, allocator: &mut DotAllocator<'_, W>, is_gone: &dyn Fn(&W) -> bool) {
        for typed in &mut self.kinds {
            match typed {
                Typed::Counter(counter) => counter.totals.delete_expired(allocator, is_gone),
                Typed::Sketch(sketch) => sketch.totals.delete_expired(allocator, is_gone),
                Typed::Map(map) => map.values.values_mut().for_each(|inner| inner.delete_expired(allocator, is_gone)),
                _ => (),
            }
        }
        self.reset(allocator);
    }
}
