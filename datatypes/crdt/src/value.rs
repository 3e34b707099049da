//! The trait that all CRDTs implement.

use core::fmt::Debug;

use crate::codec::Codec;
use crate::context::Context;
use crate::dot::{Dot, DotAllocator, Writer};

/// A replicated value: the state given by its live dots (a dot store; Almeida et al., "Delta State Replicated Data
/// Types", 2018, section 7).
///
/// It belongs to a causal context with the dots that its replica has seen. Many values may share one context. A dot
/// that the context contains and the value does not was overwritten or removed, and never comes back. This makes
/// tombstones unnecessary.
///
/// Size limits apply to the length of the encoding ([`Codec::size`]). Changes that add something take a
/// [`DotAllocator`], which gives each change its own dot and adds the dot to the context. Joins are commutative,
/// associative and idempotent in any order of deltas, as long as no context contains a dot whose value was not joined.
pub trait Value<W: Writer>: Clone + Codec + Debug + Default + PartialEq {
    /// Merges the state of another replica. `seen` holds the dots seen here before, `theirs` the dots seen there. The
    /// caller joins the contexts after all values are joined.
    fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>);

    /// Returns the delta for a replica that has seen `known`. Joining it there has the same effect as joining the whole
    /// value. Its context must contain exactly the delta's dots and the removed ones, as in
    /// [`Causal::delta`](crate::Causal::delta).
    fn delta(&self, known: &Context<W>) -> Self;

    /// Calls `show` with each live dot.
    fn dots<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64));

    /// Removes everything seen here. Concurrent writes survive. Counters and sketches keep a record of the removed
    /// totals.
    fn reset(&mut self, allocator: &mut DotAllocator<'_, W>);

    /// Restores the canonical form after a change, which may have left empty parts that no replica would decode. Every
    /// container calls this on the value that it lets a closure change.
    fn tidy(&mut self) {}

    /// Whether anything was written since the last reset seen here.
    fn is_written(&self) -> bool {
        !self.is_empty()
    }

    /// Whether the value holds nothing, as if it had never been written.
    fn is_empty(&self) -> bool {
        let mut is_empty = true;
        self.dots(&mut |_, _| is_empty = false);
        is_empty
    }

    /// Whether `known` contains all dots of the value.
    fn covered_by(&self, known: &Context<W>) -> bool {
        let mut is_covered = true;
        self.dots(&mut |writer, counter| is_covered &= known.contains(&Dot::new(writer.clone(), counter)));
        is_covered
    }
}

/// Methods shared by all values that keep their whole state in one field.
macro_rules! kept_in {
    ($field:ident) => {
        fn join(&mut self, seen: &Context<W>, other: &Self, theirs: &Context<W>) {
            self.$field.join(seen, &other.$field, theirs);
        }

        fn delta(&self, known: &Context<W>) -> Self {
            Self { $field: self.$field.delta(known) }
        }

        fn dots<'a>(&'a self, show: &mut dyn FnMut(&'a W, u64)) {
            self.$field.visit(show);
        }
    };
}
pub(crate) use kept_in;
