//! One writer's contribution to a counter or sketch: its latest total, and the total removed by resets.

use crate::codec::{Codec, DecodeError, Reader};

/// A sum that only grows. It may wrap around to zero.
pub(crate) trait Total: Clone + Codec + Default + Eq {
    /// The difference to an earlier total, part by part.
    fn above(&self, earlier: &Self) -> Self;

    /// The sum of two totals, part by part. None if it overflows.
    fn plus(self, other: &Self) -> Option<Self>;
}

/// Two totals of a writer, each with the counter of the last write that it includes, or 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally<T> {
    pub(crate) last: (u64, T),
    /// The total that resets have removed.
    pub(crate) removed: (u64, T),
}

impl<T: Total> Tally<T> {
    pub(crate) fn is_written(&self) -> bool {
        self.last.0 > self.removed.0
    }

    /// The amount since the last reset.
    pub(crate) fn counted(&self) -> T {
        if self.is_written() { self.last.1.above(&self.removed.1) } else { T::default() }
    }

    pub(crate) fn reset(&mut self) {
        keep_later(&mut self.removed, &self.last);
    }

    pub(crate) fn join(&mut self, other: &Self) {
        keep_later(&mut self.last, &other.last);
        keep_later(&mut self.removed, &other.removed);
    }

    /// A sum of tallies counts as one write. That write is removed unless one of the tallies is written.
    pub(crate) fn empty_sum() -> Self {
        Self { last: (1, T::default()), removed: (1, T::default()) }
    }

    /// Adds a tally to a sum. None if that overflows.
    pub(crate) fn plus(self, other: &Self) -> Option<Self> {
        if !other.is_written() {
            return Some(self);
        }
        Some(Self { last: (1, self.last.1.plus(&other.counted())?), removed: Default::default() })
    }
}

pub(crate) fn keep_later<T: Clone>(known: &mut (u64, T), other: &(u64, T)) {
    if other.0 > known.0 {
        known.clone_from(other);
    }
}

/// For each of the two: the counter, and the total unless the counter is 0.
impl<T: Total> Codec for Tally<T> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        for (counter, total) in [&self.last, &self.removed] {
            counter.encode(to);
            if *counter > 0 {
                total.encode(to);
            }
        }
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut read = || match u64::decode(from)? {
            0 => Ok((0, T::default())),
            counter => T::decode(from).map(|total| (counter, total)),
        };
        Ok(Self { last: read()?, removed: read()? })
    }
}
