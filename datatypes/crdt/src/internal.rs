//! The private API that this crate offers to the other crates of its workspace. It may change in any release.

#[cfg(feature = "values")]
use alloc::{borrow::Cow, vec::Vec};

use gossip_collections::SmallVec;

#[cfg(feature = "values")]
use crate::content::Content;
use crate::context::Context;
#[cfg(feature = "values")]
pub use crate::counts::{DeletedCount, ShowTotal};
use crate::dot::{Dot, DotAllocator, Writer};
#[cfg(feature = "values")]
pub use crate::totals::{Census, Retirement};

/// Private methods of [`Content`](crate::Content) for garbage collecting counters and sketches.
#[cfg(feature = "values")]
pub trait CountsExt<W: Writer> {
    /// Returns the tombstones of all deleted counters and sketches.
    fn deleted_counts(&self) -> Vec<DeletedCount<W>>;

    /// Returns the number of those tombstones, and their total size in bytes.
    fn deleted_size(&self) -> (usize, usize);

    /// Returns the number of totals that have a start record.
    fn started_totals(&self) -> usize;

    /// Calls `show` for each total of the counters and sketches.
    fn each_total(&self, show: ShowTotal<'_, W>);

    /// Returns whether a reset has recorded exactly this total as removed.
    fn has_removed(&self, total: &Dot<W>) -> bool;

    /// Deletes expired content. Unlike a reset, this also discards ledgers and the earlier records of departed writers.
    fn delete_expired(&mut self, allocator: &mut DotAllocator<'_, W>, is_gone: &dyn Fn(&W) -> bool);
}

/// Private methods of [`Content`](crate::Content) for compacting the totals of departed writers.
#[cfg(feature = "values")]
pub trait RetireExt<W: Writer> {
    /// Moves totals into ledgers and sums up old batches, without changing any visible value.
    fn retire(&mut self, allocator: &mut DotAllocator<'_, W>, terms: &Retirement<'_, W>);

    /// Measures the totals and the ledgers, and checks whether `writer` is retired.
    fn census(&self, writer: &W) -> Census;

    /// Like [`Census::compactable_bytes`], but only for the writers chosen by `selects`. This visits every total.
    fn compactable_bytes(&self, selects: &dyn Fn(&W) -> bool) -> usize;
}

/// Private methods of [`DotAllocator`].
pub trait DotAllocatorExt {
    /// Allows replicas to garbage collect the counters and sketches written with this allocator: each total gets a
    /// start record (its baseline), and a reset discards the totals. Such a value must be replicated in full or as a
    /// [`Change`](crate::Change).
    fn allow_forgetting(&mut self);
}

/// Private methods of [`Keyed`](crate::Keyed).
pub trait KeyedExt<W: Writer, T> {
    /// Creates a value without heads. Replicas never store it, so it can carry other data in a list of keys.
    fn headless(dot: Dot<W>, value: T) -> Self;

    /// Drops the writes in `past` that `may_go` accepts, unless their writers contribute to the content.
    fn forget_past(&mut self, may_go: &dyn Fn(&Dot<W>) -> bool);

    /// Discards the totals of counters and sketches that a reset has recorded as removed.
    ///
    /// A merge keeps such a total if the reset's state has already forgotten that it covers the total's write. Only the
    /// reset's record then hides the total, which would count again once that record is garbage-collected.
    #[cfg(feature = "values")]
    fn drop_removed_totals(&mut self);
}

/// Private methods of [`Keyed`](crate::Keyed) that avoid a scan of the content if the key is *indexed*. A key with a
/// large set or map is indexed from its first write or merge on.
pub trait IncrementalExt<W: Writer, T: Clone + Ord> {
    /// Whether the key is indexed.
    fn is_indexed(&self) -> bool;

    /// Returns the length of [`dots`](crate::Keyed::dots).
    fn dot_count(&self) -> usize;

    /// Returns how often [`dots`](crate::Keyed::dots) lists `dot`.
    fn occurrences(&self, dot: &Dot<W>) -> usize;

    /// Returns a set that contains one of `dots` if and only if the key references it.
    fn referenced_among(&self, dots: &[Dot<W>]) -> Context<W>;

    /// Like [`dots`](crate::Keyed::dots), but may omit dots that `other` also has. It always lists the heads.
    fn dots_beyond(&self, other: &Self) -> SmallVec<Dot<W>, 2>;

    /// Like [`content`](crate::Keyed::content), but may omit entries that `other` has in the same state. Swapping the
    /// two keys omits the same entries.
    #[cfg(feature = "values")]
    fn content_beyond(&self, other: &Self) -> Cow<'_, Content<W, T>>;
}

/// Private methods of [`Register`](crate::Register).
pub trait RegisterExt<W: Writer> {
    /// Rewrites all values under new dots, keeping their stamps.
    fn renew(&mut self, allocator: &mut DotAllocator<'_, W>);
}
