//! Statistics over numeric contributions. When computed from the individual values, they are exact apart from `f64`
//! rounding. Members with the same contributions get identical results, because they sum in the same order.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::average::{Averaged, Extremes};
use crate::identity::NodeId;

/// The numeric values of an aggregate. In a large cluster the statistics are estimates, and [`super::Quality`] reports
/// their errors.
#[derive(Clone, Debug, PartialEq)]
pub struct Numbers(Source);

#[derive(Clone, Debug, PartialEq)]
enum Source {
    /// All contributions, sorted by value and then by member.
    Sorted(Vec<(f64, NodeId)>),
    /// Estimates from pairwise averaging.
    Averaged(Box<Estimates>),
}

#[derive(Clone, Debug, PartialEq)]
struct Estimates {
    count: usize,
    averaged: Averaged,
}

/// A histogram bin.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bin {
    /// The inclusive lower bound.
    pub from: f64,
    /// The upper bound, which is exclusive except in the last bin.
    pub to: f64,
    /// Number of values in the bin.
    pub count: usize,
}

impl Default for Numbers {
    fn default() -> Self {
        Self(Source::Sorted(Vec::new()))
    }
}

impl Numbers {
    pub(super) fn new(mut numbers: Vec<(f64, NodeId)>) -> Self {
        // Adding zero turns -0.0 into 0.0, so that the two sort as equal.
        numbers.iter_mut().for_each(|(number, _)| *number += 0.0);
        numbers.sort_unstable_by(|a, b| a.0.total_cmp(&b.0).then(a.1.cmp(&b.1)));
        Self(Source::Sorted(numbers))
    }

    /// Creates statistics for `count` members from the result of pairwise averaging.
    pub(super) fn averaged(count: usize, averaged: &Averaged) -> Self {
        Self(Source::Averaged(Box::new(Estimates { count, averaged: averaged.clone() })))
    }

    /// The number of contributing members.
    pub fn count(&self) -> usize {
        match &self.0 {
            Source::Sorted(numbers) => numbers.len(),
            Source::Averaged(estimates) => estimates.count,
        }
    }

    /// The sum of all numbers.
    pub fn sum(&self) -> f64 {
        match &self.0 {
            Source::Sorted(numbers) => sum(numbers.iter().map(|(number, _)| *number)),
            Source::Averaged(estimates) => estimates.averaged.sums.mean() * estimates.count as f64,
        }
    }

    /// The arithmetic mean, or `None` if there are no values.
    pub fn mean(&self) -> Option<f64> {
        (self.count() > 0).then(|| self.sum() / self.count() as f64)
    }

    /// The lowest number.
    pub fn min(&self) -> Option<f64> {
        match &self.0 {
            Source::Sorted(numbers) => numbers.first().map(|(number, _)| *number),
            Source::Averaged(estimates) => Some(estimates.averaged.extremes.lowest),
        }
    }

    /// The highest number.
    pub fn max(&self) -> Option<f64> {
        self.top(1).next().map(|(_, number)| number)
    }

    /// The population standard deviation.
    pub fn deviation(&self) -> Option<f64> {
        let mean = self.mean()?;
        Some(square_root(match &self.0 {
            Source::Sorted(numbers) => {
                sum(numbers.iter().map(|(number, _)| (number - mean) * (number - mean))) / numbers.len() as f64
            }
            Source::Averaged(estimates) => estimates.averaged.sums.variance(),
        }))
    }

    /// The nearest-rank quantile for a `share` between 0 and 1. For example, 0.5 gives the median.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let count = self.count();
        let rank = (1..count).find(|rank| *rank as f64 >= share * count as f64).unwrap_or(count);
        match &self.0 {
            Source::Sorted(numbers) => numbers.get(rank.checked_sub(1)?).map(|(number, _)| *number),
            Source::Averaged(estimates) => estimates.ranked().find(|(_, last)| *last >= rank).map(|(number, _)| number),
        }
    }

    /// Returns a histogram with `bins` bins of equal width. It has one bin if all values are equal, and none if there
    /// are no values.
    pub fn histogram(&self, bins: usize) -> Vec<Bin> {
        let (Some(min), Some(max)) = (self.min(), self.max()) else { return Vec::new() };
        let bins = if min < max { bins.max(1) } else { 1 };
        let edge = |at: usize| if at == bins { max } else { min + (max - min) * (at as f64 / bins as f64) };
        let below = |at: usize| match &self.0 {
            Source::Sorted(numbers) => numbers.partition_point(|(number, _)| *number < edge(at)),
            Source::Averaged(estimates) => {
                estimates.ranked().take_while(|(number, _)| *number < edge(at)).last().map_or(0, |(_, last)| last)
            }
        };
        let end = |at: usize| if at + 1 == bins { self.count() } else { below(at + 1) };
        (0..bins).map(|at| Bin { from: edge(at), to: edge(at + 1), count: end(at) - below(at) }).collect()
    }

    /// Returns up to `count` members with the highest values, in descending order. Estimates for large clusters track
    /// only the top ten.
    pub fn top(&self, count: usize) -> impl Iterator<Item = (NodeId, f64)> + '_ {
        let (sorted, top) = match &self.0 {
            Source::Sorted(numbers) => (&numbers[..], &[][..]),
            Source::Averaged(estimates) => (&[][..], &estimates.averaged.extremes.top[..]),
        };
        sorted.iter().rev().chain(top).take(count).map(|(number, of)| (*of, *number))
    }

    /// The number of distinct values.
    pub fn distinct(&self) -> usize {
        match &self.0 {
            Source::Sorted(numbers) => numbers.chunk_by(|(a, _), (b, _)| a == b).count(),
            Source::Averaged(estimates) => estimates.averaged.extremes.distinct().min(estimates.count),
        }
    }
}

