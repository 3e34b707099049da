//! Estimates how many members have a message, from a random sample.

/// Fractions are represented in parts per million.
const ONE: u128 = 1_000_000;
/// The z-score (quantile of the normal distribution) for a confidence of 95 %, in millionths.
const Z: u128 = 1_959_964;
/// The square of the z-score, in millionths.
const Z_SQUARED: u128 = 3_841_459;
/// Minimum number of members that a survey samples, unless the cluster is smaller.
const MIN_SURVEYED: usize = 32;
/// Maximum number of members that a survey samples.
pub(crate) const MAX_SURVEYED: usize = 1024;

/// The result of a survey: how many of the sampled members have the message, including all of a large payload.
///
/// Members that are down are ignored while the live ones are a majority of the cluster. Otherwise this node may be the
/// one that is partitioned, so they count as members that do not have the message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Number of sampled members that confirmed the message. Members that did not respond count as not having it.
    pub have: usize,
    /// The sample size, excluding members that failed or left before confirming the message.
    pub asked: usize,
    /// Number of other members that count. If there are none, coverage is complete.
    pub members: usize,
}

impl Coverage {
    /// Returns the coverage for a sample that was drawn from `live` other members.
    pub(super) fn of_sample(have: usize, asked: usize, live: usize, unreachable: usize) -> Self {
        let has_majority = live >= unreachable;
        if has_majority {
            return Self { have, asked, members: live };
        }
        // The unreachable members are sampled at the same rate as the live ones.
        let silent = if asked >= live { unreachable } else { (unreachable * asked).div_ceil(live) };
        Self { have, asked: asked + silent, members: live + unreachable }
    }

    /// Returns the estimated fraction of the other members that have the message, from 0 to 1.
    pub fn estimate(&self) -> f64 {
        match (self.have, self.asked) {
            (_, 0) if self.members == 0 => 1.0,
            (_, 0) => 0.0,
            (have, asked) => have as f64 / asked as f64,
        }
    }

    /// Returns a lower bound on [`Self::estimate`] at 95 % confidence.
    ///
    /// This is the lower end of the Wilson score interval (Wilson, JASA 1927) with a finite population correction. It
    /// equals the estimate if all members were sampled.
    pub fn at_least(&self) -> f64 {
        self.at_least_ppm() as f64 / ONE as f64
    }

    pub(crate) fn at_least_ppm(&self) -> u32 {
        let [have, asked, members] = [self.have, self.asked, self.members].map(|count| count as u128);
        if members == 0 {
            return ONE as u32;
        }
        if asked == 0 {
            return 0;
        }
        if asked >= members {
            return (have.min(asked) * ONE / asked) as u32;
        }
        // Sampling without replacement is equivalent to a larger sample with replacement.
        let [n, k] = [asked, have].map(|count| count * (members - 1) * ONE / (members - asked));
        let root = ((Z_SQUARED + 4 * k * (n - k) / n) * ONE).isqrt();
        ((2 * k + Z_SQUARED).saturating_sub(Z * root / ONE) * ONE / (2 * (n + Z_SQUARED))) as u32
    }
}

/// Options for [`crate::broadcast::BroadcastsMut::survey`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Survey {
    pub(crate) sample: usize,
    pub(crate) share_ppm: u32,
    /// `None` stands for the default timeout, which is extended during downloads.
    pub(crate) within: Option<core::time::Duration>,
}

impl Default for Survey {
    /// Polls up to 32 members until all of them have the message, with a timeout of ten seconds.
    ///
    /// While a sampled member is downloading the message's large payload, the timeout is `broadcast.history` instead.
    fn default() -> Self {
        Self { sample: MIN_SURVEYED, share_ppm: ONE as u32, within: None }
    }
}

impl Survey {
    /// Polls until at least the fraction `share` (0 to 1) of the members has the message, at 95 % confidence.
    ///
    /// The sample is as large as necessary, up to 1024 members. In a cluster much larger than that, the highest
    /// fraction that can be confirmed is therefore 0.996.
    pub fn until(share: f64) -> Self {
        let share = if share.is_nan() { 1.0 } else { share.clamp(0.0, 1.0) };
        let share_ppm = (share * ONE as f64) as u32;
        // If all n sampled members have the message, the lower bound is n / (n + z^2).
        let others = (ONE - u128::from(share_ppm)).max(1);
        let needed = (Z_SQUARED * u128::from(share_ppm) / (ONE * others)) as usize + 1;
        Self { sample: needed.clamp(MIN_SURVEYED, MAX_SURVEYED), share_ppm, ..Self::default() }
    }

    /// Sets a fixed timeout.
    pub fn within(self, within: core::time::Duration) -> Self {
        Self { within: Some(within), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_least(have: usize, asked: usize, members: usize) -> f64 {
        Coverage { have, asked, members }.at_least()
    }

    #[test]
    fn bound_matches_the_wilson_interval() {
        // Newcombe, Statistics in Medicine 17 (1998), table I: 81 of 263, 15 of 148, 29 of 29.
        for (have, asked, bound) in [(81, 263, 0.2553), (15, 148, 0.0624), (29, 29, 0.8830), (0, 20, 0.0)] {
            let found = at_least(have, asked, 1 << 40);
            assert!((found - bound).abs() < 1e-4, "{have} of {asked}: {found}");
        }
    }

    #[test]
    fn finite_population_correction_tightens_the_bound() {
        assert!(at_least(32, 32, 40) > at_least(32, 32, 1000) && at_least(32, 32, 1000) > 0.89);
        assert_eq!((at_least(7, 7, 7), at_least(6, 8, 8)), (1.0, 0.75));
    }

    #[test]
    fn empty_sample_is_full_coverage_only_without_other_members() {
        let alone = Coverage::default();
        assert_eq!((alone.estimate(), alone.at_least()), (1.0, 1.0));
        let unasked = Coverage { members: 3, ..alone };
        assert_eq!((unasked.estimate(), unasked.at_least()), (0.0, 0.0));
    }

    #[test]
    fn unreachable_members_count_only_without_a_majority() {
        assert_eq!(Coverage::of_sample(2, 2, 2, 2), Coverage { have: 2, asked: 2, members: 2 });
        assert_eq!(Coverage::of_sample(1, 1, 1, 2), Coverage { have: 1, asked: 3, members: 3 });
        assert_eq!(Coverage::of_sample(0, 0, 0, 1), Coverage { have: 0, asked: 1, members: 1 });
        assert_eq!(Coverage::of_sample(32, 32, 100, 300), Coverage { have: 32, asked: 128, members: 400 });
    }

    #[test]
    fn sample_is_large_enough_for_the_target_fraction() {
        for share in [0.0, 0.5, 0.9, 0.95, 0.99, 0.995] {
            let Survey { sample, share_ppm, .. } = Survey::until(share);
            let bound = Coverage { have: sample, asked: sample, members: 1 << 30 }.at_least_ppm();
            assert!(bound >= share_ppm, "{share}: {sample} show {bound}");
        }
        assert_eq!((Survey::until(0.99).sample, Survey::until(1.0).sample), (381, MAX_SURVEYED));
    }
}
