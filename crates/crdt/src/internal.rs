//! The private API that this crate offers to the other crates of its workspace. It may change in any release.

#[cfg(feature = "values")]
use alloc::vec::Vec;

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

    /// Measures the ledgers and the totals of the writers chosen by `selects`, and checks whether `writer` is retired.
    fn census(&self, writer: &W, selects: &dyn Fn(&W) -> bool) -> Census;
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

/// Private methods of [`Register`](crate::Register).
pub trait RegisterExt<W: Writer> {
    /// Rewrites all values under new dots, keeping their stamps.
    fn renew(&mut self, allocator: &mut DotAllocator<'_, W>);
}
