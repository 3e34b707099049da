//! Counters that go up, or up and down, and can be reset to zero.

use crate::codec::{Codec, DecodeError, Reader};
use crate::context::Context;
use crate::dot::{DotAllocator, Writer};
use crate::tally::Total;
use crate::totals::Totals;
use crate::value::{Value, kept_in};

/// Sums of the increments and of the decrements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UpDown {
    up: u64,
    down: u64,
}

impl Total for UpDown {
    fn above(&self, earlier: &Self) -> Self {
        Self { up: self.up.wrapping_sub(earlier.up), down: self.down.wrapping_sub(earlier.down) }
    }

    fn plus(self, other: &Self) -> Option<Self> {
        Some(Self { up: self.up.checked_add(other.up)?, down: self.down.checked_add(other.down)? })
    }
}

/// A counter with any number of writers: a G-counter if it is only increased, a PN-counter otherwise.
///
/// A reset permanently removes the increments that it has observed, but not concurrent ones. Each increment and reset
/// takes effect once, even if it is delivered repeatedly.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter<W: Writer> {
    pub(crate) totals: Totals<W, UpDown>,
}

impl<W: Writer> Counter<W> {
    /// Adds `amount`. Between two resets, the sums of a writer's increments and decrements each stop at 2^64 - 1.
    pub fn add(&mut self, allocator: &mut DotAllocator<'_, W>, amount: i64) {
        self.totals.change(allocator, |total, taken| {
            let (side, taken) = if amount < 0 { (&mut total.down, taken.down) } else { (&mut total.up, taken.up) };
            let counted = side.wrapping_sub(taken).saturating_add(amount.unsigned_abs());
            *side = taken.wrapping_add(counted);
        });
    }

    /// Replaces the value by that of another counter. It counts once, even if that counter is joined later.
    pub(crate) fn rewrite(&mut self, allocator: &mut DotAllocator<'_, W>, other: &Self) {
        self.totals.reset_beside(allocator, &other.totals);
        // A writer's total can reach 2^64, which takes two `i64` additions.
        let step = |amount: i128| amount.clamp(i64::MIN.into(), i64::MAX.into()) as i64;
        let first = step(other.get());
        self.add(allocator, first);
        self.add(allocator, step(other.get() - i128::from(first)));
    }

    /// The current value.
    pub fn get(&self) -> i128 {
        let mut sum = 0;
        self.totals.counted(|UpDown { up, down }| sum += i128::from(up) - i128::from(down));
        sum
    }
}

impl<W: Writer> Default for Counter<W> {
    fn default() -> Self {
        Self { totals: Totals::default() }
    }
}

impl<W: Writer> Value<W> for Counter<W> {
    kept_in!(totals);

    /// Keeps a record of the removed totals.
    fn reset(&mut self, allocator: &mut DotAllocator<'_, W>) {
        self.totals.reset(allocator);
    }

    fn is_written(&self) -> bool {
        self.totals.is_written()
    }
}

impl<W: Writer> Codec for Counter<W> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.totals.encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Totals::decode(from).map(|totals| Self { totals })
    }
}

impl Codec for UpDown {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.up.encode(to);
        self.down.encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { up: u64::decode(from)?, down: u64::decode(from)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_makes_room_for_the_largest_counts_again() {
        let (mut context, mut counter) = (Context::new(), Counter::default());
        for _ in 0..5 {
            let mut allocator = DotAllocator::new(1_u64, &mut context).expect("there are counters");
            (0..3).for_each(|_| counter.add(&mut allocator, i64::MAX));
            assert_eq!(counter.get(), i128::from(u64::MAX));
            (0..3).for_each(|_| counter.add(&mut allocator, i64::MIN));
            assert_eq!(counter.get(), 0);
            counter.add(&mut allocator, i64::MAX);
            assert_eq!(counter.get(), 0, "it stops");
            counter.reset(&mut allocator);
            assert_eq!((counter.get(), counter.is_written()), (0, false));
        }
    }
}
