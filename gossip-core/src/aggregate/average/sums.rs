//! A linear summary of numeric contributions. Summaries can be added and scaled, which lets members average them.

use alloc::vec::Vec;

use crate::aggregate::numbers::square_root;

/// Maximum number of histogram buckets. Beyond this, neighbouring buckets are merged, and quantiles become less
/// precise.
pub(crate) const MAX_BUCKETS: usize = 96;
/// Number of low bits of an `f64` that bucketing ignores, leaving the sign, the exponent and four mantissa bits.
const IGNORED_BITS: u32 = 48;

/// The count, sum, sum of squares and histogram of a set of values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sums {
    /// Count, sum, and sum of squares.
    pub totals: [f64; 3],
    /// The histogram, as pairs of a bucket index and a count, sorted by index.
    pub buckets: Vec<(i16, f64)>,
    /// The number of times that neighbouring buckets have been merged.
    pub merges: u8,
}

impl Sums {
    /// Creates a summary of a single value.
    pub(crate) fn of(number: f64) -> Self {
        let bucket = (number.abs().to_bits() >> IGNORED_BITS) as i16;
        let bucket = if number < 0.0 { -1 - bucket } else { bucket };
        Self { totals: [1.0, number, number * number], buckets: [(bucket, 1.0)].into(), merges: 0 }
    }

    /// Adds `other`, scaled by `factor`.
    pub(crate) fn add(&mut self, other: &Self, factor: f64) {
        self.totals.iter_mut().zip(other.totals).for_each(|(total, other)| *total += other * factor);
        while self.merges < other.merges {
            self.merge();
        }
        let shift = self.merges - other.merges;
        for (bucket, count) in &other.buckets {
            self.count(bucket >> shift, count * factor);
        }
        while self.buckets.len() > MAX_BUCKETS {
            self.merge();
        }
    }

    fn count(&mut self, bucket: i16, count: f64) {
        match self.buckets.binary_search_by_key(&bucket, |(bucket, _)| *bucket) {
            Ok(at) => self.buckets[at].1 += count,
            Err(at) => self.buckets.insert(at, (bucket, count)),
        }
    }

    /// Merges neighbouring buckets.
    fn merge(&mut self) {
        self.merges += 1;
        for (bucket, count) in core::mem::take(&mut self.buckets) {
            self.count(bucket >> 1, count);
        }
    }

    /// Rounds the bucket counts to the precision of the wire format.
    pub(crate) fn round(&mut self) {
        self.buckets.iter_mut().for_each(|(_, count)| *count = f64::from(*count as f32));
    }

    /// The mean of the numbers.
    pub(crate) fn mean(&self) -> f64 {
        self.totals[1] / self.totals[0]
    }

    /// The population variance.
    pub(crate) fn variance(&self) -> f64 {
        (self.totals[2] / self.totals[0] - self.mean() * self.mean()).max(0.0)
    }

    /// The square root of the mean of the squares.
    pub(crate) fn root_mean_square(&self) -> f64 {
        square_root(self.totals[2] / self.totals[0])
    }

    /// Returns each bucket's midpoint and its fraction of all values, in ascending order.
    pub(crate) fn shares(&self) -> impl Iterator<Item = (f64, f64)> + Clone + '_ {
        let middle = |bucket: i16| {
            let from = u64::from(bucket.max(-1 - bucket) as u16) << (IGNORED_BITS + u32::from(self.merges));
            let width = 1_u64 << (IGNORED_BITS + u32::from(self.merges));
            // A faulty member may send a bucket outside the finite range of `f64`.
            let number = |bits: u64| f64::from_bits(bits.min(f64::MAX.to_bits()));
            let middle = f64::midpoint(number(from), number(from.saturating_add(width)));
            if bucket < 0 {
                -middle
            } else if from == 0 {
                0.0
            } else {
                middle
            }
        };
        self.buckets.iter().map(move |(bucket, count)| (middle(*bucket), count / self.totals[0]))
    }

    /// Maximum relative error of the midpoints that [`Self::shares`] returns: half of the width of a bucket.
    pub(crate) fn error(&self) -> f64 {
        f64::from(1_u32 << self.merges.min(31)) / 32.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_midpoint_is_within_the_error_bound() {
        for merges in [0, 1, 3] {
            for number in [0.0, 1e-300, 0.3, 1.0, 7.99, 1e9, 1e150, -0.3, -1e150] {
                let mut sums = Sums::of(number);
                (0..merges).for_each(|_| sums.merge());
                let (middle, share) = sums.shares().next().unwrap();
                let error = (middle - number).abs();
                assert!(share == 1.0 && error <= number.abs() * sums.error(), "{number}, {merges} merges: {middle}");
            }
        }
    }

    #[test]
    fn excess_buckets_are_merged() {
        let mut sums = Sums::default();
        (1..=1000).for_each(|number| sums.add(&Sums::of(f64::from(number)), 0.001));
        assert!(sums.buckets.len() <= MAX_BUCKETS && sums.merges > 0);
        assert!(sums.buckets.is_sorted_by_key(|(bucket, _)| *bucket));
        let total: f64 = sums.shares().map(|(_, share)| share).sum();
        assert!((total - 1.0).abs() < 1e-9 && (sums.mean() - 500.5).abs() < 1e-9);
        let mut opposite = Sums::of(-1.0);
        opposite.add(&sums, -1.0);
        opposite.add(&sums, 1.0);
        assert!((opposite.mean() + 1.0).abs() < 1e-9);
    }
}