impl Estimates {
    /// Returns the bucket midpoints in ascending order, each with the rank of the last value in its bucket.
    fn ranked(&self) -> impl Iterator<Item = (f64, usize)> + '_ {
        let Extremes { lowest, top, .. } = &self.averaged.extremes;
        let highest = top.first().map_or(f64::INFINITY, |(number, _)| *number);
        self.averaged.sums.shares().scan((0.0, 0), move |(sum, rank), (number, share)| {
            *sum += share;
            // A bucket's estimated weight can be negative, but ranks must not decrease.
            *rank = (*rank).max((*sum * self.count as f64 + 0.5).clamp(0.0, self.count as f64) as usize);
            Some((number.clamp(*lowest, highest.max(*lowest)), *rank))
        })
    }
}

/// Sums the numbers with compensated summation, so that small terms are not lost to rounding (Neumaier, 1974).
fn sum(numbers: impl Iterator<Item = f64>) -> f64 {
    let (sum, lost) = numbers.fold((0.0_f64, 0.0), |(sum, lost), number| {
        let next = sum + number;
        let (large, small) = if sum.abs() >= number.abs() { (sum, number) } else { (number, sum) };
        (next, lost + ((large - next) + small))
    });
    sum + lost
}

/// Computes a square root with Newton's method, because `core` does not provide one. Halving the exponent gives a first
/// guess within 7 %.
pub(super) fn square_root(square: f64) -> f64 {
    if square <= 0.0 {
        return 0.0;
    }
    let guess = f64::from_bits((square.to_bits() >> 1) + (1023 << 51));
    (0..5).fold(guess, |root, _| f64::midpoint(root, square / root))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbers(values: &[f64]) -> Numbers {
        let member = |at: usize| NodeId::from_bytes((at as u128).to_be_bytes());
        Numbers::new(values.iter().enumerate().map(|(at, value)| (*value, member(at))).collect())
    }

    #[test]
    fn the_functions_agree_with_the_textbook() {
        let numbers = numbers(&[9.0, 2.0, 4.0, 4.0, 4.0, 5.0, 5.0, 7.0]);
        assert_eq!((numbers.count(), numbers.sum(), numbers.mean()), (8, 40.0, Some(5.0)));
        assert_eq!((numbers.min(), numbers.max(), numbers.deviation()), (Some(2.0), Some(9.0), Some(2.0)));
        assert_eq!(
            [0.0, 0.5, 0.51, 0.99, 1.0].map(|share| numbers.quantile(share).unwrap()),
            [2.0, 4.0, 5.0, 9.0, 9.0]
        );
        assert_eq!(numbers.distinct(), 5);
        let top: Vec<f64> = numbers.top(3).map(|(_, number)| number).collect();
        assert_eq!(top, [9.0, 7.0, 5.0]);
    }

    #[test]
    fn a_histogram_counts_each_number_once() {
        let bins = numbers(&[0.0, 1.0, 1.0, 2.5, 4.0]).histogram(4);
        assert_eq!(bins.iter().map(|bin| bin.count).collect::<Vec<_>>(), [1, 2, 1, 1]);
        assert_eq!((bins[1].from, bins[1].to, bins[3].to), (1.0, 2.0, 4.0));
        assert_eq!(numbers(&[3.0, 3.0]).histogram(4), [Bin { from: 3.0, to: 3.0, count: 2 }]);
        assert_eq!(numbers(&[]).histogram(4), []);
    }

    #[test]
    fn extreme_numbers_give_finite_results() {
        let max = crate::aggregate::MAX_NUMBER;
        let numbers = numbers(&[max, -max, max, 1.0, -0.0, 0.0]);
        assert_eq!((numbers.sum(), numbers.distinct()), (max, 4));
        assert!(numbers.deviation().is_some_and(f64::is_finite));
        assert_eq!(sum([1e100, 1.0, -1e100].into_iter()), 1.0);
    }

    #[test]
    fn the_square_root_is_that_of_the_standard_library() {
        for square in [1e-300, 1e-9, 0.5, 2.0, 3.0, 10.0, 1e9, 1e300] {
            let (found, expected) = (square_root(square), f64::sqrt(square));
            assert!((found - expected).abs() <= expected * f64::EPSILON, "{square}: {found} instead of {expected}");
        }
    }
}
