//! Support for garbage collecting deleted and expired counters and sketches, including those nested in maps.
//!
//! A replica that has collected a counter restarts from zero, while others may still hold a record of its earlier
//! total. Each writer's total therefore has a *start record*: a reset record that sets the baseline for that writer
//! only.

use alloc::vec::Vec;
use core::fmt::Debug;

use crate::internal::CountsExt;
use crate::map::measures;
use crate::totals::Census;
use crate::tree::Measure;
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

    /// Adds the ledgers to `census`, and records whether one of them lists `writer`.
    fn add_ledgers_to(&self, census: &mut Census, writer: &W);

    fn each_total(&self, show: ShowTotal<'_, W>);

    /// Returns whether a reset has recorded exactly this total as removed.
    fn has_removed(&self, total: &Dot<W>) -> bool;

    /// Adds to `dots` the totals that a reset has recorded as removed, together with their start records.
    fn collect_removed(&self, dots: &mut Context<W>);
}

/// Computes the numbers of a [`Measure`] for one counter or sketch.
type OfCounts<'a, W, const N: usize> = &'a dyn Fn(&dyn Counts<W>) -> [usize; N];

fn deleted<W: Writer>(counts: &dyn Counts<W>) -> [usize; 2] {
    counts.deleted().map_or([0, 0], |deleted| [1, deleted.bytes])
}

fn ledgers<W: Writer>(counts: &dyn Counts<W>) -> [usize; 1] {
    [counts.has_ledger().into()]
}

fn removed<W: Writer>(counts: &dyn Counts<W>) -> [usize; 1] {
    let mut dots = Context::new();
    counts.collect_removed(&mut dots);
    [usize::from(!dots.is_empty())]
}

fn started<W: Writer>(counts: &dyn Counts<W>) -> [usize; 1] {
    let mut started = 0;
    counts.each_total(&mut |_, start| started += usize::from(start.is_some()));
    [started]
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// Returns the totals that a reset has recorded as removed. Discarding them changes no value.
    pub(crate) fn removed_totals(&self) -> Context<W> {
        let mut dots = Context::new();
        self.each_measured(measures::REMOVED, &removed, &mut |counts| counts.collect_removed(&mut dots));
        dots
    }

    pub(crate) fn has_ledger(&self) -> bool {
        self.measure(measures::LEDGERS, &ledgers) != [0]
    }

    pub(crate) fn add_ledgers_to(&self, census: &mut Census, writer: &W) {
        self.each_measured(measures::LEDGERS, &ledgers, &mut |counts| counts.add_ledgers_to(census, writer));
    }

    fn measure<const N: usize>(&self, measure: Measure<N>, of: OfCounts<'_, W, N>) -> [usize; N] {
        measure.of_all(self.kinds.iter().map(|typed| match typed {
            Typed::Counter(counter) => of(&counter.totals),
            Typed::Sketch(sketch) => of(&sketch.totals),
            Typed::Map(map) => map.values.measure(measure, &|_, field| field.measure(measure, of)),
            _ => [0; N],
        }))
    }

    /// Like [`Self::each_count`], but may skip the counters and sketches whose measure is zero.
    fn each_measured<const N: usize>(
        &self,
        measure: Measure<N>,
        of: OfCounts<'_, W, N>,
        show: &mut dyn FnMut(&dyn Counts<W>),
    ) {
        for typed in &self.kinds {
            match typed {
                Typed::Counter(counter) => show(&counter.totals),
                Typed::Sketch(sketch) => show(&sketch.totals),
                Typed::Map(map) => {
                    let of_field = |_: &T, field: &Self| field.measure(measure, of);
                    map.values.each_measured(measure, &of_field, &mut |field| field.each_measured(measure, of, show));
                }
                _ => (),
            }
        }
    }

    fn each_count(&self, show: &mut dyn FnMut(&dyn Counts<W>)) {
        for typed in &self.kinds {
            match typed {
                Typed::Counter(counter) => show(&counter.totals),
                Typed::Sketch(sketch) => show(&sketch.totals),
                Typed::Map(map) => map.values.iter().for_each(|(_, field)| field.each_count(show)),
                _ => (),
            }
        }
    }
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> CountsExt<W> for Content<W, T> {
    fn deleted_counts(&self) -> Vec<DeletedCount<W>> {
        let mut all = Vec::new();
        self.each_measured(measures::DELETED, &deleted, &mut |counts| all.extend(counts.deleted()));
        all
    }

    fn deleted_size(&self) -> (usize, usize) {
        self.measure(measures::DELETED, &deleted).into()
    }

    fn started_totals(&self) -> usize {
        self.measure(measures::STARTED, &started)[0]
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
                Typed::Map(map) => map.update_all(|field| field.delete_expired(allocator, is_gone)),
                _ => (),
            }
        }
        self.reset(allocator);
    }
}
