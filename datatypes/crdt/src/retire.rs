//! Compacts a key's counters and sketches, including those nested in maps, by moving the totals of departed writers
//! into a compact *ledger*.

use core::fmt::Debug;

use crate::internal::RetireExt;
use crate::map::measures;
use crate::totals::{Census, Retirement};
use crate::{Codec, Content, DotAllocator, Typed, Value as _, Writer};

impl<W: Writer, T: Clone + Codec + Debug + Ord> Content<W, T> {
    /// A ledger is never created for a deleted field, because it would hide the writers that must confirm the deletion.
    fn may_retire(&self) -> bool {
        self.is_written() || self.has_ledger()
    }

    /// Returns the numbers of [`measures::TOTAL_BYTES`].
    fn total_bytes(&self) -> [usize; 3] {
        let of_field = |_: &T, field: &Self| {
            let [compactable, starts, removed] = field.total_bytes();
            [if field.may_retire() { compactable } else { 0 }, starts, removed]
        };
        measures::TOTAL_BYTES.of_all(self.kinds.iter().map(|typed| match typed {
            Typed::Counter(counter) => counter.totals.bytes(&|_| true),
            Typed::Sketch(sketch) => sketch.totals.bytes(&|_| true),
            Typed::Map(map) => map.values.measure(measures::TOTAL_BYTES, &of_field),
            _ => [0; 3],
        }))
    }
}

impl<W: Writer, T: Clone + Codec + Debug + Ord> RetireExt<W> for Content<W, T> {
    fn retire(&mut self, allocator: &mut DotAllocator<'_, W>, terms: &Retirement<'_, W>) {
        for typed in &mut self.kinds {
            match typed {
                Typed::Counter(counter) => counter.totals.retire(allocator, terms),
                Typed::Sketch(sketch) => sketch.totals.retire(allocator, terms),
                Typed::Map(map) => map.update_all(|field| {
                    if field.may_retire() {
                        field.retire(allocator, terms);
                    }
                }),
                _ => (),
            }
        }
    }

    fn census(&self, writer: &W) -> Census {
        let [compactable_bytes, start_bytes, removed_bytes] = self.total_bytes();
        let mut census = Census { compactable_bytes, start_bytes, removed_bytes, ..Census::default() };
        self.add_ledgers_to(&mut census, writer);
        census
    }

    fn compactable_bytes(&self, selects: &dyn Fn(&W) -> bool) -> usize {
        let of_kind = |typed: &Typed<W, T>| match typed {
            Typed::Counter(counter) => counter.totals.bytes(selects)[0],
            Typed::Sketch(sketch) => sketch.totals.bytes(selects)[0],
            Typed::Map(map) => {
                let fields = map.values.iter().filter(|(_, field)| field.may_retire());
                fields.map(|(_, field)| field.compactable_bytes(selects)).sum()
            }
            _ => 0,
        };
        self.kinds.iter().map(of_kind).sum()
    }
}
