//! Duplicate-insensitive statistics: the minimum, the top values, and a distinct count estimated from the k minimum
//! hashes (Bar-Yossef et al., 2002).

use alloc::vec::Vec;

use crate::aggregate::numbers::square_root;
use crate::identity::NodeId;

/// Number of top values tracked.
pub(crate) const MAX_TOP: usize = 10;
/// Number of minimum hashes tracked (k). The distinct count has a relative standard error of 1 / √(k - 2).
pub(crate) const MAX_HASHES: usize = 64;

/// The extreme values among the members' contributions.
#[derive(Clone, Debug, PartialEq)]
pub struct Extremes {
    /// The lowest number, or infinity if there is none.
    pub lowest: f64,
    /// The highest values in descending order, each with the member that contributed it.
    pub top: Vec<(f64, NodeId)>,
    /// The smallest hashes of the contributed numbers, in ascending order. They are used to estimate the distinct
    /// count.
    pub hashes: Vec<u32>,
    /// Unix time in milliseconds at which the oldest number was contributed.
    pub since: u64,
    /// Whether at least one member has a current value that it has not yet written to the store.
    pub is_new: bool,
}

impl Default for Extremes {
    fn default() -> Self {
        Self { lowest: f64::INFINITY, top: Vec::new(), hashes: Vec::new(), since: u64::MAX, is_new: false }
    }
}

impl Extremes {
    /// Creates a summary of a single value. All members must compute `hash` in the same way.
    pub(crate) fn of(number: f64, member: NodeId, hash: u32, since: u64, is_new: bool) -> Self {
        Self { lowest: number, top: [(number, member)].into(), hashes: [hash].into(), since, is_new }
    }

    /// Merges another summary into this one.
    pub(crate) fn add(&mut self, other: &Self) {
        self.lowest = self.lowest.min(other.lowest);
        self.since = self.since.min(other.since);
        self.is_new |= other.is_new;
        for (number, member) in &other.top {
            let before = |at: &(f64, NodeId)| at.0.total_cmp(number).then(at.1.cmp(member)).is_gt();
            let at = self.top.iter().take_while(|at| before(at)).count();
            if at < MAX_TOP && self.top.get(at) != Some(&(*number, *member)) {
                self.top.truncate(MAX_TOP - 1);
                self.top.insert(at, (*number, *member));
            }
        }
        for hash in &other.hashes {
            let place = self.hashes.binary_search(hash).err();
            if let Some(at) = place.filter(|at| *at < MAX_HASHES) {
                self.hashes.truncate(MAX_HASHES - 1);
                self.hashes.insert(at, *hash);
            }
        }
    }

    /// Estimates the number of distinct values. The result is exact below [`MAX_HASHES`].
    pub(crate) fn distinct(&self) -> usize {
        match self.hashes.last() {
            Some(last) if self.hashes.len() == MAX_HASHES => {
                ((MAX_HASHES as u64 - 1) * (1 << 32) / (u64::from(*last) + 1)) as usize
            }
            _ => self.hashes.len(),
        }
    }

    /// The relative standard error of [`Self::distinct`].
    pub(crate) fn distinct_error(&self) -> f64 {
        if self.hashes.len() < MAX_HASHES { 0.0 } else { 1.0 / square_root(MAX_HASHES as f64 - 2.0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_is_idempotent() {
        let mut all = Extremes::default();
        for round in 0..2 {
            for at in 0..5000_u32 {
                let member = NodeId::from_bytes(u128::from(at).to_be_bytes());
                // Multiplying by an odd number spreads the hashes evenly.
                let hash = (at % 3000).wrapping_mul(2_654_435_769);
                all.add(&Extremes::of(f64::from(at % 3000), member, hash, 7, round == 0));
            }
        }
        assert_eq!((all.lowest, all.top.len(), all.top[0].0, all.top[9].0), (0.0, 10, 2999.0, 2990.0));
        let error = all.distinct() as f64 / 3000.0 - 1.0;
        assert!(error.abs() < 3.0 * all.distinct_error(), "{}", all.distinct());
    }
}
