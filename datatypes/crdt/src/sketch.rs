//! A mergeable quantile sketch, which approximates a distribution in little memory.

use gossip_collections::BTreeMap;

use crate::codec::{Codec, DecodeError, Reader, read_map, write_map};
use crate::context::Context;
use crate::dot::{DotAllocator, Writer};
use crate::tally::Total;
use crate::totals::Totals;
use crate::value::{Value, kept_in};

/// Bins per power of two, as a base-2 logarithm.
const DETAIL: u32 = 5;
/// Number of bins: the highest is 58 * 32 + 63.
const BINS: u16 = 1920;

/// The index of a bin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bin(u16);

/// Counts by bin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bins(BTreeMap<Bin, u64>);

impl Total for Bins {
    fn above(&self, earlier: &Self) -> Self {
        let left = self.0.iter().map(|(bin, count)| (*bin, count.saturating_sub(*earlier.0.get(bin).unwrap_or(&0))));
        Self(left.filter(|(_, count)| *count > 0).collect())
    }

    fn plus(mut self, other: &Self) -> Option<Self> {
        for (bin, count) in &other.0 {
            let sum = self.0.entry(*bin).or_default();
            *sum = sum.checked_add(*count)?;
        }
        Some(self)
    }
}

/// The distribution of recorded numbers, accurate to 1.6 %. Bin widths grow with the numbers (as in DDSketch, Masson et
/// al., VLDB 2019). There are 32 bins for each power of two, so integer arithmetic finds the bin.
///
/// Each writer has at most 1 920 bins, and empty bins are not stored. A reset removes everything recorded before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sketch<W: Writer> {
    pub(crate) totals: Totals<W, Bins>,
}

impl<W: Writer> Sketch<W> {
    /// Records `number` as if it had occurred `times` times.
    pub fn record(&mut self, allocator: &mut DotAllocator<'_, W>, number: u64, times: u64) {
        if times == 0 {
            return;
        }
        self.totals.change(allocator, |bins, _| {
            let count = bins.0.entry(bin(number)).or_default();
            *count = count.saturating_add(times);
        });
    }

    /// Replaces the numbers by those of another sketch. They count once, even if that sketch is joined later.
    pub(crate) fn rewrite(&mut self, allocator: &mut DotAllocator<'_, W>, other: &Self) {
        self.totals.reset_beside(allocator, &other.totals);
        for (bin, count) in other.bins() {
            self.record(allocator, middle(bin), u64::try_from(count).unwrap_or(u64::MAX));
        }
    }

    /// Returns the number of recorded samples.
    pub fn count(&self) -> u128 {
        self.bins().values().sum()
    }

    /// The counts of all writers together.
    fn bins(&self) -> BTreeMap<Bin, u128> {
        let mut all = BTreeMap::<Bin, u128>::new();
        self.totals.counted(|bins| {
            for (bin, count) in bins.0 {
                *all.entry(bin).or_default() += u128::from(count);
            }
        });
        all
    }

    /// The quantile in millionths: 500 000 is the median. None if nothing was recorded.
    pub fn quantile(&self, of_a_million: u32) -> Option<u64> {
        let all = self.bins();
        let count: u128 = all.values().sum();
        let rank = (count.saturating_sub(1) * u128::from(of_a_million.min(1_000_000))).div_ceil(1_000_000);
        let mut below = 0;
        let found = all.into_iter().find(|(_, count)| {
            below += count;
            below > rank
        });
        found.map(|(bin, _)| middle(bin))
    }
}

impl<W: Writer> Default for Sketch<W> {
    fn default() -> Self {
        Self { totals: Totals::default() }
    }
}

impl<W: Writer> Value<W> for Sketch<W> {
    kept_in!(totals);

    /// Keeps a record of the removed totals.
    fn reset(&mut self, allocator: &mut DotAllocator<'_, W>) {
        self.totals.reset(allocator);
    }

    fn is_written(&self) -> bool {
        self.totals.is_written()
    }
}

impl<W: Writer> Codec for Sketch<W> {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        self.totals.encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Totals::decode(from).map(|totals| Self { totals })
    }
}

impl Codec for Bins {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        write_map(&self.0, to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        read_map(from, |from| from.counter()).map(Self)
    }
}

impl Codec for Bin {
    fn encode(&self, to: &mut dyn FnMut(&[u8])) {
        u64::from(self.0).encode(to);
    }

    fn decode(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let bin = u16::try_from(u64::decode(from)?).ok().filter(|bin| *bin < BINS);
        bin.map(Self).ok_or(DecodeError::OutOfRange)
    }
}

/// Numbers below 64 have a bin each. Others share one if their power of two and the next five bits are equal.
fn bin(number: u64) -> Bin {
    let power = number.checked_ilog2().unwrap_or(0).max(DETAIL);
    let detail = number >> (power - DETAIL);
    Bin(((u64::from(power - DETAIL) << DETAIL) + detail) as u16)
}

fn middle(Bin(bin): Bin) -> u64 {
    let power = (u32::from(bin) >> DETAIL).saturating_sub(1);
    let low = (u64::from(bin) - (u64::from(power) << DETAIL)) << power;
    low + ((1 << power) - 1) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_is_near_the_middle_of_its_bin() {
        let near = |number: u64| middle(bin(number)).abs_diff(number) <= number / 64;
        assert!((0..100_000).all(near));
        assert!((0..64).all(|power| near(1 << power) && near((1 << power) - 1) && near(u64::MAX - (1 << power))));
        assert_eq!(bin(u64::MAX), Bin(BINS - 1));
    }

    #[test]
    fn quantiles_of_two_writers_are_those_of_all_their_numbers() {
        let (mut context, mut sketch) = (Context::new(), Sketch::default());
        for number in 1..=1000_u64 {
            let mut allocator = DotAllocator::new(number % 2, &mut context).expect("there are counters");
            sketch.record(&mut allocator, number, 1);
        }
        assert_eq!(sketch.count(), 1000);
        for (quantile, number) in [(0, 1), (500_000, 500), (990_000, 990), (1_000_000, 1000)] {
            let found = sketch.quantile(quantile).expect("there are some");
            assert!(found.abs_diff(number) <= 1 + number / 64, "{quantile}: {found}");
        }
        assert_eq!(Sketch::<u64>::default().quantile(500_000), None);
    }
}
